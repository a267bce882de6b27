/** A token bucket that limits the rate of RPCs. */

import type { Clock } from '../../shared/env.ts';

export interface RateLimit {
  /** The sustained rate. 0 or less means unlimited. */
  readonly perSecond: number;
  /** The bucket's capacity, ≥ 1. */
  readonly burst: number;
}

export const NO_RATE_LIMIT: RateLimit = { perSecond: -1, burst: 1000 };

/** Invariant: 0 ≤ `#tokens` ≤ burst, as of `#atMs`. */
export class RateLimiter {
  readonly #clock: Clock;
  #limit: RateLimit;
  #tokens: number;
  #atMs: number;

  constructor(limit: RateLimit, clock: Clock) {
    this.#clock = clock;
    this.#limit = limit;
    this.#tokens = limit.burst;
    this.#atMs = clock.monotonicMs();
  }

  /** Replaces the limit and refills the bucket. */
  set limit(limit: RateLimit) {
    this.#limit = limit;
    this.#tokens = limit.burst;
    this.#atMs = this.#clock.monotonicMs();
  }

  /** Takes a token if one is available. */
  allows(): boolean {
    const { perSecond, burst } = this.#limit;
    if (perSecond <= 0) return true;
    const nowMs = this.#clock.monotonicMs();
    this.#tokens = Math.min(burst, this.#tokens + ((nowMs - this.#atMs) / 1000) * perSecond);
    this.#atMs = nowMs;
    if (this.#tokens < 1) return false;
    this.#tokens--;
    return true;
  }
}
