/**
 * The framing of the internal protocol. It carries RPCs, snapshots and Raft messages on the RPC port, and a
 * gateway's HTTP requests after an upgrade on an agent's HTTP port (see http.ts). Numbers are big-endian, and
 * sizes in parentheses are bytes. Each frame is:
 *
 * payload length (4) · kind (1) · stream (4) · payload
 *
 * | kind | sender | payload |
 * |---|---|---|
 * | hello | both | `Hello` as JSON; each side's first frame, the client's first |
 * | head | both | flags (1) · status (2), 0 in a request · head length (4) · head in Latin-1 · body |
 * | data | both | flags (1) · the next body chunk |
 * | window | both | flow-control window increment in bytes (4) |
 * | reset | both | reason (4); closes the stream |
 * | message | client | opaque bytes; has no stream and no response |
 * | ping | client | empty; the server replies with a pong |
 * | pong | server | empty |
 * | leave | server | empty; the server accepts no more requests |
 *
 * The client is the side that opened the connection. Each request opens a stream with an unused ID. The end
 * of the response closes the stream, even if the request body is unfinished. The body in a `head` frame is
 * limited to `MAX_BODY_BYTES` and is exempt from flow control. `data` frames are limited by a window per
 * stream and direction, initially `WINDOW_BYTES`.
 */

export const KIND = {
  hello: 1,
  head: 2,
  data: 3,
  window: 4,
  reset: 5,
  message: 6,
  ping: 7,
  pong: 8,
  leave: 9,
} as const;

export const RESET = {
  /** The client cancelled the request. */
  cancelled: 1,
  /** The request was not processed, because the server is overloaded or shutting down. */
  refused: 2,
  /** The server could not complete the response. */
  broken: 3,
} as const;

export const FRAME_HEADER_BYTES = 9;
/** Matches the agent's maximum HTTP header size. */
export const MAX_HEAD_BYTES = 1024 * 1024;
/**
 * The largest body sent in its `head` frame. Larger ones are split into `data` frames and interleaved with
 * other streams.
 */
export const MAX_BODY_BYTES = 256 * 1024;
/** Fits a Raft append with a maximum-size entry on top of the usual batch limit. */
export const MAX_MESSAGE_BYTES = 64 * 1024 * 1024;
const MAX_HELLO_BYTES = 4096;
/** The initial flow-control window. */
export const WINDOW_BYTES = 256 * 1024;

/** Flags (1), status (2) and length (4) before a head. */
const HEAD_FIELDS_BYTES = 7;
/** Marks the sender's last frame on a stream. */
const FLAG_END = 1;

/**
 * - `not-sent`: the request was not written or the peer rejected it, so it was certainly not processed.
 * - `broken`: the request was sent and its outcome is unknown.
 * - `timeout`: the request was sent and the response did not start in time.
 */
export type WireErrorKind = 'not-sent' | 'broken' | 'timeout';

export class WireError extends Error {
  override readonly name = 'WireError';
  readonly kind: WireErrorKind;

  constructor(kind: WireErrorKind, message: string, cause?: unknown) {
    super(message, { cause });
    this.kind = kind;
  }
}

/** A protocol violation, such as a malformed or unexpected frame. It closes the connection. */
export function violation(what: string): WireError {
  return new WireError('broken', `the peer sent ${what}`);
}

/** Receives a frame whose payload is `bytes` from `at` to `end`. */
export type ReceiveFrame = (kind: number, stream: number, bytes: Buffer, at: number, end: number) => void;

/**
 * Buffered chunks are concatenated at this count, so that a peer sending single bytes cannot grow the list.
 */
const MAX_CHUNKS = 1000;

/**
 * Splits a byte stream into frames. Memory use depends on the bytes received, not on declared lengths.
 *
 * Invariant: `#held` contains `#heldBytes` bytes of at most one incomplete frame. Parsing resumes at
 * `#wanted` bytes.
 */
export class FrameReader {
  readonly #receive: ReceiveFrame;
  #held: Buffer[] = [];
  #heldBytes = 0;
  #wanted = FRAME_HEADER_BYTES;
  /** Only small frames are accepted until the handshake completes. */
  isHandshakeComplete = false;
  /** Whether the peer may send messages, which can be far larger than other frames. */
  takesMessages = true;

  constructor(receive: ReceiveFrame) {
    this.#receive = receive;
  }

  /** The size of the incomplete frame. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** @throws WireError, after which the connection must be closed */
  push(chunk: Buffer): void {
    // Only the bytes that complete the held frame are copied. The frames after it are read in place.
    let rest = chunk;
    while (this.#heldBytes > 0 && this.#heldBytes + rest.length > this.#wanted) {
      const missingBytes = this.#wanted - this.#heldBytes;
      this.#add(rest.subarray(0, missingBytes));
      rest = rest.subarray(missingBytes);
    }
    this.#add(rest);
  }

  #add(chunk: Buffer): void {
    this.#held.push(chunk);
    this.#heldBytes += chunk.length;
    if (this.#heldBytes < this.#wanted && this.#held.length < MAX_CHUNKS) return;
    const bytes = this.#held.length === 1 ? chunk : Buffer.concat(this.#held, this.#heldBytes);
    let at = 0;
    this.#wanted = FRAME_HEADER_BYTES;
    while (bytes.length - at >= FRAME_HEADER_BYTES) {
      this.#wanted = FRAME_HEADER_BYTES + this.#payloadBytes(bytes, at);
      const end = at + this.#wanted;
      if (end > bytes.length) break;
      this.#receive(bytes[at + 4] ?? 0, bytes.readUInt32BE(at + 5), bytes, at + FRAME_HEADER_BYTES, end);
      this.#wanted = FRAME_HEADER_BYTES;
      at = end;
    }
    this.#heldBytes = bytes.length - at;
    // A view would retain the large frame before it.
    this.#held =
      this.#heldBytes === 0
        ? []
        : [at > MAX_BODY_BYTES ? Buffer.from(bytes.subarray(at)) : bytes.subarray(at)];
  }

  #payloadBytes(bytes: Buffer, at: number): number {
    const length = bytes.readUInt32BE(at);
    const maxLength = !this.isHandshakeComplete
      ? MAX_HELLO_BYTES
      : bytes[at + 4] === KIND.message && this.takesMessages
        ? MAX_MESSAGE_BYTES
        : MAX_HEAD_BYTES + MAX_BODY_BYTES + HEAD_FIELDS_BYTES;
    if (length > maxLength) throw violation(`a frame of ${length} bytes`);
    return length;
  }
}

/** The content of a `head` or `data` frame. */
export interface Part {
  /** Whether this is the sender's last frame on the stream. */
  readonly isEnd: boolean;
  /** A view of the receive buffer. */
  readonly body: Buffer;
}

export interface HeadPart extends Part {
  /** 0 in a request. */
  readonly status: number;
  readonly head: string;
}

/** @throws WireError */
export function readHead(bytes: Buffer, at: number, end: number): HeadPart {
  const start = at + HEAD_FIELDS_BYTES;
  if (start > end) throw violation('a frame without its head');
  const body = start + bytes.readUInt32BE(at + 3);
  if (body > end || body - start > MAX_HEAD_BYTES) throw violation('a head longer than its frame');
  if (end - body > MAX_BODY_BYTES) throw violation('a body above the frame size limit');
  return {
    isEnd: isEnd(bytes, at),
    status: bytes.readUInt16BE(at + 1),
    head: bytes.toString('latin1', start, body),
    body: bytes.subarray(body, end),
  };
}

/** @throws WireError */
export function readData(bytes: Buffer, at: number, end: number): Part {
  if (at === end) throw violation('data of a wrong length');
  return { isEnd: isEnd(bytes, at), body: bytes.subarray(at + 1, end) };
}

/** @throws WireError */
export function readNumber(bytes: Buffer, at: number, end: number): number {
  if (end - at !== 4) throw violation('a number of a wrong length');
  return bytes.readUInt32BE(at);
}

/** Rejects unknown flags, because they could change the frame's meaning. */
function isEnd(bytes: Buffer, at: number): boolean {
  const flags = bytes[at] ?? 0;
  if (flags > FLAG_END) throw violation(`flags ${flags}`);
  return flags === FLAG_END;
}

/**
 * Buffers of this size or more are written without copying. For smaller ones, a copy is cheaper than a
 * separate iovec.
 */
const ZERO_COPY_MIN_BYTES = 4096;

/**
 * All writers append to one slab, so that an idle connection holds no buffer and consecutive frames need
 * no concatenation. Bytes below `slabBytes` never change.
 */
const SLAB_BYTES = 64 * 1024;
let slab: Buffer | undefined;
let slabBytes = 0;

/**
 * Collects the frames of one turn of the event loop for one write. Bodies must not change until then.
 *
 * Invariant: the queued bytes are `#pieces`, then `#run`, then `#buffer` from `#start` to `#end`.
 */
export class FrameWriter {
  #pieces: Uint8Array[] = [];
  /** Consecutive small buffers that will be concatenated. */
  #run: Uint8Array[] = [];
  #buffer: Buffer | undefined;
  #start = 0;
  #end = 0;
  /** The number of bytes added since the last `take`. */
  bytes = 0;

  /** Removes and returns all queued buffers in order. */
  take(): readonly Uint8Array[] {
    this.#endRun();
    const pieces = this.#pieces;
    this.#pieces = [];
    this.bytes = 0;
    return pieces;
  }

  /** Adds a connection-level frame whose payload is the concatenation of `parts`. */
  frame(kind: number, ...parts: readonly Uint8Array[]): void {
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    this.#open(kind, 0, length, 0);
    for (const part of parts) this.#add(part);
  }

  number(kind: number, stream: number, value: number): void {
    this.#open(kind, stream, 4, 4).writeUInt32BE(value, this.#end - 4);
  }

  /**
   * @param status 0 in a request
   * @param head   only characters of Latin-1, at most `MAX_HEAD_BYTES`
   * @param body   text goes out as UTF-8
   * @param length of the body in bytes, at most `MAX_BODY_BYTES`
   */
  head(
    stream: number,
    isEnd: boolean,
    status: number,
    head: string,
    body: Uint8Array | string,
    length: number,
  ): void {
    const isText = typeof body === 'string';
    const headBytes = HEAD_FIELDS_BYTES + head.length;
    const room = isText ? headBytes + length : headBytes;
    const buffer = this.#open(KIND.head, stream, headBytes + length, room);
    let at = this.#end - room;
    buffer[at++] = isEnd ? FLAG_END : 0;
    at = buffer.writeUInt16BE(status, at);
    at = buffer.writeUInt32BE(head.length, at);
    at += buffer.write(head, at, 'latin1');
    if (isText) buffer.write(body, at, length, 'utf8');
    else this.#add(body);
  }

  data(stream: number, isEnd: boolean, body: Uint8Array): void {
    this.#open(KIND.data, stream, 1 + body.length, 1)[this.#end - 1] = isEnd ? FLAG_END : 0;
    this.#add(body);
  }

  /** Starts a frame and reserves `room` bytes after its header, which end at `#end`. */
  #open(kind: number, stream: number, length: number, room: number): Buffer {
    const buffer = this.#reserve(FRAME_HEADER_BYTES + room);
    const at = this.#end - room - FRAME_HEADER_BYTES;
    buffer.writeUInt32BE(length, at);
    buffer[at + 4] = kind;
    buffer.writeUInt32BE(stream, at + 5);
    this.bytes += FRAME_HEADER_BYTES + length;
    return buffer;
  }

  #add(bytes: Uint8Array): void {
    const { length } = bytes;
    if (length >= ZERO_COPY_MIN_BYTES) {
      this.#endRun();
      this.#pieces.push(bytes);
    } else if (length > 0) this.#reserve(length).set(bytes, this.#end - length);
  }

  /** Queues `length` bytes of the slab, which end at `#end`. */
  #reserve(length: number): Buffer {
    if (slab === undefined || slabBytes + length > slab.length) {
      slab = Buffer.allocUnsafeSlow(Math.max(SLAB_BYTES, length));
      slabBytes = 0;
    }
    if (this.#buffer !== slab || this.#end !== slabBytes) {
      this.#endRange();
      this.#buffer = slab;
      this.#start = slabBytes;
    }
    slabBytes += length;
    this.#end = slabBytes;
    return slab;
  }

  #endRange(): void {
    if (this.#buffer !== undefined) this.#run.push(this.#buffer.subarray(this.#start, this.#end));
    this.#buffer = undefined;
  }

  #endRun(): void {
    this.#endRange();
    const [only] = this.#run;
    if (only === undefined) return;
    this.#pieces.push(this.#run.length === 1 ? only : Buffer.concat(this.#run));
    this.#run = [];
  }
}
