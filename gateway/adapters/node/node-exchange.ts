/**
 * Passes requests of node:http to the app through @hono/node-server. Proxied responses are written here,
 * to keep the case of header names, send large bodies in slices and abort a stream that an agent cut short.
 */

import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { getRequestListener } from '@hono/node-server';
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response';
import { Cancellation } from '../../../shared/async/cancellation.ts';
import { escapeNonAscii } from '../../../shared/http/unescaped-target.ts';
import { ledger } from '../../../shared/load/ledger.ts';
import { fitsOneWrite, socketSink, writeSlices } from '../../../shared/node/response-bodies.ts';
import { WINDOW_BYTES } from '../../../shared/wire/frames.ts';
import { EXCHANGE, type Exchange, type ExchangeBindings, type Fetch } from '../../http/exchange.ts';
import {
  type HeaderList,
  isBuffered,
  NO_BODY,
  type StreamedResponse,
  type UpstreamResponse,
} from '../../http/message.ts';
import { isWatch, kindOf } from '../../http/request-kind.ts';
import { targetOfUrl } from '../../http/target.ts';
import { isLazy, lazyResponse, partsOf } from './lazy-messages.ts';

export type RequestListener = (incoming: IncomingMessage, outgoing: ServerResponse) => void;

export function createRequestListener(fetch: Fetch): RequestListener {
  const listener = getRequestListener(
    async (request, { incoming, outgoing }) => {
      const exchange = (incoming as ExchangeBindings)[EXCHANGE];
      try {
        const response = await fetch(request, { [EXCHANGE]: exchange });
        if (!isLazy(response)) return response;
        // Only node:http calls this listener.
        await send(outgoing as ServerResponse, partsOf(response), exchange);
        return RESPONSE_ALREADY_SENT;
      } finally {
        exchange?.streamEnd?.cancel();
      }
    },
    { hostname: 'localhost', overrideGlobalObjects: false, autoCleanupIncoming: false },
  );
  return (incoming, outgoing) => {
    const exchange = openExchange(incoming, outgoing);
    Object.assign(incoming, { [EXCHANGE]: exchange });
    watchHalfClose(incoming.socket, outgoing, exchange);
    // @hono/node-server refuses backslashes, which keys may contain, escaped dot segments, and hosts that are not in
    // canonical form. The exchange keeps the originals.
    incoming.url = exchange.target.replace(/\\|(?<=\/\.?)%(?=2e)/gi, encodeURIComponent);
    incoming.headers.host = '';
    void listener(incoming, outgoing);
  };
}

/**
 * Whether a request ends when its client closes the sending side. That does not cancel a request (RFC 9112 §9.6), but a
 * client that has gone looks the same, and a request that waits would not notice for minutes.
 */
export function endsOnHalfClose({ method, kind, admission }: Exchange): boolean {
  // A client that wants its response closes right after the request, and one that gives up does so later.
  if (method === 'GET' && admission?.isBacklogged) return true;
  return isWatch(kind);
}

function watchHalfClose(socket: Socket, outgoing: ServerResponse, exchange: Exchange): void {
  const onEnd = () => {
    if (endsOnHalfClose(exchange) && !outgoing.writableEnded) socket.destroySoon();
  };
  if (socket.readableEnded) onEnd();
  else socket.once('end', onEnd);
  outgoing.once('close', () => socket.off('end', onEnd));
}

function openExchange(incoming: IncomingMessage, outgoing: ServerResponse): Exchange {
  const { method = 'GET' } = incoming;
  const sent = escapeNonAscii(incoming.url ?? '/');
  const target = sent.startsWith('/') ? sent : targetOfUrl(sent);
  const gone = new Cancellation();
  outgoing.once('close', () => {
    if (!outgoing.writableFinished) gone.cancel();
  });
  return {
    method,
    target,
    kind: kindOf(method, target),
    prefix: '',
    headers: reusedHeaders(incoming.socket, incoming.rawHeaders),
    clientAddress: incoming.socket.remoteAddress?.replace(/^::ffff:/, '') ?? '',
    localAddress: incoming.socket.localAddress,
    protocol: `HTTP/${incoming.httpVersion}`,
    gone,
    body: NO_BODY,
    responseBytes: undefined,
    streamEnd: undefined,
    openBody: () => (hasBody(incoming) ? incoming : undefined),
    toResponse: lazyResponse,
  };
}

const previousHeaders = new WeakMap<object, HeaderList>();

/** Returns the same list while a connection repeats its headers, because later layers memoize by its identity. */
export function reusedHeaders(connection: object, headers: HeaderList): HeaderList {
  const previous = previousHeaders.get(connection);
  if (previous?.length === headers.length && previous.every((part, i) => part === headers[i]))
    return previous;
  previousHeaders.set(connection, headers);
  return headers;
}

function send(
  outgoing: ServerResponse,
  response: UpstreamResponse,
  exchange?: Exchange,
): Promise<void> | undefined {
  if (outgoing.destroyed) return isBuffered(response) ? undefined : response.body.cancel();
  if (isBuffered(response)) {
    const hasLength = outgoing.req.method !== 'HEAD' && response.status !== 204 && response.status !== 304;
    outgoing.writeHead(
      response.status,
      hasLength ? withLength(response.headers, response.body.length) : [...response.headers],
    );
    if (!hasLength || fitsOneWrite(outgoing.req.socket, response.body.length)) outgoing.end(response.body);
    else void writeSlices(sinkOf(outgoing), response.body).then(endOf(outgoing));
    return undefined;
  }
  outgoing.writeHead(response.status, [...response.headers]);
  outgoing.flushHeaders();
  return pump(response, outgoing, exchange);
}

function sinkOf(outgoing: ServerResponse) {
  return socketSink(outgoing.req.socket, (slice, written) => outgoing.write(slice, written));
}

function endOf(outgoing: ServerResponse): () => void {
  return () => void (outgoing.destroyed || outgoing.end());
}

export function withLength(headers: readonly string[], length: number): string[] {
  const list = headers.slice();
  for (let i = 0; i < list.length; i += 2)
    if (list[i]?.length === 14 && list[i]?.toLowerCase() === 'content-length') return list;
  list.push('Content-Length', String(length));
  return list;
}

/** A response, a socket or an HTTP/2 stream. */
interface Sink {
  on(event: 'close', listener: () => void): unknown;
  off(event: 'close', listener: () => void): unknown;
}

/**
 * Copies a body with backpressure until it ends or the client disconnects. What waits ahead of the client is charged
 * meanwhile.
 *
 * @param write returns a promise if the next part must wait. It must resolve when the sink closes.
 * @throws the upstream stream's error
 */
export async function copyBody(
  { body, bufferedBytes = 0 }: StreamedResponse,
  sink: Sink,
  write: (part: Uint8Array) => Promise<void> | undefined,
): Promise<void> {
  const reader = body.getReader();
  let isOver = false;
  const onClose = () => {
    isOver = true;
    // The stream is being discarded, so its errors are irrelevant.
    reader.cancel().catch(() => undefined);
  };
  const ahead = ledger.charge('response', bufferedBytes);
  // No frame may keep the part while it is written, because the writer can exchange it for an equal one.
  const copyPart = () =>
    reader.read().then(({ done, value }) => {
      isOver ||= done;
      if (isOver || !value?.length) return undefined;
      // The agent keeps one window filled.
      ahead.resize(Math.max(ahead.bytes - value.length, Math.min(ahead.bytes, WINDOW_BYTES)));
      return write(value);
    });
  sink.on('close', onClose);
  try {
    while (!isOver) await copyPart();
  } finally {
    ahead.release();
    sink.off('close', onClose);
  }
}

/** An upstream failure destroys the response so that the client detects truncation. */
async function pump(
  response: StreamedResponse,
  outgoing: ServerResponse,
  exchange?: Exchange,
): Promise<void> {
  const sink = sinkOf(outgoing);
  try {
    await copyBody(response, outgoing, (part) => {
      if (exchange !== undefined) exchange.streamedBytes = (exchange.streamedBytes ?? 0) + part.length;
      if (!fitsOneWrite(outgoing.req.socket, part.length)) return writeSlices(sink, part);
      return void outgoing.write(part);
    });
    if (!outgoing.destroyed) outgoing.end();
  } catch {
    outgoing.destroy();
  }
}

function hasBody(incoming: IncomingMessage): boolean {
  const length = incoming.headers['content-length'];
  if (length === '0') return false;
  return length !== undefined || incoming.headers['transfer-encoding'] !== undefined;
}
