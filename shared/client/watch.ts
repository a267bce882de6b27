/** Turns repeated blocking queries into an async generator. */

import { type Env, pause } from '../env.ts';
import { type Answer, type ReadOptions, RequestError } from './transport.ts';

export interface WatchOptions extends Omit<ReadOptions, 'index'> {
  /** Called before each retry. */
  readonly onRetry?: (error: unknown, delayMs: number) => void;
}

const FIRST_DELAY_MS = 250;
const MAX_DELAY_MS = 30_000;

/**
 * Yields the first response and each later one with a different index, until the caller leaves the loop or
 * aborts `signal`.
 *
 * Transient errors (connection failures, 429 and 5xx) are retried with exponential backoff from 0.25 s to 30
 * s and ± 20 % jitter.
 *
 * @throws RequestError for non-retryable errors
 */
export async function* watch<T>(
  read: (options: ReadOptions) => Promise<Answer<T>>,
  { onRetry, ...options }: WatchOptions,
  env: Env,
): AsyncGenerator<Answer<T>, void, void> {
  const isEnded = () => options.signal?.aborted === true;
  let index: bigint | undefined;
  let delayMs = FIRST_DELAY_MS;
  while (!isEnded()) {
    let response: Answer<T>;
    try {
      response = await read({ ...options, index });
    } catch (error) {
      if (isEnded()) return;
      if (!isRetryable(error)) throw error;
      const jitteredMs = delayMs * (0.8 + 0.4 * env.random.next());
      onRetry?.(error, jitteredMs);
      await pause(env.clock, jitteredMs, options.signal);
      delayMs = Math.min(delayMs * 2, MAX_DELAY_MS);
      continue;
    }
    delayMs = FIRST_DELAY_MS;
    if (response.index === 0n) throw new Error('this endpoint gives no index, so it cannot be watched');
    const isNew = response.index !== index;
    // Also adopt a lower index, which means that the servers' state was replaced.
    index = response.index;
    if (isNew) yield response;
  }
}

/** Whether a retry may succeed. */
export function isRetryable(error: unknown): boolean {
  return !(error instanceof RequestError) || error.status === 429 || error.status >= 500;
}
