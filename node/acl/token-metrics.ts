/** Metrics of token resolution. */

import type { Clock } from '../../shared/env.ts';
import { defineMetric, timePromise } from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';
import type { CallerResolver } from './caller-resolver.ts';

const TIME = defineMetric('sample', 'acl.ResolveToken', 'ms', 'Time to resolve a token to its permissions.');
export const CACHE_HITS = defineMetric(
  'counter',
  'acl.token.cache_hit',
  'lookups',
  "Tokens found in the cache of a client agent, or of a secondary datacenter's server without token replication.",
);
export const CACHE_MISSES = defineMetric(
  'counter',
  'acl.token.cache_miss',
  'lookups',
  'Tokens not found in that cache.',
);

/** Times the resolutions that succeed. A synchronous one stays synchronous. */
export function timedResolver(resolve: CallerResolver, metrics: Metrics, clock: Clock): CallerResolver {
  const time = metrics.sample(TIME);
  return (secret) => {
    const startMs = clock.monotonicMs();
    const caller = resolve(secret);
    if (caller instanceof Promise) timePromise(time, clock, startMs, caller);
    else time.add(clock.monotonicMs() - startMs);
    return caller;
  };
}
