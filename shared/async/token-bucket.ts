/** A token bucket with a burst size and a refill rate. Pure. */

export interface RateLimit {
  /** The refill rate, > 0. */
  readonly perSecond: number;
  /** The capacity, ≥ 1. */
  readonly burst: number;
}

/** Starts full. */
export class TokenBucket {
  readonly #limit: RateLimit;
  #tokens: number;
  #atMs = Number.NEGATIVE_INFINITY;

  constructor(limit: RateLimit) {
    this.#limit = limit;
    this.#tokens = limit.burst;
  }

  /** A clock that goes backwards adds nothing. @returns whole tokens, ≤ `wanted` */
  take(nowMs: number, wanted = 1): number {
    const refilled = (Math.max(0, nowMs - this.#atMs) * this.#limit.perSecond) / 1000;
    this.add(refilled);
    this.#atMs = Math.max(nowMs, this.#atMs);
    const got = Math.min(wanted, Math.floor(this.#tokens));
    this.#tokens -= got;
    return got;
  }

  add(tokens: number): void {
    this.#tokens = Math.min(this.#limit.burst, this.#tokens + tokens);
  }

  /** Milliseconds from the last `take` until a token is available, ≥ 0. */
  get waitMs(): number {
    return Math.max(0, Math.ceil(((1 - this.#tokens) * 1000) / this.#limit.perSecond));
  }
}
