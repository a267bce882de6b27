/** Read latency statistics: the recent p95 and outlier detection across agents. */

/** Number of samples retained. */
const WINDOW = 256;
/** Samples required before a percentile is reported. */
const MIN_SAMPLES = 64;
/** Samples between recomputations of the percentile. */
const REFRESH = 32;
const PERCENTILE = 0.95;

/** The recent latencies of one class of requests. */
export class RecentLatencies {
  readonly #ring = new Float64Array(WINDOW);
  #count = 0;
  #p95: number | undefined;

  record(tookMs: number): void {
    this.#ring[this.#count % WINDOW] = tookMs;
    this.#count++;
    if (this.#count >= MIN_SAMPLES && this.#count % REFRESH === 0) this.#p95 = this.#percentile();
  }

  /** The p95 latency, or undefined with too few samples. */
  get p95Ms(): number | undefined {
    return this.#p95;
  }

  #percentile(): number {
    const known = this.#ring.slice(0, Math.min(this.#count, WINDOW)).sort();
    return known[Math.floor(known.length * PERCENTILE)] ?? 0;
  }
}

/** Smoothing factor of the per-agent moving average. */
const ALPHA = 0.1;
/** Samples required before an agent is evaluated. */
const MIN_AGENT_SAMPLES = 20;
/** Samples between outlier evaluations. */
const EVALUATE_EVERY = 64;
/** An outlier exceeds the median by both this factor and `MARGIN_MS`. */
const FACTOR = 5;
const MARGIN_MS = 50;

/** Detects agents whose read latency is far above the median. */
export class SlowAgents<Agent> {
  readonly #averages = new Map<Agent, { ms: number; count: number }>();
  #samples = 0;

  /**
   * @returns the slowest agent if this sample triggered an evaluation and it is an outlier; its average is
   * then reset
   */
  record(agent: Agent, tookMs: number): Agent | undefined {
    const known = this.#averages.get(agent) ?? { ms: tookMs, count: 0 };
    known.ms += (tookMs - known.ms) * ALPHA;
    known.count++;
    this.#averages.set(agent, known);
    return ++this.#samples % EVALUATE_EVERY === 0 ? this.#findOutlier() : undefined;
  }

  forget(agent: Agent): void {
    this.#averages.delete(agent);
  }

  #findOutlier(): Agent | undefined {
    const evaluated = [...this.#averages].filter(([, { count }]) => count >= MIN_AGENT_SAMPLES);
    const sorted = evaluated.toSorted(([, a], [, b]) => a.ms - b.ms);
    const median = sorted[Math.floor((sorted.length - 1) / 2)]?.[1].ms;
    const slowest = sorted.at(-1);
    if (median === undefined || slowest === undefined || sorted.length < 3) return undefined;
    const isOutlier = slowest[1].ms > median * FACTOR && slowest[1].ms > median + MARGIN_MS;
    if (!isOutlier) return undefined;
    this.#averages.delete(slowest[0]);
    return slowest[0];
  }
}
