/**
 * Enlarges an HTTP/2 connection's flow-control windows while it has large uploads and memory allows. With the default
 * windows, a connection uploads 64 KiB per round trip.
 *
 * Node.js renews the connection's window on receipt, so only a stream's window bounds the data that waits for its reader.
 * That window is a setting of the whole connection.
 */

import type { Http2Session, Http2Stream, IncomingHttpHeaders, Settings } from 'node:http2';
import type { Clock, Timer } from '../env.ts';
import { ledger } from '../load/ledger.ts';
import { LEVELS } from '../load/limits.ts';
import type { Connection } from './connection.ts';

export const DEFAULT_WINDOW_BYTES = 65_535;
/** That of Go's server. */
export const STREAM_WINDOW_BYTES = 1024 * 1024;
/** nghttp2 renews only half of a window per round trip, so this carries twice as much as Go's 1 MiB. */
export const CONNECTION_WINDOW_BYTES = 4 * 1024 * 1024;
/**
 * A connection with more uploads is fast with the default windows. This stays well below `maxSessionMemory`, at which unread
 * data makes Node.js stop reading the whole connection.
 */
const MAX_UPLOAD_BYTES = 16 * 1024 * 1024;
/** How long a connection keeps its reservation without a large upload. */
export const IDLE_MS = 10_000;

/** The options of a server or client with the protocol's default windows, which Node.js 27 would enlarge to 4 and 32 MiB. */
export function withDefaultWindows(settings: Settings = {}) {
  return {
    settings: { ...settings, initialWindowSize: DEFAULT_WINDOW_BYTES },
    connectionWindowSize: DEFAULT_WINDOW_BYTES,
  };
}

/**
 * Invariant: in the state `large`, the connection is charged for every upload. Unless the state is `default`, it is charged for one
 * connection window too, for what a client can send to other streams before it learns that the windows have shrunk.
 */
export class Windows {
  readonly #session: Http2Session;
  readonly #connection: Connection;
  readonly #clock: Clock;
  #state: 'default' | 'large' | 'shrinking' = 'default';
  /** What the uploads can buffer with large windows. */
  #uploadBytes = 0;
  #timer: Timer | undefined;

  constructor(session: Http2Session, connection: Connection, clock: Clock) {
    this.#session = session;
    this.#connection = connection;
    this.#clock = clock;
    session.once('close', () => this.#timer?.cancel());
  }

  add(stream: Http2Stream, fields: IncomingHttpHeaders): void {
    // nghttp2 validates and enforces a declared length.
    const bytes = Math.min(STREAM_WINDOW_BYTES, Number(fields['content-length'] ?? STREAM_WINDOW_BYTES));
    if (bytes <= DEFAULT_WINDOW_BYTES) return;
    if (this.#uploadBytes === 0) this.#session.setLocalWindowSize(CONNECTION_WINDOW_BYTES);
    this.#uploadBytes += bytes;
    stream.once('close', () => this.#remove(bytes));
    if (this.#state === 'shrinking') return;
    this.#timer?.cancel();
    const neededBytes = this.#uploadBytes + CONNECTION_WINDOW_BYTES - this.#connection.bytesOf('http2Window');
    // A reservation never takes the total to a level at which anything is refused.
    const fits = ledger.fitsShare('http2Window', neededBytes) && ledger.fits(neededBytes, LEVELS.idle);
    if (fits && this.#uploadBytes <= MAX_UPLOAD_BYTES) {
      this.#connection.add('http2Window', neededBytes);
      if (this.#state === 'default') this.#session.settings({ initialWindowSize: STREAM_WINDOW_BYTES });
      this.#state = 'large';
    } else if (this.#state === 'large') this.#shrink();
  }

  #remove(bytes: number): void {
    this.#uploadBytes -= bytes;
    this.#releaseExcess();
    if (this.#uploadBytes === 0 && this.#state === 'large' && !this.#session.destroyed)
      this.#timer = this.#clock.setTimer(IDLE_MS, () => this.#shrink());
  }

  #shrink(): void {
    if (this.#session.destroyed) return;
    this.#state = 'shrinking';
    this.#session.settings({ initialWindowSize: DEFAULT_WINDOW_BYTES }, () => {
      this.#state = 'default';
      this.#releaseExcess();
    });
  }

  #releaseExcess(): void {
    const neededBytes = this.#uploadBytes + (this.#state === 'default' ? 0 : CONNECTION_WINDOW_BYTES);
    this.#connection.add('http2Window', Math.min(0, neededBytes - this.#connection.bytesOf('http2Window')));
  }
}
