/** Aggregates the values of one series, and bounds the series of a counter family. */

import type { Counter, CounterFamily, Gauge, Labels, MetricKind, Sample } from './metric-definitions.ts';
import { INTERVAL_MS, type SampleRow } from './metric-reports.ts';

/** The number of recent samples used for quantiles. */
const RECENT_SAMPLES = 512;
const NO_SAMPLES = new Float64Array();
/** Bounds on a counter family's labels, which come from requests. */
export const MAX_FAMILY_SERIES = 1000;
const MAX_LABEL_LENGTH = 256;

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

/** Cumulative values of a series since its creation. */
export interface SeriesTotals {
  readonly metric: MetricIdentity;
  /** A gauge's value, or else the sum of all values. */
  readonly value: number;
  readonly count: number;
  /** A sample's latest values, in no particular order. */
  readonly recent: Float64Array;
}

/** Invariant: `#members` has at most `MAX_FAMILY_SERIES` entries. */
export class Family implements CounterFamily {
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

export interface SinkRef {
  sink: MetricsSink | undefined;
}

/**
 * Invariant: `count` through `#max` cover the current interval; `#allCount` and `#allSum` cover all earlier
 * ones.
 */
export class Series implements Counter, Sample, Gauge {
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
      recent: this.#recent?.subarray(0, this.#recentCount) ?? NO_SAMPLES,
    };
  }
}
