/** The limits of a transaction, and batches that fit them. */

import { messageOf } from '../errors.ts';

/** The servers' limit on operations per transaction. */
export const MAX_TXN_OPERATIONS = 128;
/** Size budget per transaction, after base64 encoding. The servers' limit is 512 KiB. */
export const MAX_TXN_LENGTH = 400_000;
/** A transaction can read one tree 128 times, and servers hold its results in memory. */
export const MAX_TXN_RESULT_BYTES = 16 * 1024 * 1024;
/** How the error of the operation that exceeds that limit begins. */
export const TXN_RESULTS_TOO_LARGE = 'the results of the transaction are too large';

/** Splits items into batches of at most `maxItems` that fit a transaction. A larger item is alone in its batch. */
export function* batches<T>(
  items: readonly T[],
  lengthOf: (item: T) => number,
  maxItems: number,
): Generator<T[]> {
  let batch: T[] = [];
  let length = 0;
  for (const item of items) {
    const own = lengthOf(item);
    if (batch.length === maxItems || (batch.length > 0 && length + own > MAX_TXN_LENGTH)) {
      yield batch;
      batch = [];
      length = 0;
    }
    batch.push(item);
    length += own;
  }
  if (batch.length > 0) yield batch;
}

/** Reads a batch in one transaction, or in several if its results are too large. */
export async function readInParts<T, Result>(
  batch: readonly T[],
  read: (part: readonly T[]) => Promise<readonly Result[]>,
): Promise<readonly Result[]> {
  try {
    return await read(batch);
  } catch (error) {
    if (batch.length < 2 || !messageOf(error).includes(TXN_RESULTS_TOO_LARGE)) throw error;
    const half = batch.length >> 1;
    return [
      ...(await readInParts(batch.slice(0, half), read)),
      ...(await readInParts(batch.slice(half), read)),
    ];
  }
}
