/** Stops waiting for work that goes on. */

import type { Clock } from '../env.ts';

/** @returns the work's result, or `fallback` if it has not settled after `limitMs` */
export function resultWithin<T>(clock: Clock, work: Promise<T>, limitMs: number, fallback: T): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(limitMs, () => resolve(fallback));
    void work.then(resolve, reject).finally(() => timer.cancel());
  });
}
