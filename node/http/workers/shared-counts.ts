/** Named counters shared between threads. */

import { crc32 } from 'node:zlib';

const CELLS = 1 << 16;
/** Size of the `SharedArrayBuffer` for one table. */
export const COUNTS_BYTES = 2 * CELLS * Int32Array.BYTES_PER_ELEMENT;

/**
 * A count-min sketch with two rows. A count is too high only if the name collides in both rows.
 *
 * @param own this thread's contributions
 * @returns a function that adds to a name's count and returns the new value
 */
export function sharedCounts(
  memory: SharedArrayBuffer,
  own: SharedArrayBuffer,
): (name: string, change: number) => number {
  const cells = new Int32Array(memory);
  const ownCells = new Int32Array(own);
  return (name, change) => {
    const hash = crc32(name);
    const counts = [hash % CELLS, CELLS + (hash >>> 16)].map((cell) => {
      Atomics.add(ownCells, cell, change);
      return Atomics.add(cells, cell, change);
    });
    return Math.min(...counts) + change;
  };
}

/** Subtracts the contributions of a thread that has exited. */
export function forgetCounts(memory: SharedArrayBuffer, own: SharedArrayBuffer): void {
  const cells = new Int32Array(memory);
  for (const [cell, count] of new Int32Array(own).entries()) if (count !== 0) Atomics.sub(cells, cell, count);
}
