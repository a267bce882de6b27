/** The lifecycle and timeouts that registrations, locks and service handles share. */

/// <reference lib="esnext.disposable" preserve="true" />

import type { Clock } from '../env.ts';

/** Released by `await using` or by `close()`, which may be called more than once. */
export interface Resource extends AsyncDisposable {
  close(): Promise<void>;
}

export function resource(release: () => Promise<void>): Resource {
  let released: Promise<void> | undefined;
  const close = () => (released ??= release());
  return { close, [Symbol.asyncDispose]: close };
}

export interface Timeout {
  /** Stops the countdown until `restart`. */
  suspend(): void;
  /** Allows the full time again. Has no effect once the work has ended. */
  restart(): void;
}

/** Runs `work` with a signal that follows `parent`, and aborts with a `TimeoutError` if the work takes too long. */
export async function withTimeout<T>(
  clock: Clock,
  timeoutMs: number,
  parent: AbortSignal | null | undefined,
  work: (signal: AbortSignal, timeout: Timeout) => Promise<T>,
): Promise<T> {
  const controller = new AbortController();
  const abort = () =>
    controller.abort(new DOMException(`timed out after ${Math.round(timeoutMs)} ms`, 'TimeoutError'));
  let timer = clock.setTimer(timeoutMs, abort, true);
  let hasEnded = false;
  const suspend = () => timer.cancel();
  const restart = () => {
    suspend();
    if (!hasEnded) timer = clock.setTimer(timeoutMs, abort, true);
  };
  try {
    const signal = parent ? AbortSignal.any([parent, controller.signal]) : controller.signal;
    return await work(signal, { suspend, restart });
  } finally {
    hasEnded = true;
    suspend();
  }
}

/** Stops waiting for work that cannot be cancelled. @throws the signal's reason */
export function abortable<T>(work: Promise<T>, signal: AbortSignal | null | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal?.reason);
    if (signal?.aborted) abort();
    signal?.addEventListener('abort', abort, { once: true });
    void work.then(resolve, reject).finally(() => signal?.removeEventListener('abort', abort));
  });
}

/** @throws RangeError that names the first option that is not a positive number */
export function requirePositive(options: Readonly<Record<string, number>>): void {
  for (const [name, value] of Object.entries(options))
    if (!Number.isFinite(value) || value <= 0)
      throw new RangeError(`${name} must be a positive number, not ${value}`);
}
