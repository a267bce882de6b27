/** The backoff of retries and the rate limit of blocking queries. */

import { type Backoff, backoffMs } from '../async/backoff.ts';
import { TokenBucket } from '../async/token-bucket.ts';
import { type Env, pause } from '../env.ts';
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

/** @throws RangeError unless both options are positive */
export function backoffOf({
  initialMs = 250,
  maxMs = Math.max(initialMs, 30_000),
}: BackoffOptions = {}): Backoff {
  requirePositive({ initialMs, maxMs });
  return { initialMs, maxMs, jitter: [0.8, 1.2] };
}

/** Counts the failures of a retry loop. Throws like `backoffOf`. */
export function createBackoff(
  { random }: Env,
  options?: BackoffOptions,
): { nextDelayMs(): number; reset(): void } {
  const backoff = backoffOf(options);
  let failures = 0;
  return {
    nextDelayMs: () => backoffMs(backoff, failures++, random.next()),
    reset() {
      failures = 0;
    },
  };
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
