/** Adapts the HTTP/1.1 fast path to the request and response interfaces of the routes. */

import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import type { Clock } from '../../shared/env.ts';
import { detachListeners } from '../../shared/node/detach-listeners.ts';
import { createFastPath, type FastExchange, type Http1Parts } from '../../shared/node/http1/fast-path.ts';
import { LAST_CHUNK, ResponseBuffer, writePart } from '../../shared/node/http1/framing.ts';
import { watchParsing } from '../../shared/node/request-admission.ts';
import { validateHeaderName, validateHeaderValue } from '../lib/builtin-http.ts';
import type { Incoming, Outgoing } from './message.ts';

export interface Http1Options {
  readonly maxHeaderBytes: number;
  readonly clock: Clock;
  readonly dispatch: (incoming: Incoming, response: Outgoing) => void;
}

const NO_BYTES = new Uint8Array(0);
const head = new ResponseBuffer();

/**
 * Serves the simple requests of a connection, and passes it to node:http at the first other one. Must be called before
 * other 'connection' listeners are added to the server.
 */
export function enableFastPath(server: Server, options: Http1Options): void {
  const builtIn = detachListeners(server);
  const fastPath = createFastPath({
    ...options,
    requestTimeoutMs: undefined,
    openExchange: (socket, parts) => new Http1Exchange(socket, parts, options),
    handOver(socket) {
      builtIn(socket);
      watchParsing(socket, options.maxHeaderBytes);
      socket.resume();
    },
  });
  server.on('connection', fastPath);
}

/** Invariant: `#head` holds the headers from `writeHead` until the first write. Nothing is written after `end`. */
class Http1Exchange implements FastExchange, Outgoing {
  closesAfter = false;
  headersSent = false;
  writableFinished = false;
  readonly #socket: Socket;
  readonly #request: Incoming;
  readonly #options: Http1Options;
  readonly #closed = Promise.withResolvers<void>();
  #head = '';
  #framing: 'none' | 'length' | 'chunked' = 'none';
  #isEnded = false;
  #onDrain: readonly (() => void)[] = [];

  constructor(
    socket: Socket,
    { method, target, headers, body = NO_BYTES, clientAddress }: Http1Parts,
    options: Http1Options,
  ) {
    this.#socket = socket;
    this.#request = { method, url: target, rawHeaders: headers, socket, body, clientAddress };
    this.#options = options;
  }

  get socket(): Socket {
    return this.#socket;
  }

  get destroyed(): boolean {
    return !this.#socket.writable;
  }

  serve(sent: () => void): void {
    this.#options.dispatch(this.#request, this);
    void this.#closed.promise.then(sent);
  }

  /** As with node:http, so that both parsers treat a client alike. */
  endsOnHalfClose(): boolean {
    return true;
  }

  abandon(): void {
    this.#closed.resolve();
  }

  /** @throws TypeError if a header is invalid */
  writeHead(status: number, headers: readonly string[]): void {
    for (let i = 0; i < headers.length; i += 2) {
      const name = headers[i] ?? '';
      validateHeaderName(name);
      validateHeaderValue(name, headers[i + 1] ?? '');
    }
    const fields = head.begin(status, headers, this.#options.clock.nowMs());
    const hasBody = status !== 204 && status !== 304;
    this.#framing = !hasBody ? 'none' : fields.length === undefined ? 'chunked' : 'length';
    this.closesAfter ||= fields.closes;
    head.add('Connection', this.closesAfter ? 'close' : 'keep-alive');
    if (this.#framing === 'chunked') head.add('Transfer-Encoding', 'chunked');
    if (fields.length !== undefined) head.add('Content-Length', fields.length);
    this.#head = head.end().text();
    this.headersSent = true;
  }

  write(piece: string | Uint8Array, written?: (error?: Error | null) => void): boolean {
    const socket = this.#socket;
    if (this.#isEnded || this.destroyed) return false;
    const bytes = typeof piece === 'string' ? Buffer.from(piece) : piece;
    socket.cork();
    if (this.#head !== '') socket.write(this.#head, 'latin1');
    this.#head = '';
    // An empty chunk would end the body.
    if (bytes.length > 0 && this.#framing !== 'none')
      writePart(socket, bytes, this.#framing === 'chunked', written);
    else if (written !== undefined) queueMicrotask(written);
    socket.uncork();
    return !socket.writableNeedDrain;
  }

  /** @param body text is sent as Latin-1 */
  end(body: string | Uint8Array = NO_BYTES): void {
    const socket = this.#socket;
    if (this.#isEnded || this.destroyed) return;
    if (typeof body === 'string' && this.#framing === 'length') socket.write(this.#head + body, 'latin1');
    else this.write(typeof body === 'string' ? Buffer.from(body, 'latin1') : body);
    if (this.#framing === 'chunked') socket.write(LAST_CHUNK, 'latin1');
    this.#isEnded = true;
    for (const listener of this.#onDrain) socket.off('drain', listener);
    // The next request waits, so that responses do not pile up for a client that does not read them.
    if (socket.writableNeedDrain) socket.once('drain', () => this.#finish());
    else this.#finish();
  }

  on(event: 'drain' | 'close', listener: () => void): void {
    if (event === 'close') void this.#closed.promise.then(listener);
    else if (!this.#isEnded) {
      this.#onDrain = [...this.#onDrain, listener];
      this.#socket.on('drain', listener);
    }
  }

  once(event: 'close', listener: () => void): void {
    // 'close' fires only once.
    this.on(event, listener);
  }

  destroy(): void {
    // The connection may already be serving the next request.
    if (!this.writableFinished) this.#socket.destroy();
  }

  #finish(): void {
    this.writableFinished = true;
    this.#closed.resolve();
  }
}
