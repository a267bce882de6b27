/** The gateway's counters. */

import type { MetricFamily } from '../shared/telemetry/telemetry-export.ts';

/** A counter with one label. Label values come from fixed sets, which bounds its size. */
export class Counter<Label extends string> extends Map<Label, number> {
  add(label: Label, by = 1): void {
    this.set(label, this.get(label) + by);
  }

  override get(label: Label): number {
    return super.get(label) ?? 0;
  }
}

const ERROR_KINDS = ['not-sent', 'broken', 'timeout', 'abandoned', 'over-limit', 'connection-limit'] as const;

/** Name, label, unit, description and the label's values. */
const COUNTERS = {
  requests: [
    'proconsul_gateway_requests_total',
    'code',
    'requests',
    'Responses to clients, by status class.',
    ['1xx', '2xx', '3xx', '4xx', '5xx', 'other'],
  ],
  upstreamErrors: [
    'proconsul_gateway_upstream_errors_total',
    'kind',
    'attempts',
    'Failed upstream attempts.',
    ERROR_KINDS,
  ],
  retries: [
    'proconsul_gateway_retries_total',
    'after',
    'attempts',
    'Upstream attempts after the first.',
    [...ERROR_KINDS, 'answer', 'none'],
  ],
  coalesced: [
    'proconsul_gateway_collapsed_total',
    'kind',
    'requests',
    'Reads coalesced into another upstream request.',
    ['read', 'watch'],
  ],
  hedges: [
    'proconsul_gateway_hedges_total',
    'event',
    'requests',
    'Hedged reads sent to a second agent.',
    ['sent', 'won'],
  ],
  ejections: [
    'proconsul_gateway_ejections_total',
    'cause',
    'times',
    'Agent ejections by the circuit breaker.',
    ['broken', 'silent', 'slow'],
  ],
  limited: [
    'proconsul_gateway_rate_limited_total',
    'by',
    'requests',
    'Requests refused with 429, and DNS queries with REFUSED.',
    ['token', 'address'],
  ],
  memory: [
    'proconsul_gateway_memory_limit_total',
    'event',
    'requests',
    'Requests and connections refused at the memory limit. They also count as 5xx responses.',
    ['refused'],
  ],
  descriptors: [
    'proconsul_gateway_descriptor_limit_total',
    'event',
    'connections',
    'Idle connections closed, and new ones refused, because file descriptors were nearly used up.',
    ['closed', 'refused'],
  ],
  delayed: [
    'proconsul_gateway_callers_delayed_total',
    'event',
    'requests',
    'Requests that waited for more than 100 ms during an overload.',
    ['waited'],
  ],
  stale: [
    'proconsul_gateway_last_known_good_total',
    'event',
    'responses',
    'Stale-if-error responses served.',
    ['served'],
  ],
  views: [
    'proconsul_gateway_views_total',
    'event',
    'requests',
    'Reads served from materialized views.',
    ['hit'],
  ],
  lostLines: [
    'proconsul_gateway_log_lines_total',
    'event',
    'lines',
    'Lines of the log and the access log lost because their output was full, closed or not read.',
    ['dropped'],
  ],
  rejections: [
    'proconsul_gateway_unhandled_rejections_total',
    'event',
    'rejections',
    'Promises that rejected without a handler. Each is a bug, and the log has its stack trace.',
    ['logged'],
  ],
} as const;
type CounterName = keyof typeof COUNTERS;
const NAMES = Object.keys(COUNTERS) as readonly CounterName[];

export type Counters = { readonly [Name in CounterName]: Counter<(typeof COUNTERS)[Name][4][number]> };

export function createCounters(): Counters {
  const counters = Object.fromEntries(NAMES.map((name) => [name, new Counter()]));
  return counters as Counters;
}

/** Includes the series that are still 0, because `increase()` cannot see a series' first value. */
export function counterFamilies(counters: Counters): MetricFamily[] {
  return NAMES.map((key): MetricFamily => {
    const [name, label, unit, help, texts] = COUNTERS[key];
    const counter: Pick<Counter<string>, 'get'> = counters[key];
    return { name, unit, help, kind: 'sum', label, values: texts.map((text) => [text, counter.get(text)]) };
  });
}
