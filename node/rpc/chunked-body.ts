/** JSON response bodies: a buffer if short, and otherwise chunks rendered on demand. */

import { setImmediate } from 'node:timers/promises';
import { encodedSize } from '../../shared/collections/value-size.ts';
import { renderJson } from '../../shared/formats/json.ts';
import { ledger } from '../../shared/load/ledger.ts';
import { renderInParts } from '../lib/json-parts.ts';

export type JsonBody = Uint8Array | ChunkedBody;

/** Returns the next chunk, or undefined at the end. */
type MakeChunk = () => Promise<Uint8Array | undefined>;

/**
 * A lazy linked list of chunks, shared by all readers of a body. A chunk is reachable only from earlier ones,
 * so an uncached body retains only the chunks between its slowest and fastest reader. If the body can be
 * rendered again, those are at most two segments: a reader who is further behind continues with a rendering of its own.
 */
export class ChunkedBody {
  readonly bytes: Uint8Array;
  /** Cancels the rest of the body. Set only if it has a single reader. */
  readonly leave: (() => void) | undefined;
  /**
   * An estimate of the memory that the readers keep alive together, and the body's key in the ledger. Unlike a chunk, it can be
   * held without retaining the body.
   */
  retained: { bytes: number };
  /** What a slow reader is expected to retain once the body is shared. */
  expectedBytes = 0;
  /** Starts another rendering of the same bytes. */
  renderAgain: (() => MakeChunk) | undefined;
  readonly #make: MakeChunk;
  /** The number of bytes before this chunk. */
  #offset = 0;
  /** The first chunk of this one's segment. Undefined in the first segment. */
  #segmentStart: ChunkedBody | undefined;
  #isLeftBehind = false;
  #readers: number;
  #rest: Promise<ChunkedBody | undefined> | undefined;

  /** @param readers the number of readers, each of which calls `next` once */
  constructor(bytes: Uint8Array, make: MakeChunk, readers = Number.POSITIVE_INFINITY, leave?: () => void) {
    this.bytes = bytes;
    this.#make = make;
    this.#readers = readers;
    this.leave = leave;
    this.retained = { bytes: bytes.length + (leave === undefined ? CHUNK_LENGTH : RELAYED_BYTES) };
  }

  /** Adds readers, which must precede the first `next`. A negative number removes some that have not called it. */
  addReaders(readers: number): ChunkedBody {
    this.#readers += readers;
    this.retained.bytes = Math.max(this.retained.bytes, this.expectedBytes);
    return this;
  }

  /** Resolves to the next chunk, or undefined at the end. Rejects if the source fails. */
  next(): Promise<ChunkedBody | undefined> {
    const readers = this.#readers--;
    if (readers <= 0) throw new Error('chunked body: too many readers');
    if (this.#isLeftBehind && this.renderAgain !== undefined)
      return bodyFrom(bytesFrom(this.#offset + this.bytes.length, this.renderAgain()), true);
    this.#rest ??= this.#make().then((bytes) => bytes && this.#successor(bytes, readers));
    const rest = this.#rest;
    // Unlink the chunk: once V8 promotes it to the old generation, it would retain its successors until a
    // full GC.
    if (readers === 1) this.#rest = undefined;
    return rest;
  }

  #successor(bytes: Uint8Array, readers: number): ChunkedBody {
    const next = new ChunkedBody(bytes, this.#make, readers, this.leave);
    if (this.renderAgain === undefined) return next;
    next.renderAgain = this.renderAgain;
    next.#offset = this.#offset + this.bytes.length;
    next.retained = this.retained;
    // The expected length may be far too low, and readers of a compressed stream are never left behind.
    if (readers > 1) {
      this.retained.bytes = Math.max(this.retained.bytes, next.#offset + bytes.length);
      ledger.growShared(this.retained, this.retained.bytes);
    }
    const start = this.#segmentStart;
    const isSameSegment = next.#offset - (start === undefined ? 0 : start.#offset) <= SEGMENT_BYTES;
    next.#segmentStart = isSameSegment ? start : next;
    if (!isSameSegment && start !== undefined) [start.#rest, start.#isLeftBehind] = [undefined, true];
    return next;
  }
}

async function* bytesFrom(offset: number, make: MakeChunk): AsyncGenerator<Uint8Array> {
  for (let chunk = await make(); chunk !== undefined; chunk = await make()) {
    if (offset < chunk.length) yield chunk.subarray(Math.max(0, offset));
    offset -= chunk.length;
  }
}

/** Iterates over a body's chunks. Throws if the source fails. */
export async function* chunksOf(text: JsonBody | undefined): AsyncGenerator<Uint8Array> {
  // Reassign the parameter, so that consumed chunks can be collected.
  try {
    while (text !== undefined) {
      yield text instanceof ChunkedBody ? text.bytes : text;
      text = text instanceof ChunkedBody ? await text.next() : undefined;
    }
  } finally {
    if (text instanceof ChunkedBody) text.leave?.();
  }
}

/** Cancels a body that will not be read. A streamed one would hold its window at every hop until it times out. */
export function discardBody(body: JsonBody | string): void {
  if (body instanceof ChunkedBody) body.leave?.();
}

/**
 * Wraps a stream as a body.
 *
 * @param hasSingleReader whether it has a single reader, which may cancel it
 */
export async function bodyFrom(
  source: AsyncIterable<Uint8Array>,
  hasSingleReader: boolean,
): Promise<ChunkedBody> {
  const chunks = source[Symbol.asyncIterator]();
  const next = async (): Promise<Uint8Array | undefined> => (await chunks.next()).value;
  const first = (await next()) ?? NO_BYTES;
  // Cancelling a source that has failed rejects, and no reader is left to tell.
  const leave = (): void => void chunks.return?.().catch(() => undefined);
  return hasSingleReader ? new ChunkedBody(first, next, 1, leave) : new ChunkedBody(first, next);
}

/** Renders a value at once, or if it is large, as the body is read. */
export function jsonBodyOf(value: unknown, pretty: boolean): JsonBody {
  return lazyJson(value, pretty) ?? Buffer.from(renderJson(value, pretty));
}

/** @returns undefined if the value is small enough to render at once */
export function lazyJson(value: unknown, pretty: boolean): ChunkedBody | undefined {
  if (encodedSize(value, MAX_WHOLE_SIZE) <= MAX_WHOLE_SIZE) return undefined;
  const parts = renderInParts(value, pretty);
  const nextChunk = (): Uint8Array | undefined => {
    let text = '';
    while (text.length < CHUNK_LENGTH) {
      const part = parts.next().value;
      if (part === undefined) break;
      text += part.text;
    }
    return text === '' ? undefined : Buffer.from(text);
  };
  // Each chunk takes a turn of its own, because the socket may accept many without backpressure.
  return new ChunkedBody(nextChunk() ?? NO_BYTES, () => setImmediate().then(nextChunk));
}

/** Rendering this much takes a few milliseconds, and at worst a tenth of a second. */
const MAX_WHOLE_SIZE = 1 << 20;

/** Larger bodies cost more in memory and GC time to keep than to render again. */
export const SEGMENT_BYTES = 32 << 20;

/** The approximate chunk size. */
export const CHUNK_LENGTH = 128 << 10;

/** What is received of a server's long body ahead of its reader: 512 KiB, in views of larger buffers. */
export const RELAYED_BYTES = 1 << 20;

const NO_BYTES = new Uint8Array(0);
