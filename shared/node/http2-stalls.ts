/**
 * Resets the responses that an HTTP/2 client has stopped reading. A client may read its responses one after the other, so
 * the progress of one that had to wait keeps the others too. Responses that pass at once keep none.
 */

import type { Http2Session, Http2Stream } from 'node:http2';
import { type Clock, realEnv, type Timer } from '../env.ts';
import { endsStalls, SendQueue, STALL_MS, STALL_SWEEP_MS } from './stalls.ts';

/** Covers the headers and frames around a write. */
const OVERHEAD_BYTES = 512;
/** Exceeds the pings and settings of one sweep. */
const MIN_PROGRESS_BYTES = 1024;

const watches = new WeakMap<Http2Session, StallWatch>();

/** @param clock applies from the session's first call */
export function stallWatchOf(session: Http2Session, clock: Clock = realEnv.clock): StallWatch {
  const known = watches.get(session);
  if (known !== undefined) return known;
  const watch = new StallWatch(session, clock);
  watches.set(session, watch);
  return watch;
}

/** `close` would first end the body, and a client could mistake the truncation for a normal end. */
export function abortResponse(stream: Http2Stream, cause?: unknown): void {
  stream.destroy(new Error('the response was aborted', { cause }));
}

/**
 * Time is counted in sweeps, so that a pause of this process is no stall.
 *
 * Invariant: `#timer` is set while `#writing` has entries.
 */
class StallWatch {
  readonly #session: Http2Session;
  readonly #clock: Clock;
  /** The streams with an unfinished write, and the sweeps since its start or the session's last progress. */
  readonly #writing = new Map<Http2Stream, number>();
  /** How many sweeps have found a stream writing. One can be chance. */
  readonly #waits = new WeakMap<Http2Stream, number>();
  readonly #queue = new SendQueue();
  #timer: Timer | undefined;
  #sweptBytes = 0;
  /** These refer to the time since the last sweep. */
  #finishedBytes = 0;
  #hasProgressed = false;

  constructor(session: Http2Session, clock: Clock) {
    this.#session = session;
    this.#clock = clock;
    session.once('close', () => this.#timer?.cancel());
  }

  /** Call before a write. @returns the callback to pass to it */
  begin(stream: Http2Stream, bytes: number, written?: (error?: Error | null) => void) {
    if (!this.#writing.has(stream)) this.#writing.set(stream, 0);
    if (this.#timer === undefined) this.#schedule();
    return (error?: Error | null): void => {
      if (stream.writableLength === 0 || stream.destroyed) this.#writing.delete(stream);
      else this.#writing.set(stream, 0);
      this.#finishedBytes += bytes + OVERHEAD_BYTES;
      if (!stream.destroyed && (this.#waits.get(stream) ?? 0) > 1) this.#hasProgressed = true;
      written?.(error);
    };
  }

  #schedule(): void {
    if (this.#session.destroyed) return;
    this.#sweptBytes = this.#session.socket.bytesWritten;
    this.#finishedBytes = 0;
    this.#hasProgressed = false;
    this.#timer = this.#clock.setTimer(STALL_SWEEP_MS, () => this.#sweep());
  }

  #sweep(): void {
    this.#timer = undefined;
    if (this.#writing.size === 0 || this.#session.destroyed) return;
    const hasProgressed = this.#hasProgressed || this.#hasPartialProgress();
    for (const [stream, quietSweeps] of this.#writing) {
      if (stream.destroyed) this.#writing.delete(stream);
      else if (hasProgressed || quietSweeps * STALL_SWEEP_MS < STALL_MS || !endsStalls()) {
        this.#writing.set(stream, hasProgressed ? 0 : quietSweeps + 1);
        this.#waits.set(stream, (this.#waits.get(stream) ?? 0) + 1);
      } else abortResponse(stream);
    }
    this.#schedule();
  }

  /** Node.js reports only whole writes. Bytes beyond them belong to unfinished ones. */
  #hasPartialProgress(): boolean {
    const { socket } = this.#session;
    if (socket.bytesWritten - this.#sweptBytes > 2 * this.#finishedBytes + MIN_PROGRESS_BYTES) return true;
    return this.#finishedBytes === 0 && this.#queue.hasChanged(socket, this.#clock.monotonicMs());
  }
}
