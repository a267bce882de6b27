/** Passes one request of the HTTP/1.1 fast path to the app, and writes the response to the socket. */

import type { Socket } from 'node:net';
import { Cancellation } from '../../../shared/async/cancellation.ts';
import type { Admission } from '../../../shared/callers/admission.ts';
import type { Clock } from '../../../shared/env.ts';
import type { FastExchange, Http1Parts } from '../../../shared/node/http1/fast-path.ts';
import { LAST_CHUNK, ResponseBuffer, writePart } from '../../../shared/node/http1/framing.ts';
import {
  fitsOneWrite,
  MIN_SLICE_BYTES,
  SMALL_SLICE_BYTES,
  socketSink,
  writeSlices,
} from '../../../shared/node/response-bodies.ts';
import { EXCHANGE, type Exchange, type Fetch } from '../../http/exchange.ts';
import {
  type BufferedResponse,
  EMPTY,
  type HeaderList,
  isBuffered,
  NO_BODY,
  type RequestBody,
  type StreamedResponse,
  type UpstreamResponse,
} from '../../http/message.ts';
import { kindOf, type RequestKind } from '../../http/request-kind.ts';
import { lazyRequest, lazyResponse, partsOf } from './lazy-messages.ts';
import { copyBody, endsOnHalfClose } from './node-exchange.ts';

const output = new ResponseBuffer();

export class Http1Exchange implements Exchange, FastExchange {
  readonly method: string;
  readonly target: string;
  readonly kind: RequestKind;
  readonly headers: HeaderList;
  readonly clientAddress: string;
  readonly protocol = 'HTTP/1.1';
  readonly prefix = '';
  body: RequestBody = NO_BODY;
  responseBytes: number | undefined;
  streamedBytes = 0;
  admission: Admission | undefined;
  streamEnd: Cancellation | undefined;
  isDetached = false;
  readonly gone = new Cancellation();
  closesAfter = false;
  readonly #socket: Socket;
  readonly #clock: Clock;
  readonly #fetch: Fetch;
  readonly #body: Uint8Array | undefined;
  #sent: (() => void) | undefined;

  constructor(socket: Socket, parts: Http1Parts, { clock, fetch }: { clock: Clock; fetch: Fetch }) {
    this.method = parts.method;
    this.target = parts.target;
    this.kind = kindOf(this.method, this.target);
    this.headers = parts.headers;
    this.clientAddress = parts.clientAddress;
    this.#body = parts.body;
    this.#socket = socket;
    this.#clock = clock;
    this.#fetch = fetch;
  }

  get localAddress(): string | undefined {
    return this.#socket.localAddress;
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

  /** The exchange serves as Hono's bindings. */
  get [EXCHANGE](): Exchange {
    return this;
  }

  serve(sent: () => void): void {
    this.#sent = sent;
    try {
      const result = this.#fetch(lazyRequest(this, this.#body), this);
      if (!this.isDetached) this.deliver(result);
    } catch (error) {
      this.deliver(Promise.reject(error));
    }
  }

  deliver(result: Response | Promise<Response>): void {
    const end = () => {
      this.streamEnd?.cancel();
      this.#sent?.();
    };
    // The app turns errors into responses, so nothing more can be sent here.
    const fail = () => {
      this.#socket.destroy();
      end();
    };
    const respond = (response: Response) => {
      try {
        const streaming = this.send(partsOf(response));
        if (streaming !== undefined) return void streaming.then(end, fail);
      } catch {
        return fail();
      }
      end();
    };
    Promise.resolve(result).then(respond, fail);
  }

  /** @returns a promise if the body is a stream or needs several writes */
  send(response: UpstreamResponse): Promise<void> | undefined {
    const { destroyed } = this.#socket;
    if (!isBuffered(response)) return destroyed ? response.body.cancel() : this.#stream(response);
    return destroyed ? undefined : this.#write(response);
  }

  /** A small body shares a buffer with the headers. A larger one is not copied. */
  #write(response: BufferedResponse): Promise<void> | undefined {
    const { status } = response;
    const socket = this.#socket;
    const declared = this.#begin(response);
    const body = status === 204 || status === 304 ? EMPTY : response.body;
    const length = status === 304 ? declared : String(body.length);
    if (length !== undefined && status !== 204) output.add('Content-Length', length);
    const isOneWrite = body.length <= MIN_SLICE_BYTES || fitsOneWrite(socket, body.length);
    if (isOneWrite && body.length <= SMALL_SLICE_BYTES) return void output.end(body).writeTo(socket);
    socket.cork();
    socket.write(output.end().text(), 'latin1');
    const sent = isOneWrite ? void socket.write(body) : writeSlices(partSink(socket, false), body);
    socket.uncork();
    return sent;
  }

  /** @returns the response's own Content-Length */
  #begin({ status, headers }: UpstreamResponse): string | undefined {
    const { closes, length } = output.begin(status, headers, this.#clock.nowMs());
    this.closesAfter ||= closes;
    // The same headers as node:http sends. The timeout matches the connection's idle timeout.
    output.add('Connection', this.closesAfter ? 'close' : 'keep-alive');
    if (!this.closesAfter) output.add('Keep-Alive', 'timeout=120');
    return length;
  }

  /**
   * Streams with backpressure, chunked unless the length is known. An upstream failure destroys the
   * connection so that the client detects truncation.
   */
  async #stream(response: StreamedResponse): Promise<void> {
    const socket = this.#socket;
    const length = this.#begin(response);
    const isChunked = length === undefined;
    let leftBytes = Number(length ?? 0);
    if (isChunked) output.add('Transfer-Encoding', 'chunked');
    else output.add('Content-Length', length);
    try {
      socket.write(output.end().text(), 'latin1');
      const sink = partSink(socket, isChunked);
      await copyBody(response, socket, (part) => {
        this.streamedBytes += part.length;
        leftBytes -= part.length;
        if (!isChunked && leftBytes < 0) throw new Error('body exceeds Content-Length');
        if (!fitsOneWrite(socket, part.length)) return writeSlices(sink, part);
        return void writePart(socket, part, isChunked);
      });
      if (isChunked) socket.write(LAST_CHUNK, 'latin1');
      else if (leftBytes !== 0) socket.destroy();
    } catch {
      socket.destroy();
    }
  }
}

function partSink(socket: Socket, isChunked: boolean) {
  return socketSink(socket, (slice, written) => writePart(socket, slice, isChunked, written));
}
