/** Turns repeated blocking queries into an async generator. */

import { blockingLoop } from '../async/blocking-loop.ts';
import type { Env } from '../env.ts';
import { renderJson } from '../formats/json.ts';
import { type BackoffOptions, backoffOf, rateLimiter } from './pacing.ts';
import { type Answer, classify, type ReadOptions, RequestError } from './transport.ts';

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
 * Yields the first response and each later one with a different index or value, until the caller leaves the loop or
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
  const { signal } = options;
  const backoff = backoffOf(delays);
  const nextTurn = rateLimiter(env, minIntervalMs, signal);
  let yieldedIndex: bigint | undefined;
  let yieldedText = '';
  let wasRefused = false;
  const responses = blockingLoop<Answer<T>, bigint, Answer<T>>(env, {
    signal,
    backoff,
    keepsAlive: true,
    async query(index) {
      await nextTurn();
      signal?.throwIfAborted();
      return read({ ...options, index });
    },
    onReply(response) {
      // Permissions, or a cache that missed a change, can alter the value alone.
      const text = renderJson(response.value, false);
      const isNew = response.index !== yieldedIndex || text !== yieldedText;
      yieldedText = text;
      // An overloaded server may refuse only the queries that block.
      const keepsBackoff = wasRefused && !isNew;
      wasRefused = false;
      // Also adopt a lower index, which means that the servers' state was replaced.
      yieldedIndex = response.index;
      return { index: response.index, item: isNew ? response : undefined, keepsBackoff };
    },
    onFailure(error, delayMs) {
      if (!mayRetry(error)) throw error;
      wasRefused = error instanceof RequestError;
      onRetry?.(error, delayMs);
    },
  });
  for await (const response of responses) {
    if (response.index === 0n) throw new Error('this endpoint gives no index, so it cannot be watched');
    yield response;
  }
}

/** A failed connection, for a transport that reports it as a `RequestError` with status 0, as the CLI's does. */
export class ConnectionError extends RequestError {}

/** Whether a retry may succeed: after a connection failure, 429 or 5xx. */
export function isRetryable(error: unknown): boolean {
  return classify(error) !== 'refused';
}
