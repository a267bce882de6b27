/**
 * Limits how fast blocking queries are resent. One failure interrupts all of them at once, so they would otherwise use
 * up the retry budget, and other requests would queue behind them in the gateway and at the next agent.
 */

import type { Clock } from '../../shared/env.ts';
import { type RateLimit, TokenBucket } from '../../shared/token-bucket.ts';

export const RETRY_BUDGET: RateLimit = { burst: 500, perSecond: 50 };

/** Resumes 10,000 queries in 1.25 s. */
const BATCH_SIZE = 80;
const BATCH_MS = 10;

/** Invariant: a timer is set while `#waiting`, which holds at most one entry per request, is not empty. */
export class Resumptions {
  /** Takes the place of the other requests' retry budget. */
  readonly budget = new TokenBucket(RETRY_BUDGET);
  readonly #pace = new TokenBucket({ burst: 2 * BATCH_SIZE, perSecond: (BATCH_SIZE * 1000) / BATCH_MS });
  readonly #waiting: (() => void)[] = [];
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @returns undefined if the query may be resent now, otherwise a promise for its turn */
  turn(): Promise<void> | undefined {
    if (this.#waiting.length === 0) {
      if (this.#pace.take(this.#clock.monotonicMs()) > 0) return undefined;
      this.#clock.setTimer(BATCH_MS, this.#release);
    }
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  readonly #release = (): void => {
    const count = this.#pace.take(this.#clock.monotonicMs(), this.#waiting.length);
    for (const resume of this.#waiting.splice(0, count)) resume();
    if (this.#waiting.length > 0) this.#clock.setTimer(BATCH_MS, this.#release);
  };
}
