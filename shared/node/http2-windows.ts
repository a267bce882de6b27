/**
 * Enlarges an HTTP/2 connection's flow-control windows while it has large uploads and memory allows. With the default
 * windows, a connection uploads 64 KiB per round trip.
 *
 * Node.js renews the connection's window on receipt, so only a stream's window bounds the data that waits for its reader.
 * That window is a setting of the whole connection.
 */

import type { Http2Session, Http2Stream, IncomingHttpHeaders, Settings } from 'node:http2';
import type { Clock, Timer } from '../env.ts';
import { requestMemory } from '../http/request-memory.ts';

export const DEFAULT_WINDOW_BYTES = 65_535;
/** That of Go's server. */
export const STREAM_WINDOW_BYTES = 1024 * 1024;
/** nghttp2 renews only half of a window per round trip, so this carries twice as much as Go's 1 MiB. */
export const CONNECTION_WINDOW_BYTES = 4 * 1024 * 1024;
/** The part of `requestMemory` that all enlarged windows may reserve. */
const SHARE = 1 / 16;
/**
 * A connection with more uploads is fast with the default windows. This stays well below `maxSessionMemory`, at which unread
 * data makes Node.js stop reading the whole connection.
 */
const MAX_UPLOAD_BYTES = 16 * 1024 * 1024;
/** How long a connection keeps its reservation without a large upload. */
export const IDLE_MS = 10_000;

let reservedBytes = 0;

/** The options of a server or client with the protocol's default windows, which Node.js 27 would enlarge to 4 and 32 MiB. */
export function withDefaultWindows(settings: Settings = {}) {
  return {
    settings: { ...settings, initialWindowSize: DEFAULT_WINDOW_BYTES },
    connectionWindowSize: DEFAULT_WINDOW_BYTES,
  };
}

/** Allocates nothing until the session's first large upload. */
export function enlargeWindows(session: Http2Session, clock: Clock): void {
  let windows: Windows | undefined;
  session.on('stream', (stream: Http2Stream, fields: IncomingHttpHeaders) => {
    if (stream.endAfterHeaders || stream.closed || stream.destroyed) return;
    // nghttp2 validates and enforces a declared length.
    const bytes = Math.min(STREAM_WINDOW_BYTES, Number(fields['content-length'] ?? STREAM_WINDOW_BYTES));
    if (bytes <= DEFAULT_WINDOW_BYTES) return;
    windows ??= new Windows(session, clock);
    windows.add(stream, bytes);
  });
}

/**
 * Invariant: in the state `large`, every upload has a reservation. Unless the state is `default`, one connection window is
 * reserved too, for what a client can send to other streams before it learns that the windows have shrunk.
 */
class Windows {
  readonly #session: Http2Session;
  readonly #clock: Clock;
  #state: 'default' | 'large' | 'shrinking' = 'default';
  #uploadBytes = 0;
  readonly #unreserved = new Set<Http2Stream>();
  #unreservedBytes = 0;
  #timer: Timer | undefined;

  constructor(session: Http2Session, clock: Clock) {
    this.#session = session;
    this.#clock = clock;
    session.setLocalWindowSize(CONNECTION_WINDOW_BYTES);
    session.once('close', () => this.#reset());
  }

  /** @param bytes what the upload can buffer with a large window */
  add(stream: Http2Stream, bytes: number): void {
    this.#uploadBytes += bytes;
    this.#unreserved.add(stream);
    this.#unreservedBytes += bytes;
    stream.once('close', () => this.#remove(stream, bytes));
    if (this.#state === 'shrinking') return;
    this.#timer?.cancel();
    const isLarge = this.#state === 'large';
    const neededBytes = this.#unreservedBytes + (isLarge ? 0 : CONNECTION_WINDOW_BYTES);
    if (this.#uploadBytes <= MAX_UPLOAD_BYTES && tryReserve(neededBytes)) {
      this.#unreserved.clear();
      this.#unreservedBytes = 0;
      this.#state = 'large';
      if (!isLarge) this.#session.settings({ initialWindowSize: STREAM_WINDOW_BYTES });
    } else if (isLarge) this.#shrink();
  }

  #remove(stream: Http2Stream, bytes: number): void {
    if (this.#unreserved.delete(stream)) this.#unreservedBytes -= bytes;
    else count(-bytes);
    this.#uploadBytes -= bytes;
    if (this.#uploadBytes === 0 && this.#state === 'large')
      this.#timer = this.#clock.setTimer(IDLE_MS, () => this.#shrink());
  }

  #shrink(): void {
    if (this.#session.destroyed) return;
    this.#state = 'shrinking';
    this.#session.settings({ initialWindowSize: DEFAULT_WINDOW_BYTES }, () => this.#reset());
  }

  #reset(): void {
    this.#timer?.cancel();
    if (this.#state !== 'default') count(-CONNECTION_WINDOW_BYTES);
    this.#state = 'default';
  }
}

/** A reservation never takes the total to a level at which anything is refused. */
function tryReserve(bytes: number): boolean {
  count(bytes);
  const fits = reservedBytes <= SHARE * requestMemory.limitBytes && !requestMemory.isShort;
  if (!fits) count(-bytes);
  return fits;
}

function count(bytes: number): void {
  reservedBytes += bytes;
  requestMemory.addToTotal(bytes);
}
