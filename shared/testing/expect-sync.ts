import type { MaybePromise } from '../async/maybe-promise.ts';

/**
 * Returns a value that must be available synchronously.
 *
 * @throws Error if it is a promise
 */
export function expectSync<T>(value: MaybePromise<T>): T {
  if (value instanceof Promise) throw new Error('expected a synchronous value, got a promise');
  return value;
}
