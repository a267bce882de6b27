/** Length-prefixed frames in a stream of fixed-size chunks. */

/** Small enough that filling a chunk does not noticeably block the event loop. */
const CHUNK_BYTES = 64 << 10;

const LENGTH_BYTES = 4;

/** A greater length indicates corruption. */
const MAX_FRAME_BYTES = 1 << 30;

/**
 * Each frame is copied before yielding, so sources may share a buffer. All chunks share one buffer, so copy a
 * chunk to retain it. V8 tracks external memory, and a buffer per chunk would trigger repeated full GCs on a
 * large state.
 */
export function* writeFrames(frames: Iterable<Uint8Array>): Generator<Uint8Array> {
  const chunk = Buffer.allocUnsafeSlow(CHUNK_BYTES);
  let filled = 0;
  const header = Buffer.allocUnsafe(LENGTH_BYTES);
  let scratch = Buffer.alloc(0);
  for (const frame of frames) {
    header.writeUInt32BE(frame.length);
    const fits = filled + LENGTH_BYTES + frame.length <= CHUNK_BYTES;
    if (!fits) {
      if (scratch.length < frame.length) scratch = Buffer.allocUnsafeSlow(frame.length);
      scratch.set(frame);
    }
    for (const bytes of [header, fits ? frame : scratch.subarray(0, frame.length)]) {
      for (let at = 0; at < bytes.length;) {
        const count = Math.min(CHUNK_BYTES - filled, bytes.length - at);
        chunk.set(bytes.subarray(at, at + count), filled);
        filled += count;
        at += count;
        if (filled < CHUNK_BYTES) continue;
        yield chunk;
        filled = 0;
      }
    }
  }
  if (filled > 0) yield chunk.subarray(0, filled);
}

/**
 * Yields batches of complete frames, regardless of chunk boundaries. Frames share memory with the chunks.
 *
 * @throws Error if the stream ends within a frame or a length is invalid
 */
export async function* readFrames(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array[]> {
  const reader = new FrameReader();
  for await (const chunk of chunks) {
    const complete = reader.push(chunk);
    if (complete.length > 0) yield complete;
  }
  reader.end();
}

/**
 * The push-based form of `readFrames`. Invariant: `#length` is the length of the incomplete frame, if any.
 */
export class FrameReader {
  readonly #pending = new PendingBytes();
  #length: number | undefined;

  /**
   * @returns the frames that the chunk completes
   * @throws Error if a length is invalid
   */
  push(chunk: Uint8Array): Uint8Array[] {
    const complete: Uint8Array[] = [];
    this.take(chunk, (bytes, start, end) => complete.push(bytes.subarray(start, end)));
    return complete;
  }

  /**
   * Like `push`, but passes each frame's offsets instead of allocating a view.
   *
   * @throws Error if a length is invalid, or any error from `visit`
   */
  take(chunk: Uint8Array, visit: (bytes: Buffer, start: number, end: number) => void): void {
    const pending = this.#pending;
    pending.add(chunk);
    for (;;) {
      if (this.#length === undefined) {
        if (pending.size < LENGTH_BYTES) return;
        const at = pending.take(LENGTH_BYTES);
        this.#length = pending.bytes.readUInt32BE(at);
        if (this.#length > MAX_FRAME_BYTES) throw new Error(`frame of ${this.#length} bytes is too long`);
      }
      if (pending.size < this.#length) return;
      const start = pending.take(this.#length);
      const end = start + this.#length;
      this.#length = undefined;
      visit(pending.bytes, start, end);
    }
  }

  /** @throws Error when the stream ends within a frame */
  end(): void {
    if (this.#length !== undefined || this.#pending.size > 0) throw new Error('stream ends within a frame');
  }
}

/** Follows the frame lengths of a stream without buffering it. */
export class FrameLengths {
  /** The greatest length that a frame has announced so far. */
  longest = 0;
  #skipBytes = 0;
  #length = 0;
  #lengthBytes = 0;

  push(chunk: Uint8Array): void {
    let at = this.#skipBytes;
    while (at < chunk.length) {
      this.#length = this.#length * 256 + (chunk[at++] ?? 0);
      if (++this.#lengthBytes < LENGTH_BYTES) continue;
      this.longest = Math.max(this.longest, this.#length);
      at += this.#length;
      this.#length = 0;
      this.#lengthBytes = 0;
    }
    this.#skipBytes = at - chunk.length;
  }
}

/** Buffered input. Invariant: the unread bytes are `bytes` from `#at` on, then `#more`, `size` in total. */
class PendingBytes {
  bytes: Buffer = Buffer.alloc(0);
  size = 0;
  #at = 0;
  #more: Buffer[] = [];

  add(chunk: Uint8Array): void {
    if (chunk.length === 0) return;
    const added = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength);
    if (this.size > 0) this.#more.push(added);
    else {
      this.bytes = added;
      this.#at = 0;
    }
    this.size += chunk.length;
  }

  /**
   * Consumes `count` ≤ `size` bytes, copying only if they span chunks.
   *
   * @returns their offset in `bytes`
   */
  take(count: number): number {
    if (this.bytes.length - this.#at < count) {
      this.bytes = Buffer.concat([this.bytes.subarray(this.#at), ...this.#more]);
      this.#more = [];
      this.#at = 0;
    }
    const start = this.#at;
    this.#at += count;
    this.size -= count;
    return start;
  }
}
