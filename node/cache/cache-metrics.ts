/** Metrics of the `?cached` cache, in total and by Consul's names for the types of entries. */

import {
  bothCounters,
  type Counter,
  defineMetric,
  named,
  withLegacyName,
} from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';

export const CACHE_TYPES = [
  'catalog-datacenters',
  'catalog-list-services',
  'catalog-services',
  'connect-ca-leaf',
  'connect-ca-root',
  'health-services',
  'intention-match',
  'prepared-query',
] as const;

export type CacheType = (typeof CACHE_TYPES)[number];

export type CacheCounters = Readonly<
  Record<'hit' | 'missNew' | 'missBlock' | 'fetched' | 'failed' | 'expired' | 'bypassed', Counter>
>;

const counter = (name: string, unit: string, help: string) =>
  withLegacyName(defineMetric('counter', `cache.${name}`, unit, help));
const ENTRIES = withLegacyName(
  defineMetric('gauge', 'cache.entries_count', 'entries', 'Responses in the `?cached` cache.'),
);
const FETCHED = counter('fetch_success', 'reads', 'Reads that filled or refreshed the `?cached` cache.');
const FAILED = counter('fetch_error', 'reads', 'Failed reads of the `?cached` cache from the servers.');
const EXPIRED = counter('evict_expired', 'entries', 'Idle responses evicted from the `?cached` cache.');
const BYPASSED = counter(
  'bypass',
  'requests',
  'Requests with `?cached` that had to go to the servers uncached.',
);
const TYPE_HIT = counter('<type>.hit', 'requests', 'Requests answered at once from the `?cached` cache.');
const TYPE_MISS_NEW = counter(
  '<type>.miss_new',
  'requests',
  'Requests that found no usable response in the cache.',
);
const TYPE_MISS_BLOCK = counter(
  '<type>.miss_block',
  'requests',
  'Blocking queries that waited in the cache.',
);
const TYPE_FETCHED = counter(
  '<type>.fetch_success',
  'reads',
  '`cache.fetch_success` for one type of response.',
);
const TYPE_FAILED = counter('<type>.fetch_error', 'reads', '`cache.fetch_error` for one type of response.');

/** @param size returns the number of entries */
export function cacheCounters(metrics: Metrics, size: () => number): ReadonlyMap<CacheType, CacheCounters> {
  const entries = metrics.gauge(ENTRIES);
  metrics.onCollect(() => entries.set(size()));
  return new Map(
    CACHE_TYPES.map((type) => {
      const typed = (family: typeof TYPE_HIT) => metrics.counter(named(family, type));
      const counters = {
        hit: typed(TYPE_HIT),
        missNew: typed(TYPE_MISS_NEW),
        missBlock: typed(TYPE_MISS_BLOCK),
        fetched: bothCounters(metrics.counter(FETCHED), typed(TYPE_FETCHED)),
        failed: bothCounters(metrics.counter(FAILED), typed(TYPE_FAILED)),
        expired: metrics.counter(EXPIRED),
        bypassed: metrics.counter(BYPASSED),
      };
      return [type, counters];
    }),
  );
}
