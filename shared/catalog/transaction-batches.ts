/** Splits writes into batches that fit a transaction. */

/** The servers' limit on operations per transaction. */
export const MAX_TXN_OPERATIONS = 128;
/** Size budget per transaction, after base64 encoding. The servers' limit is 512 KiB. */
export const MAX_TXN_LENGTH = 400_000;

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
