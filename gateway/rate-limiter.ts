/**
 * One rate limit over many keys. With shared buckets a gateway takes tokens in small leases, so that all gateways
 * together keep the limit and most requests ask nobody.
 */

import type { Clock } from '../shared/env.ts';
import { LruCache } from './lru-cache.ts';
import { type RateLimit, TokenBucket } from './token-bucket.ts';

/** Counts one request. @returns 0 when it may go on, else milliseconds after which it may be tried again */
export type Limiter = (key: string) => number | Promise<number>;

/** Buckets that several gateways take from. */
export interface SharedBuckets {
  /** @returns undefined when they can't be reached: then each gateway keeps its own. Never rejects */
  take(key: string, limit: RateLimit, wanted: number): Promise<Lease | undefined>;
}

export interface Lease {
  readonly got: number;
  /** Milliseconds until there is another token, when none was got. */
  readonly waitMs: number;
}

/** Invariant: `allowance` was taken from a shared bucket and is this gateway's to spend until `allowanceEndsMs`. */
interface Entry {
  readonly bucket: TokenBucket;
  allowance: number;
  allowanceEndsMs: number;
  /** Nobody needs to be asked before: there is nothing to be had. */
  emptyUntilMs: number;
  leasing: Promise<void> | undefined;
  /** Requests that wait for a lease. */
  waiting: number;
}

/** Keys remembered; the least recently used get a full bucket when they come again. */
const MAX_KEYS = 100_000;
/** A lease covers this much of the rate, and no more of the burst. */
const LEASE_MS = 100;
/** Tokens that were leased and not used in time are lost, as if they had been. */
const LEASE_LIFE_MS = 1000;
/** Times that a request that found the lease used up waits for another. */
const MAX_LEASES = 3;

export function createLimiter(limit: RateLimit, shared: SharedBuckets | undefined, clock: Clock): Limiter {
  const entries = new LruCache<string, Entry>(MAX_KEYS);
  const ofRate = Math.floor((limit.perSecond * LEASE_MS) / 1000);
  const leaseSize = Math.max(1, Math.min(ofRate, Math.floor(limit.burst / 4)));

  const lease = async (key: string, entry: Entry): Promise<void> => {
    const wanted = Math.max(leaseSize, entry.waiting);
    const taken = await shared?.take(key, limit, wanted);
    const nowMs = clock.monotonicMs();
    // Where nobody shares, this gateway admits what it would alone.
    entry.allowance = taken?.got ?? entry.bucket.take(nowMs, wanted);
    const waitMs = Math.max(1, taken?.waitMs ?? entry.bucket.waitMs);
    entry.emptyUntilMs = entry.allowance > 0 ? 0 : nowMs + waitMs;
    entry.allowanceEndsMs = nowMs + LEASE_LIFE_MS;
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
    const entry = entries.get(key) ?? entries.set(key, newEntry(limit));
    if (shared !== undefined) return spend(entry, nowMs) ?? admitLeased(key, entry);
    return entry.bucket.take(nowMs) > 0 ? 0 : Math.max(1, entry.bucket.waitMs);
  };
}

function newEntry(limit: RateLimit): Entry {
  const bucket = new TokenBucket(limit);
  return { bucket, allowance: 0, allowanceEndsMs: 0, emptyUntilMs: 0, leasing: undefined, waiting: 0 };
}

/** @returns 0 when the allowance had one left, milliseconds when there is nothing to be had, undefined: ask */
function spend(entry: Entry, nowMs: number): number | undefined {
  if (entry.allowance >= 1 && nowMs < entry.allowanceEndsMs) {
    entry.allowance--;
    return 0;
  }
  return nowMs < entry.emptyUntilMs ? entry.emptyUntilMs - nowMs : undefined;
}
