/** A reloadable, optional limit on the rate of RPCs. */

import { TokenBucket } from '../../shared/async/token-bucket.ts';
import type { Clock } from '../../shared/env.ts';

export interface RateLimit {
  /** The sustained rate. 0 or less means unlimited. */
  readonly perSecond: number;
  /** The bucket's capacity, ≥ 1. */
  readonly burst: number;
}

export const NO_RATE_LIMIT: RateLimit = { perSecond: -1, burst: 1000 };

export class RateLimiter {
  readonly #clock: Clock;
  #bucket: TokenBucket | undefined;

  constructor(limit: RateLimit, clock: Clock) {
    this.#clock = clock;
    this.limit = limit;
  }

  /** Replaces the limit and refills the bucket. */
  set limit(limit: RateLimit) {
    this.#bucket = limit.perSecond > 0 ? new TokenBucket(limit) : undefined;
  }

  /** Takes a token if one is available. */
  allows(): boolean {
    return this.#bucket === undefined || this.#bucket.take(this.#clock.monotonicMs()) === 1;
  }
}
