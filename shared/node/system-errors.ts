/** Recognizes failed system calls, and repeats work until they succeed. */

import { type Backoff, backoffMs } from '../async/backoff.ts';
import { type Clock, pause } from '../env.ts';

const BACKOFF: Backoff = { initialMs: 500, maxMs: 30_000 };
const MAX_CAUSES = 8;

/** The code of the failed system call that is the error or one of its causes, such as `EMFILE`. */
export function systemCodeOf(error: unknown): string | undefined {
  for (let each = error, depth = 0; each instanceof Error && depth < MAX_CAUSES; each = each.cause, depth++)
    if ('syscall' in each && 'code' in each) return String(each.code);
  return undefined;
}

/** Whether the process or the system has no free file descriptor. */
export function isOutOfDescriptors(error: unknown): boolean {
  const code = systemCodeOf(error);
  return code === 'EMFILE' || code === 'ENFILE';
}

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
