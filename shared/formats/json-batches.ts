/** Cuts a JSON array into shorter ones, because V8 cannot hold a string of more than 512 MiB. */

import { concatChunks } from '../http/body.ts';

const BATCH_BYTES = 4 * 1024 * 1024;
/** A text of this size is better parsed in batches. */
export const LONG_JSON_BYTES = 64 * 1024 * 1024;

const [QUOTE, BACKSLASH, COMMA] = [0x22, 0x5c, 0x2c];
const [OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT] = [0x5b, 0x5d, 0x7b, 0x7d];

/**
 * Takes UTF-8 in chunks of any size. It does not validate: a malformed array yields a malformed batch, and any other
 * value a single batch.
 */
export class JsonBatches {
  readonly #batchBytes: number;
  readonly #batches: Uint8Array[] = [];
  #pieces: Uint8Array[] = [];
  #size = 0;
  #depth = 0;
  #isArray = false;
  #isInString = false;
  #isEscaped = false;

  constructor(batchBytes = BATCH_BYTES) {
    this.#batchBytes = batchBytes;
  }

  write(chunk: Uint8Array): this {
    let start = 0;
    for (let at = 0; at < chunk.length; at++) {
      if (!this.#separatesItems(chunk[at]) || this.#size + at - start < this.#batchBytes) continue;
      this.#add(chunk.subarray(start, at));
      this.#add(Uint8Array.of(CLOSE_ARRAY));
      this.#endBatch();
      this.#add(Uint8Array.of(OPEN_ARRAY));
      start = at + 1;
    }
    this.#add(chunk.subarray(start));
    return this;
  }

  /** @returns JSON texts that together have the array's items, in order; none for empty input */
  end(): Uint8Array[] {
    if (this.#size > 0) this.#endBatch();
    return this.#batches;
  }

  #separatesItems(byte: number | undefined): boolean {
    if (this.#isEscaped) this.#isEscaped = false;
    else if (byte === QUOTE) this.#isInString = !this.#isInString;
    else if (this.#isInString) this.#isEscaped = byte === BACKSLASH;
    else if (byte === COMMA) return this.#isArray && this.#depth === 1;
    else if (byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) this.#depth--;
    else if ((byte === OPEN_ARRAY || byte === OPEN_OBJECT) && this.#depth++ === 0)
      this.#isArray = byte === OPEN_ARRAY;
    return false;
  }

  #add(piece: Uint8Array): void {
    this.#pieces.push(piece);
    this.#size += piece.length;
  }

  #endBatch(): void {
    this.#batches.push(concatChunks(this.#pieces, this.#size));
    this.#pieces = [];
    this.#size = 0;
  }
}
