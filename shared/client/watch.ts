/** Turns repeated blocking queries into an async generator. */

import { type Env, pause } from '../env.ts';
import { type BackoffOptions, createBackoff, rateLimiter } from './pacing.ts';
import { type Answer, type ReadOptions, RequestError } from './transport.ts';

export interface WatchOptions extends Omit<ReadOptions, 'index'> {
  /** Called before each retry. */
  readonly onRetry?: (error: unknown, delayMs: number) => void;
  /** Overrides the client's backoff. */
  readonly backoff?: BackoffOptions;
  /** The time between requests while the value keeps changing, after a burst of five. Default: 100 ms. */
  readonly minIntervalMs?: number;
}

/**
 * For watches on which the application's requests depend. The wait bounds the time for which a dead connection
 * goes unnoticed.
 */
export const LIVE_WATCH = { waitMs: 30_000, backoff: { maxMs: 5000 } } as const;

/**
 * Yields the first response and each later one with a different index, until the caller leaves the loop or
 * aborts `signal`.
 *
 * @param mayRetry selects the errors that are retried with backoff; the others are thrown
 */
export async function* watch<T>(
  read: (options: ReadOptions) => Promise<Answer<T>>,
  { onRetry, backoff: delays, minIntervalMs = 100, ...options }: WatchOptions,
  env: Env,
  mayRetry: (error: unknown) => boolean = isRetryable,
): AsyncGenerator<Answer<T>, void, void> {
  const isEnded = () => options.signal?.aborted === true;
  const backoff = createBackoff(env, delays);
  const nextTurn = rateLimiter(env, minIntervalMs, options.signal);
  let index: bigint | undefined;
  let failure: unknown;
  for (await nextTurn(); !isEnded(); await nextTurn()) {
    let response: Answer<T>;
    try {
      // After a failure the server may have an older state, and would block on the index.
      response = await read({ ...options, index: failure === undefined ? index : undefined });
    } catch (error) {
      if (isEnded()) return;
      if (!mayRetry(error)) throw error;
      failure = error;
      const delayMs = backoff.nextDelayMs();
      onRetry?.(error, delayMs);
      await pause(env.clock, delayMs, options.signal);
      continue;
    }
    if (response.index === 0n) throw new Error('this endpoint gives no index, so it cannot be watched');
    const isNew = response.index !== index;
    // An overloaded server may refuse only the queries that block.
    if (isNew || !(failure instanceof RequestError)) backoff.reset();
    failure = undefined;
    // Also adopt a lower index, which means that the servers' state was replaced.
    index = response.index;
    if (isNew) yield response;
  }
}

/** Whether a retry may succeed: after a connection failure, 429 or 5xx. */
export function isRetryable(error: unknown): boolean {
  return !(error instanceof RequestError) || error.status === 429 || error.status >= 500;
}
