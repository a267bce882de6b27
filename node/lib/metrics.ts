/** Counters, samples and gauges, aggregated in ten-second intervals for `/v1/agent/metrics`. */

import type { Clock, Timer } from '../../shared/env.ts';
import {
  type Counter,
  type CounterFamily,
  type FamilyDefinition,
  type Gauge,
  type Labels,
  legacyOf,
  type MetricDefinition,
  type MetricKind,
  named,
  type Sample,
} from './metric-definitions.ts';
import { INTERVAL_MS, type MetricsReport } from './metric-reports.ts';
import { Family, type MetricsSink, Series, type SeriesTotals, type SinkRef } from './metric-series.ts';

const MIN_INTERVAL_MS = 500;
const KINDS: readonly MetricKind[] = ['gauge', 'counter', 'sample'];
/** The number of finished intervals to retain: one minute. */
const RETAINED_REPORTS = 6;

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

/**
 * All metrics of one agent.
 *
 * Invariant: `#finished` holds the reports of the newest finished intervals, oldest first. `#sorted` is unset or has all of
 * `#series`.
 */
export class Metrics {
  readonly #options: MetricsOptions;
  #filter: MetricsFilter;
  readonly #series = new Map<string, Series>();
  readonly #families = new Map<FamilyDefinition, Family>();
  readonly #sinkRef: SinkRef = { sink: undefined };
  readonly #collectors: (() => void)[] = [];
  readonly #finishedListeners = new Set<() => void>();
  #sorted: readonly Series[] | undefined;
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
  remove(handle: Counter | Gauge | Sample): void {
    if (handle instanceof Series && this.#series.delete(handle.key)) this.#sorted = undefined;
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
    return this.#inOrder()
      .filter((series) => series.isKept && !series.isHidden(oldestMs))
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
    const rows = (kind: 'counter' | 'sample') => this.#shown(kind, 1).map((series) => series.row());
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

  #shown(kind: MetricKind, minCount = 0): Series[] {
    return this.#inOrder().filter(
      ({ count, isKept, metric }) => count >= minCount && isKept && metric.kind === kind,
    );
  }

  /** Sorted by kind, name and labels. */
  #inOrder(): readonly Series[] {
    this.#sorted ??= [...this.#series.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
    return this.#sorted;
  }

  #seriesOf(definition: MetricDefinition, labels: Labels): Series {
    const { kind, name, help, isTransient, hasLegacyName } = definition;
    const { hostname = '', prefix = 'consul' } = this.#options;
    const full = `${prefix}.${kind === 'gauge' && hostname !== '' ? `${hostname}.` : ''}${name}`;
    // The space sorts first, which keeps the series of one name together.
    const key = `${KINDS.indexOf(kind)} ${full} ${JSON.stringify(labels)}`;
    const known = this.#series.get(key);
    if (known !== undefined) return known;
    const metric = { kind, name: full, plainName: `${prefix}.${name}`, labels, help };
    const keepsRecent = kind === 'sample' && this.isPrometheusOn;
    const series = new Series(key, metric, this.#passesFilter(metric.plainName), this.#sinkRef, keepsRecent);
    series.expires = isTransient === true;
    if (hasLegacyName) series.legacy = this.#seriesOf(legacyOf(definition), labels);
    this.#series.set(key, series);
    this.#sorted = undefined;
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
