/** Collects the results of a transaction, within a limit on their size. */

import { MAX_TXN_RESULT_BYTES } from '../../../shared/catalog/transaction-batches.ts';
import { renderJson } from '../../../shared/formats/json.ts';
import type { TxnResult, TxnSubject } from '../../../shared/model/txn.ts';
import { packedLength } from '../collections/packed-bytes.ts';
import { entryOf } from '../kv/kv-queries.ts';
import type { KvRecord } from '../records.ts';

/** The results that the caller of a read-only transaction may read. */
export interface ResultVisibility {
  canRead(subject: TxnSubject): boolean;
  readonly hidesAllKeys: boolean;
}

// Sizes decide the outcome of log entries, so a change to these numbers or to the sums needs a protocol level.
const RESULT_BYTES = 160;
const MAX_BYTES_BELOW_LEVEL_10 = 256 * 1024 * 1024;

/** Invariant: `held` has every visible result up to and including the one that exceeds the limit, and no later one. */
export class TxnResults {
  readonly held: TxnResult[] = [];
  readonly #visibility: ResultVisibility | undefined;
  #bytes = 0;
  /** Entries below protocol level 10 count neither keys nor catalog objects. */
  #valueBytes = 0;
  #isFiltered = false;

  constructor(visibility?: ResultVisibility) {
    this.#visibility = visibility;
  }

  get isOverLimit(): boolean {
    return this.#bytes > MAX_TXN_RESULT_BYTES;
  }

  get isOverLimitBelowLevel10(): boolean {
    return this.#valueBytes > MAX_BYTES_BELOW_LEVEL_10;
  }

  get isFiltered(): boolean {
    return this.#isFiltered;
  }

  /** @returns false if no other key can change anything, because the caller may read none */
  addKey(record: KvRecord): boolean {
    if (this.#visibility?.canRead({ KV: { Key: record.key } }) === false) {
      this.#isFiltered = true;
      return !this.#visibility.hidesAllKeys;
    }
    const bytes = RESULT_BYTES + 4 * Math.ceil(packedLength(record.value) / 3);
    this.#valueBytes += bytes;
    if (!this.isOverLimit) this.#hold({ KV: entryOf(record) }, bytes + renderJson(record.key, false).length);
    return true;
  }

  add(result: TxnResult): void {
    if (this.#visibility?.canRead(result) === false) {
      this.#isFiltered = true;
      return;
    }
    this.#valueBytes += RESULT_BYTES;
    if (!this.isOverLimit) this.#hold(result, RESULT_BYTES + renderJson(result, false).length);
  }

  #hold(result: TxnResult, bytes: number): void {
    this.held.push(result);
    this.#bytes += bytes;
  }
}
