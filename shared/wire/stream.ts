/** One request and its response on a multiplexed connection, on either side. */

import type { Body } from '../http/body.ts';
import type { Charge } from '../load/ledger.ts';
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
export interface StreamHost {
  /** Returns the receive window for a stream's body. */
  openWindow(stream: Stream): number;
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
const CHUNK_BYTES = 64 * 1024;
/** A window update beyond this size is a protocol violation. */
const MAX_WINDOW_BYTES = 2 ** 31 - 1;
const NO_BYTES = new Uint8Array(0);
/** Shared, because thousands of streams are cancelled at once, and a stack trace costs more than the rest. */
export const CANCELED = new WireError('broken', 'canceled');

/** Invariant: `#queue` has `#queuedBytes` that were not sent yet; an ended queue is followed by the end of the stream. */
export class Stream {
  readonly id: number;
  isClosed = false;
  /** The number of streamed body bytes sent or received. */
  movedBytes = 0;
  /** The memory of the request, at the server side. */
  charge: Charge | undefined;
  /** Called when the send queue drains or the stream closes. */
  onDrain: (() => void) | undefined;
  listener: StreamListener;
  readonly #host: StreamHost;
  readonly #isServer: boolean;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  #isQueueEnded = false;
  #heldBytes = 0;
  /** The remaining send window. */
  #windowBytes = WINDOW_BYTES;
  /** The remaining receive window. */
  #creditBytes = WINDOW_BYTES;
  #source: ReadableStreamDefaultController<Uint8Array> | undefined;
  #hasResponse = false;

  constructor(id: number, host: StreamHost, isServer: boolean, listener: StreamListener) {
    this.id = id;
    this.#host = host;
    this.#isServer = isServer;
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
    if (this.isClosed) return;
    const isShort = length <= MAX_BODY_BYTES;
    this.#host
      .frames()
      .head(this.id, isEnd && isShort, status, head, isShort ? body : NO_BYTES, isShort ? length : 0);
    if (!isShort) this.write(typeof body === 'string' ? Buffer.from(body) : body);
    if (!isEnd) return;
    if (!isShort) this.end();
    else if (this.#isServer) this.#finish();
  }

  /**
   * Appends to the body.
   *
   * @returns false if the writer should wait for `onDrain`
   */
  write(bytes: Uint8Array): boolean {
    if (this.isClosed || bytes.length === 0) return !this.isClosed;
    if (!this.#host.hold(bytes.length)) {
      this.cancel();
      return false;
    }
    this.#heldBytes += bytes.length;
    this.#queuedBytes += bytes.length;
    this.#queue.push(bytes);
    this.#host.enqueue(this);
    return this.#queuedBytes < WINDOW_BYTES;
  }

  end(): void {
    if (this.isClosed) return;
    this.#isQueueEnded = true;
    this.#host.enqueue(this);
  }

  /**
   * Writes all chunks with backpressure, stopping early if the stream closes. Rejects only if the source
   * fails.
   */
  async writeAll(chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
    for await (const chunk of chunks) {
      if (!this.write(chunk) && !this.isClosed)
        await new Promise<void>((resolve) => {
          this.onDrain = resolve;
        });
      if (this.isClosed) return;
    }
    this.end();
  }

  /** Aborts the stream and notifies the peer. */
  cancel(reason: number = this.#isServer ? RESET.broken : RESET.cancelled): void {
    if (this.isClosed) return;
    this.#host.frames().number(KIND.reset, this.id, reason);
    this.fail(CANCELED);
  }

  /**
   * Called by the connection to write the next chunk.
   *
   * @returns whether the stream should be scheduled again
   */
  sendChunk(frames: FrameWriter): boolean {
    const [first] = this.#queue;
    const size = Math.min(first?.length ?? 0, this.#windowBytes, CHUNK_BYTES);
    if (this.isClosed || (first !== undefined && size === 0)) return false;
    const isEnd = this.#isQueueEnded && size === this.#queuedBytes;
    if (first === undefined || size === first.length) this.#queue.shift();
    else this.#queue[0] = first.subarray(size);
    if (size > 0 || isEnd) frames.data(this.id, isEnd, first?.subarray(0, size) ?? NO_BYTES);
    this.#windowBytes -= size;
    this.#queuedBytes -= size;
    this.#heldBytes -= size;
    this.movedBytes += size;
    this.#host.hold(-size);
    if (isEnd && this.#isServer) this.#finish();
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
    if (this.#queuedBytes > 0) this.#host.enqueue(this);
  }

  /**
   * Called by the connection to start an incoming body. `heldBytes` stay reserved until the stream closes.
   */
  receiveHead({ body, isEnd }: Part, heldBytes = 0): Body {
    this.#heldBytes += heldBytes;
    if (isEnd) return body;
    const windowBytes = this.#host.openWindow(this);
    return new ReadableStream<Uint8Array>(
      {
        start: (source) => {
          this.#source = source;
          if (body.length > 0) source.enqueue(body);
        },
        pull: () => this.#updateWindow(windowBytes),
        cancel: () => {
          this.#source = undefined;
          if (!this.#isServer) this.cancel();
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
  receiveResponse(part: HeadPart): void {
    const { head, status } = part;
    const isContinue = status === 100 && !part.isEnd;
    if (this.#hasResponse || (!isContinue && (status < 200 || status > 599)))
      throw violation(`a response with status ${status}`);
    this.#hasResponse = !isContinue;
    const body = this.#hasResponse ? this.receiveHead(part) : part.body;
    this.listener.answered?.(status, head, body);
    if (part.isEnd) this.#finish();
  }

  /**
   * Called by the connection with a `data` frame.
   *
   * @throws WireError
   */
  receive({ body, isEnd }: Part): void {
    if (!this.#isServer && !this.#hasResponse) throw violation('data before the response head');
    this.#creditBytes -= body.length;
    if (this.#creditBytes < 0) throw violation('more data than the window allows');
    this.movedBytes += body.length;
    const source = this.#source;
    if (body.length > 0) source?.enqueue(body);
    if (!isEnd) return;
    this.#source = undefined;
    source?.close();
    if (!this.#isServer) this.#finish();
  }

  /** Closes the stream with an error. */
  fail(error: WireError): void {
    if (this.isClosed) return;
    this.#leave(error);
    this.listener.closed(error);
  }

  /** Sends a window update once the reader has room for at least half a window. */
  #updateWindow(windowBytes: number): void {
    const moreBytes = (this.#source?.desiredSize ?? 0) - this.#creditBytes;
    if (moreBytes < windowBytes / 2) return;
    this.#creditBytes += moreBytes;
    this.#host.frames().number(KIND.window, this.id, moreBytes);
  }

  #finish(): void {
    this.#leave();
    this.listener.closed(undefined);
  }

  #leave(error?: WireError): void {
    this.isClosed = true;
    this.#host.hold(-this.#heldBytes);
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#host.forget(this);
    const source = this.#source;
    this.#source = undefined;
    source?.error(error ?? new WireError('broken', 'the stream is closed'));
    this.onDrain?.();
  }
}
