/** The gateway's counters. */

import type { MetricFamily } from '../shared/telemetry-export.ts';

/** A counter with one label. Label values come from fixed sets, which bounds its size. */
export class Counter extends Map<string, number> {
  add(label: string, by = 1): void {
    this.set(label, this.get(label) + by);
  }

  override get(label: string): number {
    return super.get(label) ?? 0;
  }
}

const COUNTERS = {
  requests: [
    'proconsul_gateway_requests_total',
    'code',
    'requests',
    'Responses to clients, by status class.',
  ],
  upstreamErrors: [
    'proconsul_gateway_upstream_errors_total',
    'kind',
    'attempts',
    'Failed upstream attempts.',
  ],
  retries: ['proconsul_gateway_retries_total', 'after', 'attempts', 'Upstream attempts after the first.'],
  coalesced: [
    'proconsul_gateway_collapsed_total',
    'kind',
    'requests',
    'Reads coalesced into another upstream request.',
  ],
  hedges: ['proconsul_gateway_hedges_total', 'event', 'requests', 'Hedged reads sent to a second agent.'],
  ejections: [
    'proconsul_gateway_ejections_total',
    'cause',
    'times',
    'Agent ejections by the circuit breaker.',
  ],
  limited: [
    'proconsul_gateway_rate_limited_total',
    'by',
    'requests',
    'Requests refused with 429, and DNS queries with REFUSED.',
  ],
  stale: [
    'proconsul_gateway_last_known_good_total',
    'event',
    'responses',
    'Stale-if-error responses served.',
  ],
  views: ['proconsul_gateway_views_total', 'event', 'requests', 'Reads served from materialized views.'],
} as const;
type CounterName = keyof typeof COUNTERS;
const NAMES = Object.keys(COUNTERS) as readonly CounterName[];

export type Counters = Readonly<Record<CounterName, Counter>>;

export function createCounters(): Counters {
  const counters = Object.fromEntries(NAMES.map((name) => [name, new Counter()]));
  return counters as Counters;
}

export function counterFamilies(counters: Counters): MetricFamily[] {
  return NAMES.map((key): MetricFamily => {
    const [name, label, unit, help] = COUNTERS[key];
    return { name, unit, help, kind: 'sum', label, values: [...counters[key]] };
  });
}
