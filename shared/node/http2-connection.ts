/** Serves an HTTP/2 connection of an agent or a gateway: admits its streams, and ends those that wait too long. */

import type {
  Http2Stream,
  IncomingHttpHeaders,
  ServerHttp2Session,
  ServerHttp2Stream,
  ServerOptions,
} from 'node:http2';
import type { Socket } from 'node:net';
import type { Clock } from '../env.ts';
import { ledger, requestBytes } from '../load/ledger.ts';
import { LEVELS, SLICE_MS } from '../load/limits.ts';
import { type Connection, connectionOf, type Protocol } from './connection.ts';
import { StallWatch } from './http2-stalls.ts';
import { Windows } from './http2-windows.ts';

/** Measured resident memory. A stream's is in addition to `requestBytes`. */
const SESSION_BYTES = 32 * 1024;
const STREAM_BYTES = 10 * 1024;
/** Once unsent responses exceed their share of the memory, connections with more than this of them must wait. */
const BACKLOG_BYTES = 10e6;
/** nghttp2 closes a connection with 5,000, which one change can cause by ending all blocking queries of a client on a slow link. */
const MAX_UNSENT_FRAMES = 1000;

/** Reading pauses for a turn after this many streams have begun or ended. Node.js would take up to 2 MiB of frames in one. */
const EVENTS_PER_READ = 128;
/** After a long read, the pause lasts while turns accept the connections that arrived meanwhile, one each. */
const TURNS_AFTER_LONG_READ = 16;

/** A session reads from its socket's handle, so pausing the socket has no effect. */
interface Handle {
  readonly writeQueueSize: number;
  readStop(): void;
  readStart(): void;
}

export interface Http2Options {
  readonly limits: ServerOptions;
  readonly clock: Clock;
  /** How long a request's body may pause. */
  readonly requestTimeoutMs?: number;
  readonly serve: (
    stream: ServerHttp2Stream,
    fields: IncomingHttpHeaders,
    rawHeaders: readonly string[],
  ) => void;
}

const bySession = new WeakMap<object, Http2Connection>();

/** @returns undefined once the stream has lost its session */
export function http2Of({ session }: Http2Stream): Http2Connection | undefined {
  return session && bySession.get(session);
}

export class Http2Connection implements Protocol {
  readonly connection: Connection;
  readonly stalls: StallWatch;
  /** The large bodies that are being sent, and the sum of their largest possible slices and of the parts that are queued. */
  readonly backlog = { bytes: 0, sliceBytes: 0 };
  readonly #session: ServerHttp2Session;
  readonly #options: Http2Options;
  readonly #windows: Windows;
  /** The streams whose request has not ended, and when they last delivered data. */
  readonly #uploads = new Map<ServerHttp2Stream, number>();
  #heldResponses = 0;
  #releasedResponses = 0;
  #hasEnded = false;
  #events = 0;

  constructor(socket: Socket, options: Http2Options) {
    // A session expects both directions to close together.
    socket.allowHalfOpen = false;
    const session = process.getBuiltinModule('node:http2').performServerHandshake(socket, options.limits);
    this.#session = session;
    this.#options = options;
    this.connection = connectionOf(socket);
    this.connection.protocol = this;
    this.connection.add('connection', SESSION_BYTES);
    this.stalls = new StallWatch(socket);
    this.#windows = new Windows(session, this.connection, options.clock);
    bySession.set(session, this);
    // The `close` event follows every error.
    session
      .on('error', ignore)
      .on('stream', (stream, fields, _flags, raw) => this.#admit(stream, fields, raw));
  }

  drain(): void {
    this.#session.close();
  }

  /** `GOAWAY` tells the client which requests it may repeat. */
  destroy(): void {
    this.#session.destroy();
  }

  /** A blocked write leaves frames queued, or the socket unable to finish. */
  get hasUnsent(): boolean {
    return Boolean(this.#session.state.outboundQueueSize) || this.connection.socket.writableEnded;
  }

  sweep(nowMs: number, sweepMs: number): void {
    const { socket } = this.connection;
    // A session that has closed gracefully ends only its own side. The client has a sweep to read what is in transit.
    if (this.#hasEnded) socket.destroy();
    this.#hasEnded = socket.writableFinished;
    this.stalls.sweep(nowMs, sweepMs);
    for (const [stream, readMs] of this.#uploads)
      if (stream.destroyed || stream.state.remoteClose) this.#uploads.delete(stream);
      // A response with 408 would end the stream normally, and the truncated body could pass for complete.
      else if (nowMs - readMs >= (this.#options.requestTimeoutMs ?? Infinity))
        stream.destroy(new Error('the request body has stalled'));
  }

  /**
   * Holds a response back while the connection cannot take it.
   *
   * @param body counts as `bytes` meanwhile
   * @returns undefined if it may be sent now. A promise also resolves if the stream closes.
   */
  untilSendable(stream: Http2Stream, body: unknown, bytes = 0): Promise<void> | undefined {
    const { scheduler } = this.connection;
    if (scheduler === undefined || (this.#heldResponses === 0 && this.#hasRoom())) return undefined;
    const release = ledger.share('response', body, bytes);
    const tryStart = () => this.#hasRoom() && ++this.#releasedResponses > 0;
    this.#heldResponses++;
    return scheduler
      .until('socket', { tryStart, isCancelled: () => stream.closed || stream.destroyed })
      .then(() => {
        this.#heldResponses--;
        this.#releasedResponses = 0;
        release();
      });
  }

  readonly #pace = (): void => {
    const { scheduler, socket } = this.connection;
    if (++this.#events !== EVENTS_PER_READ || scheduler === undefined) return;
    const handle = () => (socket as { _handle?: Handle | null })._handle;
    const tryStart = (): boolean => {
      // The session stops reading too while a write is blocked, which must not be overruled.
      if (handle()?.writeQueueSize) return false;
      this.#events = 0;
      if (!socket.destroyed) handle()?.readStart();
      return true;
    };
    handle()?.readStop();
    const resume = () =>
      tryStart() || scheduler.until('socket', { tryStart, isCancelled: () => socket.destroyed });
    const whileAccepting = (turns: number): void => {
      const before = scheduler.accepted;
      scheduler.awaitConnection(() =>
        scheduler.accepted > before && turns > 1 ? whileAccepting(turns - 1) : resume(),
      );
    };
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    setImmediate(() =>
      clock.monotonicMs() - startMs > SLICE_MS.usual
        ? whileAccepting(TURNS_AFTER_LONG_READ)
        : setImmediate(resume),
    );
  };

  #hasRoom(): boolean {
    const isFull = this.#releasedResponses >= MAX_UNSENT_FRAMES;
    return (
      !isFull && (this.#session.state.outboundQueueSize ?? 0) + this.#releasedResponses < MAX_UNSENT_FRAMES
    );
  }

  #admit(stream: ServerHttp2Stream, fields: IncomingHttpHeaders, rawHeaders: readonly string[]): void {
    const { connection } = this;
    const target = fields[':path'] ?? '';
    const bytes = requestBytes(target, rawHeaders, Number(fields['content-length'] ?? 0));
    const isBacklogged = this.backlog.bytes > BACKLOG_BYTES && !ledger.fitsShare('response', 0);
    const request = isBacklogged
      ? ledger.refuse()
      : ledger.admitsConnection(STREAM_BYTES, connection.isIdle ? LEVELS.soleStream : LEVELS.connection) &&
        ledger.admitRequest(bytes, target);
    this.#pace();
    stream.on('error', ignore).on('aborted', this.#pace);
    stream.on(
      'close',
      request ? connection.begin(request, ledger.charge('stream', STREAM_BYTES)) : connection.begin(),
    );
    if (!request) {
      // Flow control would let the client keep a response with a body, and so the request, in memory.
      const headers = { ':status': 503, 'retry-after': '1', 'x-consul-reason': ledger.refusal };
      return void (stream.closed || stream.respond(headers, { endStream: true }));
    }
    if (!stream.endAfterHeaders && !stream.closed) this.#watchUpload(stream, fields);
    const serve = () => this.#options.serve(stream, fields, rawHeaders);
    // The API's requests queue under their callers. A write is served even if its client disconnects.
    const mayQueue =
      this.#events > EVENTS_PER_READ && fields[':method'] === 'GET' && !target.startsWith('/v1/');
    const turn = mayQueue ? connection.nextTurn() : undefined;
    if (turn === undefined) serve();
    else void turn.then(() => stream.closed || stream.destroyed || serve());
  }

  #watchUpload(stream: ServerHttp2Stream, fields: IncomingHttpHeaders): void {
    const { clock, requestTimeoutMs } = this.#options;
    this.#windows.add(stream, fields);
    if (requestTimeoutMs === undefined || fields[':method'] === 'GET') return;
    const note = () => void this.#uploads.set(stream, clock.monotonicMs());
    note();
    // Unlike `on`, this does not start the flow of data.
    stream.prependListener('data', note).on('close', () => this.#uploads.delete(stream));
  }
}

const ignore = (): void => undefined;
