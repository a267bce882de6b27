/** Cuts a JSON array into shorter ones, which can be parsed one at a time. V8 cannot hold a string of more than 512 MiB. */

import { concatChunks } from '../http/body.ts';

const BATCH_BYTES = 4 * 1024 * 1024;
/** A text of this size is better parsed in batches. */
export const LONG_JSON_BYTES = 64 * 1024 * 1024;
/** Parsing this much takes about a millisecond. */
const SHORT_BATCH_BYTES = 128 * 1024;

const [QUOTE, BACKSLASH, COMMA] = [0x22, 0x5c, 0x2c];
const [OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT] = [0x5b, 0x5d, 0x7b, 0x7d];

/**
 * Takes UTF-8 in chunks of any size. It does not validate: a malformed array yields a malformed batch, and any other
 * value a single batch.
 */
export class JsonBatches {
  readonly #batchBytes: number;
  readonly #member: string | undefined;
  readonly #batches: Uint8Array[] = [];
  #pieces: Uint8Array[] = [];
  #size = 0;
  #depth = 0;
  /** The depth of the array's items while it is open, and otherwise -1. */
  #itemDepth = -1;
  /** The start of the outermost object's last string. */
  #name = '';
  #isInString = false;
  #isEscaped = false;

  /** @param member also cuts an object's array of this name. The other members stay in the first and the last batch */
  constructor(batchBytes = BATCH_BYTES, member?: string) {
    this.#batchBytes = batchBytes;
    this.#member = member;
  }

  write(chunk: Uint8Array): this {
    let start = 0;
    for (let at = 0; at < chunk.length; at++) {
      const byte = chunk[at];
      if (this.#isInString) at = this.#skipString(chunk, at);
      else if (byte === QUOTE) {
        this.#isInString = true;
        if (this.#depth === 1) this.#name = '';
      } else if (byte === OPEN_ARRAY || byte === OPEN_OBJECT) this.#open(byte);
      else if (byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) {
        if (this.#depth-- === this.#itemDepth) this.#itemDepth = -1;
      } else if (
        byte === COMMA &&
        this.#depth === this.#itemDepth &&
        this.#size + at - start >= this.#batchBytes
      ) {
        this.#add(chunk.subarray(start, at));
        this.#cut();
        start = at + 1;
      }
    }
    this.#add(chunk.subarray(start));
    return this;
  }

  /** Removes and returns the batches that are complete. */
  take(): Uint8Array[] {
    return this.#batches.splice(0);
  }

  /** @returns JSON texts that together have the array's remaining items, in order; none for empty input */
  end(): Uint8Array[] {
    if (this.#size > 0) this.#endBatch();
    return this.take();
  }

  /** @returns the position of the closing quote, or the end of the chunk */
  #skipString(chunk: Uint8Array, from: number): number {
    let at = this.#isEscaped ? from + 1 : from;
    while (at < chunk.length && chunk[at] !== QUOTE) at += chunk[at] === BACKSLASH ? 2 : 1;
    this.#isEscaped = at > chunk.length;
    this.#isInString = at >= chunk.length;
    if (this.#depth === 1 && this.#member !== undefined && this.#name.length <= this.#member.length)
      this.#name += String.fromCharCode(
        ...chunk.subarray(from, Math.min(at, from + this.#member.length + 1)),
      );
    return at;
  }

  #open(byte: number): void {
    const isMember = this.#depth === 1 && this.#itemDepth === -1 && this.#name === this.#member;
    if (byte === OPEN_ARRAY && (this.#depth === 0 || isMember)) this.#itemDepth = this.#depth + 1;
    this.#depth++;
  }

  #cut(): void {
    const [close, open] = this.#itemDepth === 1 ? [']', '['] : [']}', `{"${this.#member}":[`];
    this.#add(new TextEncoder().encode(close));
    this.#endBatch();
    this.#add(new TextEncoder().encode(open));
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

export interface ListFormat<Item> {
  /** Returns what is kept of an item. An exception ends the read. */
  readonly keep: (item: never) => Item;
  /** Default: `JSON.parse`. */
  readonly parse?: (text: string) => unknown;
}

export interface ReceivedList<Item> {
  readonly items: Item[];
  /** The other members, if the list was an object's `Nodes`. */
  readonly envelope: Record<string, unknown> | undefined;
  readonly receivedBytes: number;
}

/**
 * Parses an array, or an object with the array `Nodes`, as it arrives. Neither the text nor the parsed items are ever in
 * memory as a whole.
 *
 * @throws SyntaxError if it is not JSON, or the source's error
 */
export async function readJsonList<Item>(
  chunks: AsyncIterable<Uint8Array>,
  { keep, parse = JSON.parse }: ListFormat<Item>,
): Promise<ReceivedList<Item>> {
  const batches = new JsonBatches(SHORT_BATCH_BYTES, 'Nodes');
  const items: Item[] = [];
  let envelope: Record<string, unknown> | undefined;
  let receivedBytes = 0;
  const add = (batch: Uint8Array): void => {
    let list = parse(decoder.decode(batch));
    if (typeof list === 'object' && list !== null && !Array.isArray(list)) {
      const { Nodes, ...others } = list as Record<string, unknown>;
      [list, envelope] = [Nodes, { ...envelope, ...others }];
    }
    // Agents are trusted to follow the API schema.
    if (Array.isArray(list)) for (const item of list) items.push(keep(item as never));
  };
  for await (const chunk of chunks) {
    receivedBytes += chunk.length;
    batches.write(chunk).take().forEach(add);
  }
  batches.end().forEach(add);
  return { items, envelope, receivedBytes };
}

const decoder = new TextDecoder();
