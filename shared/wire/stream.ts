/** One request and its response on a multiplexed connection, on either side. */

import type { Body } from '../body.ts';
import {
  type FrameWriter,
  type HeadPart,
  KIND,
  MAX_BODY_BYTES,
  type Part,
  RESET,
  violation,
  WINDOW_BYTES,
  WireError,
} from './frames.ts';

export interface StreamListener {
  /** Called with the response. Status 100 (Continue) is followed by the final response. */
  answered?(status: number, head: string, body: Body): void;
  /** Called once when the stream closes. `error` is set if the response was incomplete. */
  closed(error: WireError | undefined): void;
}

/** The connection's interface to its streams. */
export interface Carrier {
  /** The receive window per stream. */
  readonly windowBytes: number;
  /** Frames to be sent at the end of this turn of the event loop. */
  frames(): FrameWriter;
  /** Schedules a stream that has data to send. */
  enqueue(stream: Stream): void;
  /**
   * Reserves buffer space, or releases it if `bytes` is negative.
   *
   * @returns false, without reserving, if the limit would be exceeded
   */
  hold(bytes: number): boolean;
  forget(stream: Stream): void;
}

/** Large bodies are split into chunks of this size, so that streams can interleave. */
const PIECE_BYTES = 64 * 1024;
/** A window update beyond this size is a protocol violation. */
const MAX_WINDOW_BYTES = 2 ** 31 - 1;
const NO_BYTES = new Uint8Array(0);

/** Invariant: `#queue` has `#queuedBytes` that were not sent yet; an ended queue is followed by the end of the stream. */
export class Stream {
  readonly id: number;
  isOver = false;
  /** The number of streamed body bytes sent or received. */
  movedBytes = 0;
  /** Called when the send queue drains or the stream closes. */
  onDrain: (() => void) | undefined;
  listener: StreamListener;
  readonly #carrier: Carrier;
  readonly #isAnswering: boolean;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  #isQueueEnded = false;
  #heldBytes = 0;
  /** The remaining send window. */
  #windowBytes = WINDOW_BYTES;
  /** The remaining receive window. */
  #creditBytes = WINDOW_BYTES;
  #source: ReadableStreamDefaultController<Uint8Array> | undefined;
  #isAnswered = false;

  constructor(id: number, carrier: Carrier, isAnswering: boolean, listener: StreamListener) {
    this.id = id;
    this.#carrier = carrier;
    this.#isAnswering = isAnswering;
    this.listener = listener;
  }

  /**
   * Sends the request or the response.
   *
   * @param status 0 for a request
   * @param isEnd whether the body is complete
   * @param length the body size in bytes; a string is sent as UTF-8
   */
  send(status: number, head: string, body: Uint8Array | string, isEnd = true, length = body.length): void {
    if (this.isOver) return;
    const isShort = length <= MAX_BODY_BYTES;
    this.#carrier
      .frames()
      .head(this.id, isEnd && isShort, status, head, isShort ? body : NO_BYTES, isShort ? length : 0);
    if (!isShort) this.write(typeof body === 'string' ? Buffer.from(body) : body);
    if (!isEnd) return;
    if (!isShort) this.end();
    else if (this.#isAnswering) this.#finish();
  }

  /**
   * Appends to the body.
   *
   * @returns false if the writer should wait for `onDrain`
   */
  write(bytes: Uint8Array): boolean {
    if (this.isOver || bytes.length === 0) return !this.isOver;
    if (!this.#carrier.hold(bytes.length)) {
      this.cancel();
      return false;
    }
    this.#heldBytes += bytes.length;
    this.#queuedBytes += bytes.length;
    this.#queue.push(bytes);
    this.#carrier.enqueue(this);
    return this.#queuedBytes < WINDOW_BYTES;
  }

  end(): void {
    if (this.isOver) return;
    this.#isQueueEnded = true;
    this.#carrier.enqueue(this);
  }

  /**
   * Writes all chunks with backpressure, stopping early if the stream closes. Rejects only if the source
   * fails.
   */
  async writeAll(chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
    for await (const chunk of chunks) {
      if (!this.write(chunk) && !this.isOver)
        await new Promise<void>((resolve) => {
          this.onDrain = resolve;
        });
      if (this.isOver) return;
    }
    this.end();
  }

  /** Aborts the stream and notifies the peer. */
  cancel(): void {
    if (this.isOver) return;
    this.#carrier.frames().number(KIND.reset, this.id, this.#isAnswering ? RESET.broken : RESET.cancelled);
    this.fail(new WireError('broken', 'canceled'));
  }

  /**
   * Called by the connection to write the next chunk.
   *
   * @returns whether the stream should be scheduled again
   */
  sendPiece(frames: FrameWriter): boolean {
    const [first] = this.#queue;
    const size = Math.min(first?.length ?? 0, this.#windowBytes, PIECE_BYTES);
    if (this.isOver || (first !== undefined && size === 0)) return false;
    const isEnd = this.#isQueueEnded && size === this.#queuedBytes;
    if (first === undefined || size === first.length) this.#queue.shift();
    else this.#queue[0] = first.subarray(size);
    if (size > 0 || isEnd) frames.data(this.id, isEnd, first?.subarray(0, size) ?? NO_BYTES);
    this.#windowBytes -= size;
    this.#queuedBytes -= size;
    this.#heldBytes -= size;
    this.movedBytes += size;
    this.#carrier.hold(-size);
    if (isEnd && this.#isAnswering) this.#finish();
    else if (this.#queuedBytes === 0 && !isEnd) this.onDrain?.();
    return this.#queuedBytes > 0;
  }

  /**
   * Called by the connection to apply a window update.
   *
   * @throws WireError
   */
  widen(bytes: number): void {
    this.#windowBytes += bytes;
    if (this.#windowBytes > MAX_WINDOW_BYTES) throw violation('a window update above the limit');
    if (this.#queuedBytes > 0) this.#carrier.enqueue(this);
  }

  /**
   * Called by the connection to start an incoming body. `heldBytes` stay reserved until the stream closes.
   */
  receiveHead({ body, isEnd }: Part, heldBytes = 0): Body {
    this.#heldBytes += heldBytes;
    if (isEnd) return body;
    const { windowBytes } = this.#carrier;
    return new ReadableStream<Uint8Array>(
      {
        start: (source) => {
          this.#source = source;
          if (body.length > 0) source.enqueue(body);
        },
        pull: () => this.#ask(),
        cancel: () => {
          this.#source = undefined;
          if (!this.#isAnswering) this.cancel();
        },
      },
      { highWaterMark: windowBytes, size: (bytes) => bytes.length },
    );
  }

  /**
   * Called by the client-side connection with a response head.
   *
   * @throws WireError
   */
  receiveAnswer(part: HeadPart): void {
    const { head, status } = part;
    const isWelcome = status === 100 && !part.isEnd;
    if (this.#isAnswered || (!isWelcome && (status < 200 || status > 599)))
      throw violation(`a response with status ${status}`);
    this.#isAnswered = !isWelcome;
    const body = this.#isAnswered ? this.receiveHead(part) : part.body;
    this.listener.answered?.(status, head, body);
    if (part.isEnd) this.#finish();
  }

  /**
   * Called by the connection with a `data` frame.
   *
   * @throws WireError
   */
  receive({ body, isEnd }: Part): void {
    if (!this.#isAnswering && !this.#isAnswered) throw violation('data before the response head');
    this.#creditBytes -= body.length;
    if (this.#creditBytes < 0) throw violation('more data than the window allows');
    this.movedBytes += body.length;
    const source = this.#source;
    if (body.length > 0) source?.enqueue(body);
    if (!isEnd) return;
    this.#source = undefined;
    source?.close();
    if (!this.#isAnswering) this.#finish();
  }

  /** Closes the stream with an error. */
  fail(error: WireError): void {
    if (this.isOver) return;
    this.#leave(error);
    this.listener.closed(error);
  }

  /** Sends a window update once the reader has room for at least half a window. */
  #ask(): void {
    const moreBytes = (this.#source?.desiredSize ?? 0) - this.#creditBytes;
    if (moreBytes < this.#carrier.windowBytes / 2) return;
    this.#creditBytes += moreBytes;
    this.#carrier.frames().number(KIND.window, this.id, moreBytes);
  }

  #finish(): void {
    this.#leave();
    this.listener.closed(undefined);
  }

  #leave(error?: WireError): void {
    this.isOver = true;
    this.#carrier.hold(-this.#heldBytes);
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#carrier.forget(this);
    const source = this.#source;
    this.#source = undefined;
    source?.error(error ?? new WireError('broken', 'the stream is closed'));
    this.onDrain?.();
  }
}
