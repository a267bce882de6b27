/** Request and response interfaces common to HTTP/1.1 and multiplexed gateway connections. */

import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { Readable } from 'node:stream';
import type { ReadableStream as NodeReadableStream } from 'node:stream/web';
import type { Body } from '../../shared/http/body.ts';
import { MAX_BODY_BYTES, violation, type WireError } from '../../shared/wire/frames.ts';
import { headText, parseHeaders } from '../../shared/wire/http.ts';
import type { Stream, StreamListener } from '../../shared/wire/stream.ts';

export interface PeerAddress {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
  readonly localAddress?: string | undefined;
  /** The connection is a gateway's multiplexed one. */
  readonly isGateway?: true;
}

/** A request that node:http has not parsed, with the subset of `IncomingMessage` that routes use. */
export interface WireRequest {
  readonly method: string;
  readonly url: string;
  /** Alternating names and values. */
  readonly rawHeaders: readonly string[];
  readonly socket: PeerAddress;
  /** The socket's remote address with IPv4 in its plain form, if the connection has cached it. */
  readonly clientAddress?: string;
  /** A buffer if the whole body arrived with the head, which is the common case. */
  readonly body: Uint8Array | Readable;
}

export type Incoming = (IncomingMessage & { readonly clientAddress?: undefined }) | WireRequest;

/** The subset of node:http's `ServerResponse` that the server uses. */
export interface Outgoing {
  /** The client disconnected or the response was aborted. */
  readonly destroyed: boolean;
  readonly headersSent: boolean;
  /** The whole response was flushed before it closed. */
  readonly writableFinished: boolean;
  /** Set over HTTP/1.1. */
  readonly socket?: Socket | null;
  writeHead(status: number, headers: string[]): unknown;
  /**
   * Returns false if the caller should wait for 'drain'.
   *
   * @param written called only by a response with a `socket`
   */
  write(piece: string | Uint8Array, written?: (error?: Error | null) => void): boolean;
  end(): unknown;
  end(body: Uint8Array): unknown;
  end(body: string, encoding: 'latin1'): unknown;
  on(event: 'drain' | 'close', listener: () => void): unknown;
  once(event: 'close', listener: () => void): unknown;
  destroy(): unknown;
}

/** Scans the raw headers. Most requests need only three lookups, which is cheaper than building a map. */
export function findHeader(incoming: Incoming, lowerName: string): string | undefined {
  const raw = incoming.rawHeaders;
  for (let i = 0; i + 1 < raw.length; i += 2) {
    const name = raw[i];
    if (name?.length === lowerName.length && equalsIgnoringCase(name, lowerName)) return raw[i + 1];
  }
  return undefined;
}

/** Compares ASCII names of the same length from the end, because many start with `X-Consul-`. */
function equalsIgnoringCase(name: string, lowerName: string): boolean {
  for (let i = name.length - 1; i >= 0; i--) {
    const code = name.charCodeAt(i);
    const isUpperCase = code >= 0x41 && code <= 0x5a;
    if ((isUpperCase ? code + 0x20 : code) !== lowerName.charCodeAt(i)) return false;
  }
  return true;
}

/** @throws WireError if the head is malformed */
export function readRequest(head: string, body: Body, socket: PeerAddress): WireRequest {
  const first = head.indexOf('\n');
  const second = head.indexOf('\n', first + 1);
  if (first < 1) throw violation('a request without a target');
  return {
    method: head.slice(0, first),
    url: second === -1 ? head.slice(first + 1) : head.slice(first + 1, second),
    rawHeaders: second === -1 ? NO_HEADERS : requestHeaders(head.slice(second + 1)),
    socket,
    body: body instanceof Uint8Array ? body : readable(body),
  };
}

let lastHeaders: { readonly start: string; readonly list: readonly string[] } | undefined;

/** Consecutive requests of a gateway mostly differ only in their last header value, a digest or a request ID. */
function requestHeaders(text: string): readonly string[] {
  const start = text.slice(0, text.lastIndexOf('\n') + 1);
  if (start !== '' && start === lastHeaders?.start)
    return lastHeaders.list.with(-1, text.slice(start.length));
  lastHeaders = { start, list: parseHeaders(text) };
  return lastHeaders.list;
}

function readable(body: ReadableStream<Uint8Array>): Readable {
  const stream = Readable.fromWeb(body as NodeReadableStream<Uint8Array>);
  // Readers attach their own listener. This one prevents an unhandled error if the body is never read.
  return stream.on('error', () => undefined);
}

const NO_HEADERS: readonly string[] = [];
const NO_BYTES = new Uint8Array(0);

/** The response to one multiplexed request. */
export class WireResponse implements Outgoing, StreamListener {
  destroyed = false;
  headersSent = false;
  writableFinished = false;
  readonly #stream: Stream;
  readonly #isHead: boolean;
  #status = 0;
  #headers = NO_HEADERS;
  #onClose: readonly (() => void)[] = [];

  constructor(stream: Stream, method: string) {
    this.#stream = stream;
    this.#isHead = method === 'HEAD';
    stream.listener = this;
  }

  /**
   * Sends a complete response.
   *
   * @param lengthBytes body length; strings are sent as UTF-8
   * @throws WireError if a header is invalid
   */
  respond(status: number, headers: readonly string[], body: Uint8Array | string, lengthBytes: number): void {
    const hasBody = !this.#isHead && status !== 204 && status !== 304;
    const sendsLength = this.#isHead || (hasBody && lengthBytes > MAX_BODY_BYTES);
    const head = headText(sendsLength ? [...headers, 'Content-Length', String(lengthBytes)] : headers);
    this.headersSent = true;
    this.#stream.send(status, head, hasBody ? body : NO_BYTES, true, hasBody ? lengthBytes : 0);
  }

  writeHead(status: number, headers: readonly string[]): void {
    this.#status = status;
    this.#headers = headers;
  }

  flushHeaders(): void {
    if (this.headersSent) return;
    const head = headText(this.#headers);
    this.headersSent = true;
    this.#stream.send(this.#status, head, NO_BYTES, false);
  }

  write(piece: string | Uint8Array): boolean {
    this.flushHeaders();
    return this.#isHead || this.#stream.write(typeof piece === 'string' ? Buffer.from(piece) : piece);
  }

  end(): void {
    this.flushHeaders();
    this.#stream.end();
  }

  on(event: 'drain' | 'close', listener: () => void): void {
    if (event === 'close') this.#onClose = [...this.#onClose, listener];
    else this.#stream.onDrain = listener;
  }

  once(event: 'close', listener: () => void): void {
    // 'close' fires only once.
    this.on(event, listener);
  }

  /** Aborts the response, so that the gateway sees it as truncated. */
  destroy(): void {
    this.#stream.cancel();
  }

  closed(error: WireError | undefined): void {
    this.destroyed = error !== undefined;
    this.writableFinished = !this.destroyed;
    for (const closed of this.#onClose) closed();
  }
}
