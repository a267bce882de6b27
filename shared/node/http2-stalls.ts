/**
 * Resets the responses that an HTTP/2 client has stopped reading. A client may read its responses one after the other, so
 * the progress of one that had to wait keeps the others too. Responses that pass at once keep none.
 */

import type { Http2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { STALL_MS } from '../load/limits.ts';
import { endsStalls, SendQueue } from './stalls.ts';

/** Covers the headers and frames around a write. */
const OVERHEAD_BYTES = 512;
/** Exceeds the pings and settings of one sweep. */
const MIN_PROGRESS_BYTES = 1024;

/** `close` would first end the body, and a client could mistake the truncation for a normal end. */
export function abortResponse(stream: Http2Stream, cause?: unknown): void {
  stream.destroy(new Error('the response was aborted', { cause }));
}

/** Time is counted in sweeps, so that a pause of this process is no stall. */
export class StallWatch {
  readonly #socket: Socket;
  /** The streams with an unfinished write, and the time since its start or the session's last progress. */
  readonly #writing = new Map<Http2Stream, number>();
  /** How many sweeps have found a stream writing. One can be chance. */
  readonly #waits = new WeakMap<Http2Stream, number>();
  readonly #queue = new SendQueue();
  #sweptBytes = 0;
  /** These refer to the time since the last sweep. */
  #finishedBytes = 0;
  #hasProgressed = false;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  /** Call before a write. @returns the callback to pass to it */
  begin(stream: Http2Stream, bytes: number, written?: (error?: Error | null) => void) {
    if (!this.#writing.has(stream)) this.#writing.set(stream, 0);
    return (error?: Error | null): void => {
      if (stream.writableLength === 0 || stream.destroyed) this.#writing.delete(stream);
      else this.#writing.set(stream, 0);
      this.#finishedBytes += bytes + OVERHEAD_BYTES;
      if (!stream.destroyed && (this.#waits.get(stream) ?? 0) > 1) this.#hasProgressed = true;
      written?.(error);
    };
  }

  sweep(nowMs: number, sweepMs: number): void {
    const hasProgressed = this.#writing.size > 0 && (this.#hasProgressed || this.#hasPartialProgress(nowMs));
    for (const [stream, quietMs] of this.#writing) {
      if (stream.destroyed) this.#writing.delete(stream);
      else if (hasProgressed || quietMs < STALL_MS || !endsStalls()) {
        this.#writing.set(stream, hasProgressed ? 0 : quietMs + sweepMs);
        this.#waits.set(stream, (this.#waits.get(stream) ?? 0) + 1);
      } else abortResponse(stream);
    }
    this.#sweptBytes = this.#socket.bytesWritten;
    this.#finishedBytes = 0;
    this.#hasProgressed = false;
  }

  /** Node.js reports only whole writes. Bytes beyond them belong to unfinished ones. */
  #hasPartialProgress(nowMs: number): boolean {
    const socket = this.#socket;
    if (socket.bytesWritten - this.#sweptBytes > 2 * this.#finishedBytes + MIN_PROGRESS_BYTES) return true;
    return this.#finishedBytes === 0 && this.#queue.hasChanged(socket, nowMs);
  }
}
