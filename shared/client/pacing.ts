/** The backoff of retries and the rate limit of blocking queries. */

import { type Env, pause } from '../env.ts';
import { TokenBucket } from '../token-bucket.ts';
import { requirePositive } from './resource.ts';

/**
 * The delay before a retry doubles from `initialMs` to `maxMs`, with ± 20 % jitter.
 *
 * @example
 * createClient({ backoff: { initialMs: 100, maxMs: 2000 } });
 */
export interface BackoffOptions {
  /** Default: 250 ms. */
  readonly initialMs?: number;
  /** Default: 30 s for watches, and 5 s for service lists and configuration. */
  readonly maxMs?: number;
}

const BURST = 5;

export class Backoff {
  readonly #env: Env;
  readonly #initialMs: number;
  readonly #maxMs: number;
  #delayMs: number;

  /** @throws RangeError unless both options are positive */
  constructor(env: Env, { initialMs = 250, maxMs = Math.max(initialMs, 30_000) }: BackoffOptions = {}) {
    requirePositive({ initialMs, maxMs });
    this.#env = env;
    this.#initialMs = Math.min(initialMs, maxMs);
    this.#maxMs = maxMs;
    this.#delayMs = this.#initialMs;
  }

  nextDelayMs(): number {
    const jitteredMs = this.#delayMs * (0.8 + 0.4 * this.#env.random.next());
    this.#delayMs = Math.min(this.#delayMs * 2, this.#maxMs);
    return jitteredMs;
  }

  reset(): void {
    this.#delayMs = this.#initialMs;
  }
}

/** Returns a function that waits until the next request is allowed: one per interval, after a burst of five. */
export function rateLimiter(
  { clock }: Env,
  minIntervalMs: number,
  signal: AbortSignal | undefined,
): () => Promise<void> {
  requirePositive({ minIntervalMs });
  const bucket = new TokenBucket({ perSecond: 1000 / minIntervalMs, burst: BURST });
  return async () => {
    while (bucket.take(clock.monotonicMs()) === 0 && !signal?.aborted)
      await pause(clock, Math.max(1, bucket.waitMs), signal);
  };
}
