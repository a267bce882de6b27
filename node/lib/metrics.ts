/** Counters, samples and gauges, aggregated in ten-second intervals for `/v1/agent/metrics`. */

import type { Clock, Timer } from '../../shared/env.ts';

export const INTERVAL_MS = 10_000;
const MIN_INTERVAL_MS = 500;
/** The number of finished intervals to retain: one minute. */
const RETAINED_REPORTS = 6;
/** The number of recent samples used for quantiles. */
const RECENT_SAMPLES = 512;
/** Bounds on a counter family's labels, which come from requests. */
export const MAX_FAMILY_SERIES = 1000;
const MAX_LABEL_LENGTH = 256;

export type Labels = Readonly<Record<string, string>>;

export type MetricKind = 'counter' | 'sample' | 'gauge';

export interface MetricDefinition<Kind extends MetricKind = MetricKind> {
  readonly kind: Kind;
  /** The name without the prefix, such as `raft.apply`. `named` fills in `<…>` placeholders. */
  readonly name: string;
  /** For example `ms`, `bytes` or `calls`. */
  readonly unit: string;
  /** A one-sentence description. */
  readonly help: string;
  /** Its series are created on first use, and Prometheus sees them only within the retention time of their use. */
  readonly isTransient?: true;
  /** Also exported as `consul.NAME`. */
  readonly hasLegacyName?: true;
}

/** Counters whose label values are not known in advance. */
export interface FamilyDefinition {
  /** The first value fills the name's placeholder if there are no labels. */
  readonly each: MetricDefinition<'counter'>;
  readonly labels: readonly string[];
  /** Exists from the start, so that Prometheus sees the first event of every series. */
  readonly total: MetricDefinition<'counter'>;
}

const defined: MetricDefinition[] = [];
/** The metrics of all loaded modules. The metrics documentation is generated from them. */
export const definedMetrics: readonly MetricDefinition[] = defined;

/** Registers a definition. Call it once, at module scope. */
export function defineMetric<Kind extends MetricKind>(
  kind: Kind,
  name: string,
  unit: string,
  help: string,
): MetricDefinition<Kind> {
  const definition = { kind, name, unit, help };
  defined.push(definition);
  return definition;
}

/** Registers a counter with one or two labels, and its total `NAME.all`. @param what without a full stop */
export function defineCounterFamily(
  name: string,
  unit: string,
  what: string,
  labels: readonly string[],
): FamilyDefinition {
  const by = labels.map((label) => `\`${label}\``).join(' and ');
  return {
    each: defineMetric('counter', name, unit, `${what}, by ${by}.`),
    labels,
    total: defineMetric('counter', `${name}.all`, unit, `The total of \`${name}\`.`),
  };
}

/** Adds the deprecated name with a second prefix, such as `consul.consul.state.nodes`, which older dashboards use. */
export function withLegacyName<Kind extends MetricKind>(
  definition: MetricDefinition<Kind>,
): MetricDefinition<Kind> {
  defined.push(legacyOf(definition));
  return { ...definition, hasLegacyName: true };
}

function legacyOf({ kind, name, unit }: MetricDefinition): MetricDefinition {
  return { kind, name: `consul.${name}`, unit, help: `Deprecated name of \`${name}\`.` };
}

/** Replaces the `<…>` placeholders in a name by `parts`, in order. */
export function named<Kind extends MetricKind>(
  family: MetricDefinition<Kind>,
  ...parts: readonly string[]
): MetricDefinition<Kind> {
  const left = parts.values();
  const name = family.name.replace(/<\w+>/g, (place) => left.next().value ?? place);
  return { ...family, name };
}

/** Identifies a series. The object is stable, so it can be used as a map key. */
export interface MetricIdentity {
  readonly kind: MetricKind;
  /** With prefix, and for gauges with the host's name: `consul.n1.raft.applied_index`. */
  readonly name: string;
  /** The name without the host name. Filters match against it. */
  readonly plainName: string;
  readonly labels: Labels;
  readonly help: string;
}

/** Receives each recorded value that passes the filter. */
export type MetricsSink = (metric: MetricIdentity, value: number) => void;

/** A counter handle. Create it once and reuse it; updates are then only a few additions. */
export interface Counter {
  /** @param amount default 1 */
  add(amount?: number): void;
}

/** Counts in two series. */
export function bothCounters(first: Counter, second: Counter): Counter {
  return {
    add(amount) {
      first.add(amount);
      second.add(amount);
    },
  };
}

export interface CounterFamily {
  /** Takes the values of the definition's labels. */
  add(amount: number, first: string, second?: string): void;
}

export interface Sample {
  add(value: number): void;
}

/** Records each value in two series. */
export function bothSamples(first: Sample, second: Sample): Sample {
  return {
    add(value) {
      first.add(value);
      second.add(value);
    },
  };
}

/** Records the time since `startMs` if `work` succeeds, without delaying those who await it. */
export function timePromise(time: Sample, clock: Clock, startMs: number, work: Promise<unknown>): void {
  // The caller handles a rejection.
  work.then(
    () => time.add(clock.monotonicMs() - startMs),
    () => undefined,
  );
}

export interface Gauge {
  set(value: number): void;
  /** Unsets the gauge, which hides it until the next `set`. */
  clear(): void;
}

export interface MetricsFilter {
  /** Entries of the form `+name.prefix` or `-name.prefix`. The longest match wins. */
  readonly prefixFilter?: readonly string[];
  /** Whether names that match no entry are exported. Default: true. */
  readonly isKeptByDefault?: boolean;
}

export interface MetricsOptions extends MetricsFilter {
  /** First part of every name; default `consul`. */
  readonly prefix?: string;
  /** Second part of the names of gauges; '' or undefined leaves it out. */
  readonly hostname?: string | undefined;
  /** How long an idle transient series stays in the Prometheus output. The default, 0, disables that output. */
  readonly prometheusRetentionMs?: number;
}

export interface GaugeRow {
  readonly Name: string;
  readonly Value: number;
  readonly Labels: Labels;
}

/** `Rate` is per second. */
export interface SampleRow {
  readonly Name: string;
  readonly Count: number;
  readonly Rate: number;
  readonly Sum: number;
  readonly Min: number;
  readonly Max: number;
  readonly Mean: number;
  readonly Stddev: number;
  readonly Labels: Labels;
}

export interface MetricsReport {
  /** `2026-11-21 06:06:30 +0000 UTC`, the beginning of the interval. */
  readonly Timestamp: string;
  readonly Gauges: readonly GaugeRow[];
  readonly Points: readonly never[];
  readonly Counters: readonly SampleRow[];
  readonly Samples: readonly SampleRow[];
}

/** Cumulative values of a series since its creation. */
export interface SeriesTotals {
  readonly metric: MetricIdentity;
  /** A gauge's value, or else the sum of all values. */
  readonly value: number;
  readonly count: number;
  /** A sample's latest values, in no particular order. */
  readonly recent: Float64Array;
}

/**
 * All metrics of one agent.
 *
 * Invariant: `#finished` holds the reports of the newest finished intervals, oldest first.
 */
export class Metrics {
  readonly #options: MetricsOptions;
  #filter: MetricsFilter;
  readonly #series = new Map<string, Series>();
  readonly #families = new Map<FamilyDefinition, Family>();
  readonly #sinkRef: SinkRef = { sink: undefined };
  readonly #collectors: (() => void)[] = [];
  readonly #finishedListeners = new Set<() => void>();
  #clock: Clock | undefined;
  #startedAtMs = 0;
  #finished: readonly MetricsReport[] = [];

  constructor(options: MetricsOptions = {}) {
    this.#options = options;
    this.#filter = options;
  }

  /** Replaces the filter. Recorded values are unaffected. */
  setFilter(filter: MetricsFilter): void {
    this.#filter = filter;
    for (const series of this.#series.values()) series.isKept = this.#passesFilter(series.metric.plainName);
  }

  /** Sends all subsequent values to the sink. */
  setSink(sink: MetricsSink): void {
    this.#sinkRef.sink = sink;
  }

  counter(definition: MetricDefinition<'counter'>, labels: Labels = {}): Counter {
    return this.#seriesOf(definition, labels);
  }

  sample(definition: MetricDefinition<'sample'>, labels: Labels = {}): Sample {
    return this.#seriesOf(definition, labels);
  }

  gauge(definition: MetricDefinition<'gauge'>, labels: Labels = {}): Gauge {
    return this.#seriesOf(definition, labels);
  }

  /** Values beyond the bounds are counted in a series without labels. Series expire after the retention time. */
  family(definition: FamilyDefinition): CounterFamily {
    const family = this.#families.get(definition) ?? this.#newFamily(definition);
    this.#families.set(definition, family);
    return family;
  }

  /** Deletes a series whose subject is gone. Its handles must not be used again. */
  remove(handle: Counter | Sample): void {
    if (handle instanceof Series) this.#series.delete(handle.key);
  }

  /** Registers a callback that updates polled gauges before each report. */
  onCollect(collect: () => void): void {
    this.#collectors.push(collect);
  }

  get isPrometheusOn(): boolean {
    return (this.#options.prometheusRetentionMs ?? 0) > 0;
  }

  /**
   * Starts the intervals, aligned to multiples of ten seconds on the wall clock.
   *
   * @returns a function that stops them
   */
  start(clock: Clock): () => void {
    this.#clock = clock;
    this.#startedAtMs = clock.nowMs();
    let timer: Timer | undefined;
    const next = () => {
      const leftMs = INTERVAL_MS - (clock.nowMs() % INTERVAL_MS);
      // A timer that fired a little early must not end the next interval at once.
      timer = clock.setTimer(leftMs < MIN_INTERVAL_MS ? leftMs + INTERVAL_MS : leftMs, () => {
        this.#finishInterval(clock.nowMs(), clock.monotonicMs());
        next();
      });
    };
    next();
    return () => timer?.cancel();
  }

  /** The last finished interval, or the current one if none has finished. */
  report(): MetricsReport {
    const newest = this.#finished.at(-1);
    if (newest !== undefined) return newest;
    this.#collect();
    return this.#current(this.#startedAtMs);
  }

  /** The finished intervals of the last minute, oldest first. */
  reports(): readonly MetricsReport[] {
    return this.#finished;
  }

  /** Calls back when an interval is over. @returns a cancel function */
  onFinished(finished: () => void): () => void {
    this.#finishedListeners.add(finished);
    return () => this.#finishedListeners.delete(finished);
  }

  /** The series that are set and not expired, sorted by kind, name and labels. */
  totals(): SeriesTotals[] {
    this.#collect();
    const oldestMs = (this.#clock?.monotonicMs() ?? 0) - (this.#options.prometheusRetentionMs ?? 0);
    return (['gauge', 'counter', 'sample'] as const)
      .flatMap((kind) => this.#shown(kind))
      .filter((series) => !series.isHidden(oldestMs))
      .map((series) => series.totals());
  }

  #finishInterval(wallMs: number, nowMs: number): void {
    this.#collect();
    // The timer fires at the end of the interval or shortly after.
    this.#finished = [...this.#finished, this.#current(wallMs - INTERVAL_MS / 2)].slice(-RETAINED_REPORTS);
    for (const series of this.#series.values()) series.finish(nowMs);
    const oldestMs = nowMs - (this.#options.prometheusRetentionMs ?? 0);
    for (const family of this.#families.values())
      for (const series of family.takeExpired(oldestMs)) this.remove(series);
    for (const listener of this.#finishedListeners) listener();
  }

  #newFamily({ each, labels, total }: FamilyDefinition): Family {
    const create = (values: readonly string[]) =>
      this.#seriesOf(
        labels.length === 0 ? named(each, ...values) : each,
        Object.fromEntries(labels.map((label, at) => [label, values[at] ?? ''])),
      );
    return new Family(this.counter(total), labels.length === 0 ? undefined : this.counter(each), create);
  }

  #collect(): void {
    for (const collect of this.#collectors) collect();
  }

  #current(atMs: number): MetricsReport {
    const rows = (kind: 'counter' | 'sample') =>
      this.#shown(kind).flatMap((series) => (series.count === 0 ? [] : [series.row()]));
    const beginning = new Date(Math.floor(atMs / INTERVAL_MS) * INTERVAL_MS).toISOString();
    return {
      Timestamp: `${beginning.slice(0, 19).replace('T', ' ')} +0000 UTC`,
      Gauges: this.#shown('gauge').flatMap(({ metric, value }) =>
        value === undefined ? [] : [{ Name: metric.name, Value: value, Labels: metric.labels }],
      ),
      Points: [],
      Counters: rows('counter'),
      Samples: rows('sample'),
    };
  }

  /** Sorted by name, then labels. */
  #shown(kind: MetricKind): Series[] {
    return [...this.#series]
      .filter(([, { isKept, metric }]) => metric.kind === kind && isKept)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([, series]) => series);
  }

  #seriesOf(definition: MetricDefinition, labels: Labels): Series {
    const { kind, name, help, isTransient, hasLegacyName } = definition;
    const { hostname = '', prefix = 'consul' } = this.#options;
    const full = `${prefix}.${kind === 'gauge' && hostname !== '' ? `${hostname}.` : ''}${name}`;
    // The space sorts first, which keeps the series of one name together.
    const key = `${kind} ${full} ${JSON.stringify(labels)}`;
    const known = this.#series.get(key);
    if (known !== undefined) return known;
    const metric = { kind, name: full, plainName: `${prefix}.${name}`, labels, help };
    const keepsRecent = kind === 'sample' && this.isPrometheusOn;
    const series = new Series(key, metric, this.#passesFilter(metric.plainName), this.#sinkRef, keepsRecent);
    series.expires = isTransient === true;
    if (hasLegacyName) series.legacy = this.#seriesOf(legacyOf(definition), labels);
    this.#series.set(key, series);
    return series;
  }

  #passesFilter(name: string): boolean {
    let best: string | undefined;
    for (const entry of this.#filter.prefixFilter ?? []) {
      if (name.startsWith(entry.slice(1)) && entry.length > (best?.length ?? 0)) best = entry;
    }
    return best === undefined ? (this.#filter.isKeptByDefault ?? true) : best.startsWith('+');
  }
}

/** Invariant: `#members` has at most `MAX_FAMILY_SERIES` entries. */
class Family implements CounterFamily {
  readonly #total: Counter;
  readonly #overflow: Counter | undefined;
  readonly #create: (values: readonly string[]) => Series;
  readonly #members = new Map<string, Series>();

  constructor(total: Counter, overflow: Counter | undefined, create: (values: readonly string[]) => Series) {
    this.#total = total;
    this.#overflow = overflow;
    this.#create = create;
  }

  add(amount: number, first: string, second?: string): void {
    this.#total.add(amount);
    const key = second === undefined ? first : `${first.length} ${first}${second}`;
    let series = this.#members.get(key);
    if (series === undefined && this.#members.size < MAX_FAMILY_SERIES && key.length <= MAX_LABEL_LENGTH) {
      // Copies, because a substring would retain its whole request.
      series = this.#create(structuredClone([first, second ?? '']));
      this.#members.set(structuredClone(key), series);
    }
    (series ?? this.#overflow)?.add(amount);
  }

  takeExpired(oldestMs: number): Series[] {
    const expired = [...this.#members].filter(([, series]) => series.isIdle(oldestMs));
    for (const [key] of expired) this.#members.delete(key);
    return expired.map(([, series]) => series);
  }
}

interface SinkRef {
  sink: MetricsSink | undefined;
}

/**
 * Invariant: `count` through `#max` cover the current interval; `#allCount` and `#allSum` cover all earlier
 * ones.
 */
class Series implements Counter, Sample, Gauge {
  readonly key: string;
  readonly metric: MetricIdentity;
  isKept: boolean;
  /** Receives the same values. */
  legacy: Series | undefined;
  expires = false;
  count = 0;
  /** The gauge value, if set. */
  value: number | undefined;
  #lastUpdateMs = Number.NEGATIVE_INFINITY;
  #sum = 0;
  #sumOfSquares = 0;
  #min = Number.POSITIVE_INFINITY;
  #max = Number.NEGATIVE_INFINITY;
  #allCount = 0;
  #allSum = 0;
  readonly #sinkRef: SinkRef;
  readonly #keepsRecent: boolean;
  /** Allocated on first use, because most routes are never requested. */
  #recent: Float64Array | undefined;
  #recentCount = 0;

  constructor(key: string, metric: MetricIdentity, isKept: boolean, sinkRef: SinkRef, keepsRecent: boolean) {
    this.key = key;
    this.metric = metric;
    this.isKept = isKept;
    this.#sinkRef = sinkRef;
    this.#keepsRecent = keepsRecent;
  }

  /** @param oldestMs the start of the retention time */
  isHidden(oldestMs: number): boolean {
    if (this.metric.kind === 'gauge' && this.value === undefined) return true;
    return this.expires && this.isIdle(oldestMs);
  }

  isIdle(oldestMs: number): boolean {
    return this.count === 0 && this.#lastUpdateMs < oldestMs;
  }

  add(value = 1): void {
    this.count++;
    this.#sum += value;
    this.#sumOfSquares += value * value;
    if (value < this.#min) this.#min = value;
    if (value > this.#max) this.#max = value;
    if (this.#keepsRecent) {
      this.#recent ??= new Float64Array(RECENT_SAMPLES);
      this.#recent[this.#recentCount++ % RECENT_SAMPLES] = value;
    }
    this.legacy?.add(value);
    if (this.isKept) this.#sinkRef.sink?.(this.metric, value);
  }

  set(value: number): void {
    this.count++;
    this.value = value;
    this.legacy?.set(value);
    if (this.isKept) this.#sinkRef.sink?.(this.metric, value);
  }

  clear(): void {
    this.value = undefined;
    this.legacy?.clear();
  }

  finish(nowMs: number): void {
    // Discard samples after an idle interval, because stale quantiles would mislead.
    if (this.count === 0) this.#recentCount = 0;
    else this.#lastUpdateMs = nowMs;
    this.#allCount += this.count;
    this.#allSum += this.#sum;
    this.count = this.#sum = this.#sumOfSquares = 0;
    this.#min = Number.POSITIVE_INFINITY;
    this.#max = Number.NEGATIVE_INFINITY;
  }

  row(): SampleRow {
    const { count, metric } = this;
    const sum = this.#sum;
    const variance = count < 2 ? 0 : (count * this.#sumOfSquares - sum * sum) / (count * (count - 1));
    return {
      Name: metric.name,
      Count: count,
      Rate: sum / (INTERVAL_MS / 1000),
      Sum: sum,
      Min: this.#min,
      Max: this.#max,
      Mean: sum / count,
      Stddev: Math.sqrt(Math.max(0, variance)),
      Labels: metric.labels,
    };
  }

  totals(): SeriesTotals {
    return {
      metric: this.metric,
      value: this.value ?? this.#allSum + this.#sum,
      count: this.#allCount + this.count,
      recent: this.#recent?.slice(0, Math.min(this.#recentCount, RECENT_SAMPLES)) ?? new Float64Array(),
    };
  }
}

/** The SIGUSR1 dump: one line per metric and interval, in the format of Consul's in-memory sink. */
export function metricsDump(reports: readonly MetricsReport[]): string {
  const lines = reports.flatMap(({ Counters, Gauges, Samples, Timestamp }) => {
    const line = (kind: 'G' | 'C' | 'S', { Labels, Name }: GaugeRow | SampleRow, numbers: string) =>
      `[${Timestamp}][${kind}] '${[Name, ...Object.values(Labels)].join('.')}': ${numbers}\n`;
    return [
      ...Gauges.map((row) => line('G', row, row.Value.toFixed(3))),
      ...Counters.map((row) => line('C', row, numbersOf(row))),
      ...Samples.map((row) => line('S', row, numbersOf(row))),
    ];
  });
  return lines.join('');
}

/** Omits the spread if all values are equal. */
function numbersOf({ Count, Max, Mean, Min, Stddev, Sum }: SampleRow): string {
  const spread =
    Stddev === 0
      ? ''
      : ` Min: ${Min.toFixed(3)} Mean: ${Mean.toFixed(3)} Max: ${Max.toFixed(3)} Stddev: ${Stddev.toFixed(3)}`;
  return `Count: ${Count}${spread} Sum: ${Sum.toFixed(3)}`;
}
