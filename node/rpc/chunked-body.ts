/** JSON response bodies: a buffer if short, and otherwise chunks rendered on demand. */

import { setImmediate } from 'node:timers/promises';
import { renderInParts } from '../lib/json-parts.ts';

export type JsonBody = Uint8Array | ChunkedBody;

/**
 * A lazy linked list of chunks, shared by all readers of a body. A chunk is reachable only from earlier ones,
 * so an uncached body retains only the chunks between its slowest and fastest reader.
 */
export class ChunkedBody {
  readonly bytes: Uint8Array;
  /** Cancels the rest of the body. Set only if it has a single reader. */
  readonly leave: (() => void) | undefined;
  /**
   * An estimate of the memory that the readers keep alive together. Only that of the first chunk is maintained. Unlike the
   * chunk, it can be held without retaining the body.
   */
  readonly retained: { bytes: number };
  /** What a slow reader is expected to retain once the body is shared. */
  expectedBytes = 0;
  readonly #make: () => Promise<Uint8Array | undefined>;
  #readers: number;
  #rest: Promise<ChunkedBody | undefined> | undefined;

  /**
   * @param make returns the next chunk, or undefined at the end
   * @param readers the number of readers, each of which calls `next` once
   */
  constructor(
    bytes: Uint8Array,
    make: () => Promise<Uint8Array | undefined>,
    readers = Number.POSITIVE_INFINITY,
    leave?: () => void,
  ) {
    this.bytes = bytes;
    this.#make = make;
    this.#readers = readers;
    this.leave = leave;
    this.retained = { bytes: bytes.length + (leave === undefined ? CHUNK_LENGTH : RELAYED_BYTES) };
  }

  /** Adds readers. Must be called before the first `next`. */
  addReaders(readers: number): ChunkedBody {
    this.#readers += readers;
    this.retained.bytes = Math.max(this.retained.bytes, this.expectedBytes);
    return this;
  }

  /** Resolves to the next chunk, or undefined at the end. Rejects if the source fails. */
  next(): Promise<ChunkedBody | undefined> {
    const readers = this.#readers--;
    if (readers <= 0) throw new Error('chunked body: too many readers');
    this.#rest ??= this.#make().then(
      (bytes) => bytes && new ChunkedBody(bytes, this.#make, readers, this.leave),
    );
    const rest = this.#rest;
    // Unlink the chunk: once V8 promotes it to the old generation, it would retain its successors until a
    // full GC.
    if (readers === 1) this.#rest = undefined;
    return rest;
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

/** Renders a large value lazily, as it is read. */
export function renderedBody(value: unknown, pretty: boolean): Promise<ChunkedBody> {
  return bodyFrom(renderedChunks(value, pretty), false);
}

async function* renderedChunks(value: unknown, pretty: boolean): AsyncGenerator<Uint8Array> {
  let text = '';
  for (const part of renderInParts(value, pretty)) {
    text += part.text;
    if (text.length < CHUNK_LENGTH && part.lengthLeft > 0) continue;
    yield Buffer.from(text);
    text = '';
    // Yield explicitly, because the socket may accept many chunks without backpressure.
    await setImmediate();
  }
}

/** The approximate chunk size. */
export const CHUNK_LENGTH = 128 << 10;

/** What is received of a server's long body ahead of its reader: 512 KiB, in views of larger buffers. */
export const RELAYED_BYTES = 1 << 20;

const NO_BYTES = new Uint8Array(0);
