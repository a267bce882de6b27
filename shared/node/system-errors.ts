/** Repeats work until its system calls succeed. */

import { type Backoff, backoffMs } from '../async/backoff.ts';
import { type Clock, pause } from '../env.ts';
import { systemCodeOf } from '../errors.ts';

const BACKOFF: Backoff = { initialMs: 500, maxMs: 30_000 };

export interface RetryOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** The codes to retry. Default: all. */
  readonly codes?: readonly string[];
  /** Receives the first error that is retried. */
  readonly onRetry: (error: unknown) => void;
}

/** @returns undefined if aborted while waiting @throws any other error of `work` */
export async function retrySystemErrors<T>(
  work: () => Promise<T>,
  { clock, codes, onRetry, signal }: RetryOptions,
): Promise<T | undefined> {
  for (let retries = 0; ; retries++) {
    try {
      return await work();
    } catch (error) {
      const code = systemCodeOf(error);
      if (code === undefined || codes?.includes(code) === false) throw error;
      if (retries === 0) onRetry(error);
    }
    await pause(clock, backoffMs(BACKOFF, retries), signal);
    if (signal.aborted) return undefined;
  }
}
