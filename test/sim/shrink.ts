/** Shrinks a failing history to fewer faults and operations, within a bounded number of runs. */

import type { Fault } from './world/faults.ts';

export interface Shrinkable<F = Fault> {
  readonly faults: readonly F[];
  /** The maximum number of operations per client. */
  readonly operations: number;
}

/** @returns the violation's message, or undefined if the history passes */
export type TryHistory<F = Fault> = (history: Shrinkable<F>) => Promise<string | undefined>;

export interface Shrunk<F = Fault> extends Shrinkable<F> {
  readonly failure: string;
  readonly runs: number;
}

/**
 * Removes faults by delta debugging (Zeller's ddmin), then reduces the operations.
 *
 * Any violation counts, not only the original one, because a shorter failing history is easier to debug.
 *
 * @param failure the violation of the full history
 * @param mayTry whether another run is allowed after the given number of runs
 */
export async function shrink<F>(
  whole: Shrinkable<F>,
  failure: string,
  attempt: TryHistory<F>,
  mayTry: (runs: number) => boolean,
): Promise<Shrunk<F>> {
  let best: Shrunk<F> = { ...whole, failure, runs: 0 };
  let runs = 0;
  const isWorse = async (history: Shrinkable<F>): Promise<boolean> => {
    if (!mayTry(runs)) return true;
    runs++;
    const failed = await attempt(history);
    if (failed === undefined) return true;
    best = { ...history, failure: failed, runs };
    return false;
  };

  let pieces = 2;
  while (best.faults.length > 0 && mayTry(runs)) {
    const size = Math.ceil(best.faults.length / pieces);
    let isCut = false;
    for (let start = 0; start < best.faults.length && !isCut; start += size) {
      const faults = best.faults.filter((_, i) => i < start || i >= start + size);
      isCut = !(await isWorse({ faults, operations: best.operations }));
    }
    if (isCut) pieces = Math.max(2, pieces - 1);
    else if (size === 1) break;
    else pieces = Math.min(best.faults.length, 2 * pieces);
  }
  for (let operations = best.operations >> 1; operations > 0; operations >>= 1)
    if (await isWorse({ faults: best.faults, operations })) break;
  return { ...best, runs };
}
