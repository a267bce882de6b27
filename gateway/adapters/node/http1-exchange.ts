/** Passes one request of the HTTP/1.1 fast path to the app, and writes the response to the socket. */

import type { Socket } from 'node:net';
import { Cancellation } from '../../../shared/cancellation.ts';
import type { Clock } from '../../../shared/env.ts';
import type { FastExchange, Http1Parts } from '../../../shared/node/http1/fast-path.ts';
import {
  type Fields,
  fieldsOf,
  headOf,
  LAST_CHUNK,
  lengthField,
  writePart,
} from '../../../shared/node/http1/framing.ts';
import { EXCHANGE, type Exchange, type Fetch } from '../../http/exchange.ts';
import {
  type BufferedResponse,
  type HeaderList,
  hasNoBody,
  isBuffered,
  NO_BODY,
  type RequestBody,
  type UpstreamResponse,
} from '../../http/message.ts';
import { lazyRequest, lazyResponse, partsOf } from './lazy-messages.ts';
import { copyBody, endsOnHalfClose, MAX_WRITE_BYTES } from './node-exchange.ts';

/** The same headers as node:http sends. The timeout matches the connection's idle timeout. */
const KEEP_ALIVE = 'Connection: keep-alive\r\nKeep-Alive: timeout=120\r\n';
const CLOSE = 'Connection: close\r\n';

/** Bodies of at least this size are written without copying. Smaller ones share a buffer with the headers. */
const ZERO_COPY_MIN_BYTES = 16 * 1024;

export class Http1Exchange implements Exchange, FastExchange {
  readonly method: string;
  readonly target: string;
  readonly headers: HeaderList;
  readonly clientAddress: string;
  readonly protocol = 'HTTP/1.1';
  readonly prefix = '';
  body: RequestBody = NO_BODY;
  responseBytes: number | undefined;
  streamEnd: Cancellation | undefined;
  readonly gone = new Cancellation();
  closesAfter = false;
  readonly #socket: Socket;
  readonly #clock: Clock;
  readonly #fetch: Fetch;
  readonly #body: Uint8Array | undefined;

  constructor(socket: Socket, parts: Http1Parts, { clock, fetch }: { clock: Clock; fetch: Fetch }) {
    this.method = parts.method;
    this.target = parts.target;
    this.headers = parts.headers;
    this.clientAddress = parts.clientAddress;
    this.#body = parts.body;
    this.#socket = socket;
    this.#clock = clock;
    this.#fetch = fetch;
  }

  openBody(): Uint8Array | undefined {
    return this.#body;
  }

  toResponse(upstream: UpstreamResponse): Response {
    return lazyResponse(upstream);
  }

  endsOnHalfClose(): boolean {
    return endsOnHalfClose(this);
  }

  abandon(): void {
    this.gone.cancel();
  }

  async serve(): Promise<void> {
    try {
      const response = await this.#fetch(lazyRequest(this, this.#body), { [EXCHANGE]: this });
      const streaming = this.send(partsOf(response));
      if (streaming !== undefined) await streaming;
    } catch {
      // The app turns errors into responses, so nothing more can be sent here.
      this.#socket.destroy();
    }
    this.streamEnd?.cancel();
  }

  /** @returns a promise if the body is a stream or needs several writes */
  send(response: UpstreamResponse): Promise<void> | undefined {
    const { destroyed } = this.#socket;
    if (!isBuffered(response))
      return destroyed
        ? response.body.cancel()
        : this.#stream(response.status, fieldsOf(response.headers), response.body);
    if (destroyed) return undefined;
    const { status, headers, body } = response;
    if (body.length > MAX_WRITE_BYTES && !hasNoBody(status))
      return this.#stream(status, { ...fieldsOf(headers), length: String(body.length) }, streamOf(body));
    this.#write(response);
    return undefined;
  }

  #write({ status, headers, body }: BufferedResponse): void {
    const second = Math.floor(this.#clock.nowMs() / 1000);
    const { last } = this.closesAfter ? NO_RENDERED : RENDERED;
    if (last?.body === body && last.headers === headers && last.status === status && last.second === second) {
      this.#socket.write(last.bytes);
      return;
    }
    const isBodiless = status === 204 || status === 304;
    const fields = fieldsOf(headers);
    if (fields.closes) this.closesAfter = true;
    const length = isBodiless ? undefined : String(body.length);
    const head = this.#head(status, fields, second) + lengthField(status === 304 ? fields.length : length);
    const end = '\r\n';
    const sent = isBodiless ? 0 : body.length;
    if (sent >= ZERO_COPY_MIN_BYTES) {
      this.#socket.cork();
      this.#socket.write(head + end, 'latin1');
      this.#socket.write(body);
      this.#socket.uncork();
      return;
    }
    const bytes = Buffer.allocUnsafe(head.length + end.length + sent);
    bytes.write(head + end, 0, 'latin1');
    if (sent > 0) bytes.set(body, head.length + end.length);
    if (!this.closesAfter) RENDERED.last = { status, headers, body, second, bytes };
    this.#socket.write(bytes);
  }

  #head(status: number, fields: Fields, second: number): string {
    return headOf(status, fields, second) + (this.closesAfter ? CLOSE : KEEP_ALIVE);
  }

  /**
   * Streams with backpressure, chunked unless the length is known. An upstream failure destroys the
   * connection so that the client detects truncation.
   */
  async #stream(status: number, fields: Fields, body: ReadableStream<Uint8Array>): Promise<void> {
    const socket = this.#socket;
    if (fields.closes) this.closesAfter = true;
    const isChunked = fields.length === undefined;
    let leftBytes = Number(fields.length ?? 0);
    try {
      const head = this.#head(status, fields, Math.floor(this.#clock.nowMs() / 1000));
      socket.write(
        `${head}${isChunked ? 'Transfer-Encoding: chunked\r\n' : lengthField(fields.length)}\r\n`,
        'latin1',
      );
      await copyBody(body, socket, (part) => {
        leftBytes -= part.length;
        if (!isChunked && leftBytes < 0) throw new Error('body exceeds Content-Length');
        return writePart(socket, part, isChunked);
      });
      if (isChunked) socket.write(LAST_CHUNK, 'latin1');
      else if (leftBytes !== 0) socket.destroy();
    } catch {
      socket.destroy();
    }
  }
}

interface Rendered {
  readonly status: number;
  readonly headers: HeaderList;
  readonly body: Uint8Array;
  /** Unix time of the Date header. */
  readonly second: number;
  readonly bytes: Buffer;
}

/** Caches the last serialized response, because coalesced requests are completed consecutively. */
const RENDERED: { last: Rendered | undefined } = { last: undefined };
const NO_RENDERED = { last: undefined } as const;

function streamOf(bytes: Uint8Array): ReadableStream<Uint8Array> {
  return new ReadableStream({
    start: (sink) => {
      sink.enqueue(bytes);
      sink.close();
    },
  });
}
