/**
 * A keyed rate limiter. With shared buckets, each gateway leases tokens in small batches, so the limit is
 * global and most requests need no round trip.
 */

import { type RateLimit, TokenBucket } from '../shared/async/token-bucket.ts';
import { LruCache } from '../shared/collections/lru-cache.ts';
import type { Clock } from '../shared/env.ts';

/**
 * Counts one request.
 * @returns 0 if it is allowed, otherwise the retry delay in milliseconds
 */
export type Limiter = (key: string) => number | Promise<number>;

/** Token buckets shared between gateways. */
export interface SharedBuckets {
  /**
   * Never rejects.
   * @returns undefined if the store is unreachable, in which case the local bucket applies
   */
  take(key: string, limit: RateLimit, wanted: number): Promise<Lease | undefined>;
}

export interface Lease {
  readonly got: number;
  /** Time until the next token, if none was granted. */
  readonly waitMs: number;
}

/** Invariant: `allowance` is leased from a shared bucket and valid until `allowanceExpiresAtMs`. */
interface Entry {
  readonly bucket: TokenBucket;
  allowance: number;
  allowanceExpiresAtMs: number;
  /** The shared bucket is known to be empty until this time. */
  emptyUntilMs: number;
  leasing: Promise<void> | undefined;
  /** Requests that wait for a lease. */
  waiting: number;
}

/** Maximum tracked keys. An evicted key restarts with a full bucket. */
const MAX_KEYS = 100_000;
/** A lease covers this much time at the full rate, capped at a quarter of the burst. */
const LEASE_MS = 100;
/** Unused leased tokens expire after this time. */
const LEASE_TTL_MS = 1000;
/** Maximum number of leases that one request waits for. */
const MAX_LEASES = 3;

export function createLimiter(limit: RateLimit, shared: SharedBuckets | undefined, clock: Clock): Limiter {
  const entries = new LruCache<string, Entry>(MAX_KEYS);
  const ofRate = Math.floor((limit.perSecond * LEASE_MS) / 1000);
  const leaseSize = Math.max(1, Math.min(ofRate, Math.floor(limit.burst / 4)));

  const lease = async (key: string, entry: Entry): Promise<void> => {
    const wanted = Math.max(leaseSize, entry.waiting);
    const taken = await shared?.take(key, limit, wanted);
    const nowMs = clock.monotonicMs();
    // Fall back to the local bucket when the store is unreachable.
    entry.allowance = taken?.got ?? entry.bucket.take(nowMs, wanted);
    const waitMs = Math.max(1, taken?.waitMs ?? entry.bucket.waitMs);
    entry.emptyUntilMs = entry.allowance > 0 ? 0 : nowMs + waitMs;
    entry.allowanceExpiresAtMs = nowMs + LEASE_TTL_MS;
  };
  const admitLeased = async (key: string, entry: Entry): Promise<number> => {
    entry.waiting++;
    try {
      for (let leases = 0; leases < MAX_LEASES; leases++) {
        entry.leasing ??= lease(key, entry).finally(() => {
          entry.leasing = undefined;
        });
        await entry.leasing;
        const waitMs = spend(entry, clock.monotonicMs());
        if (waitMs !== undefined) return waitMs;
      }
      return Math.ceil(1000 / limit.perSecond);
    } finally {
      entry.waiting--;
    }
  };
  return (key) => {
    const nowMs = clock.monotonicMs();
    const entry = entries.get(key) ?? entries.put(key, newEntry(limit));
    if (shared !== undefined) return spend(entry, nowMs) ?? admitLeased(key, entry);
    return entry.bucket.take(nowMs) > 0 ? 0 : Math.max(1, entry.bucket.waitMs);
  };
}

function newEntry(limit: RateLimit): Entry {
  const bucket = new TokenBucket(limit);
  return { bucket, allowance: 0, allowanceExpiresAtMs: 0, emptyUntilMs: 0, leasing: undefined, waiting: 0 };
}

/**
 * @returns 0 if a leased token was spent, the retry delay if the bucket is empty, or undefined if a new lease
 * is needed
 */
function spend(entry: Entry, nowMs: number): number | undefined {
  if (entry.allowance >= 1 && nowMs < entry.allowanceExpiresAtMs) {
    entry.allowance--;
    return 0;
  }
  return nowMs < entry.emptyUntilMs ? entry.emptyUntilMs - nowMs : undefined;
}
