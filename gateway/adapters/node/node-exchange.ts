/**
 * Passes requests of node:http and node:http2 to the app through @hono/node-server. Proxied responses are written here,
 * to keep the case of header names, disconnect stalled clients and abort a stream that an agent cut short.
 */

import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { constants, type Http2ServerRequest, type Http2ServerResponse } from 'node:http2';
import { getRequestListener } from '@hono/node-server';
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response';
import { EXCHANGE, type Exchange, type ExchangeBindings, type Fetch } from '../../http/exchange.ts';
import { type HeaderList, NO_BODY, type UpstreamResponse } from '../../http/message.ts';
import { targetOfUrl } from '../../http/target.ts';
import { Cancellation } from '../../upstream/cancellation.ts';
import { isLazy, lazyResponse, partsOf } from './lazy-messages.ts';

type AnyRequest = IncomingMessage | Http2ServerRequest;
type AnyResponse = ServerResponse | Http2ServerResponse;

export type RequestListener = (incoming: AnyRequest, outgoing: AnyResponse) => void;

export function createRequestListener(fetch: Fetch): RequestListener {
  const listener = getRequestListener(
    async (request, { incoming, outgoing }) => {
      const exchange = (incoming as ExchangeBindings)[EXCHANGE];
      try {
        const response = await fetch(request, { [EXCHANGE]: exchange });
        if (!isLazy(response)) return response;
        await send(outgoing, partsOf(response));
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
    // @hono/node-server refuses backslashes, which keys may contain, and hosts that are not in canonical form. The
    // exchange keeps the originals.
    incoming.url = exchange.target.replaceAll('\\', '%5C');
    incoming.headers.host = '';
    void listener(incoming, outgoing);
  };
}

function openExchange(incoming: AnyRequest, outgoing: AnyResponse): Exchange {
  const target = incoming.url ?? '/';
  const gone = new Cancellation();
  outgoing.once('close', () => {
    if (!isResponseComplete(outgoing)) gone.cancel();
  });
  return {
    method: incoming.method ?? 'GET',
    target: target.startsWith('/') ? target : targetOfUrl(target),
    prefix: '',
    headers: headersOf(incoming),
    clientAddress: incoming.socket.remoteAddress?.replace(/^::ffff:/, '') ?? '',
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
function headersOf(incoming: AnyRequest): HeaderList {
  const headers = 'stream' in incoming ? endToEndHeaders(incoming.rawHeaders) : incoming.rawHeaders;
  const connection = ('stream' in incoming && incoming.stream.session) || incoming.socket;
  const previous = previousHeaders.get(connection);
  if (previous?.length === headers.length && previous.every((part, i) => part === headers[i]))
    return previous;
  previousHeaders.set(connection, headers);
  return headers;
}

function send(outgoing: AnyResponse, response: UpstreamResponse): Promise<void> | undefined {
  if (isGone(outgoing)) return response.body instanceof Uint8Array ? undefined : response.body.cancel();
  if (response.body instanceof Uint8Array) {
    const hasLength = outgoing.req.method !== 'HEAD' && response.status !== 204 && response.status !== 304;
    writeHead(
      outgoing,
      response.status,
      hasLength ? withLength(response.headers, response.body.length) : response.headers,
    );
    outgoing.end(response.body);
    if (outgoing.writableLength > 0) guardAgainstStall(outgoing);
    return undefined;
  }
  writeHead(outgoing, response.status, response.headers);
  if (!isHttp2(outgoing)) outgoing.flushHeaders();
  return pump(response.body, outgoing);
}

function writeHead(outgoing: AnyResponse, status: number, headers: readonly string[]): void {
  // Both take a flat list of names and values and keep repeated names; the types of node:http2 don't know it yet.
  if (isHttp2(outgoing))
    outgoing.writeHead(status, sendableHeaders(headers) as unknown as OutgoingHttpHeaders);
  else outgoing.writeHead(status, headers as string[]);
}

function isHttp2(outgoing: AnyResponse): outgoing is Http2ServerResponse {
  return 'stream' in outgoing;
}

/** An HTTP/2 response has no say of its own about that; its stream has. */
function isGone(outgoing: AnyResponse): boolean {
  return isHttp2(outgoing) ? outgoing.stream.destroyed || outgoing.stream.closed : outgoing.destroyed;
}

function withLength(headers: readonly string[], length: number): string[] {
  const list = headers.slice();
  for (let i = 0; i < list.length; i += 2)
    if (list[i]?.length === 14 && list[i]?.toLowerCase() === 'content-length') return list;
  list.push('Content-Length', String(length));
  return list;
}

/** What is given a body piece by piece: a response or a socket. */
interface Sink {
  on(event: 'close' | 'drain', listener: () => void): unknown;
  off(event: 'close' | 'drain', listener: () => void): unknown;
}

/**
 * Copies with back-pressure, until the client is gone.
 *
 * @param write returns false when the client should be waited for
 * @throws what the upstream broke off with
 */
export async function copyBody(
  body: ReadableStream<Uint8Array>,
  sink: Sink,
  write: (part: Uint8Array) => boolean,
): Promise<void> {
  const reader = body.getReader();
  let isGone = false;
  let resume = (): void => undefined;
  const taken = () => resume();
  const leave = () => {
    isGone = true;
    resume();
    // The reader is done for either way; its own complaint tells nobody anything.
    reader.cancel().catch(() => undefined);
  };
  sink.on('close', leave);
  sink.on('drain', taken);
  try {
    for (let part = await reader.read(); !part.done && !isGone; part = await reader.read())
      if (!write(part.value) && !isGone)
        await new Promise<void>((resolve) => {
          resume = resolve;
        });
  } finally {
    sink.off('close', leave);
    sink.off('drain', taken);
  }
}

/** An upstream that breaks off destroys the response, so that the client sees it cut. */
async function pump(body: ReadableStream<Uint8Array>, outgoing: AnyResponse): Promise<void> {
  outgoing.on('drain', () => outgoing.setTimeout(0));
  try {
    await copyBody(body, outgoing, (part) => {
      const isReady = isHttp2(outgoing) ? outgoing.write(part) : outgoing.write(part);
      if (!isReady) guardAgainstStall(outgoing);
      return isReady;
    });
    if (!isGone(outgoing)) outgoing.end();
  } catch {
    // An HTTP/2 stream needs an error code, or a client could take the cut for the end.
    if (isHttp2(outgoing)) outgoing.stream.close(constants.NGHTTP2_INTERNAL_ERROR);
    else outgoing.destroy();
  }
}

/** A cancelled HTTP/2 stream counts as finished, whatever was written, but also as aborted. */
function isResponseComplete(outgoing: AnyResponse): boolean {
  return outgoing.writableFinished && !(isHttp2(outgoing) && outgoing.stream.aborted);
}

/** A client that takes nothing of its answer for so long is cut off: it holds memory and a connection. */
const STALL_MS = 60_000;

/** While something waits to be taken. Every byte that is taken starts the time anew. */
function guardAgainstStall(outgoing: AnyResponse): void {
  if (outgoing.listenerCount('timeout') === 0) outgoing.on('timeout', () => outgoing.destroy());
  outgoing.setTimeout(STALL_MS);
}

function hasBody(incoming: AnyRequest): boolean {
  const length = incoming.headers['content-length'];
  if (length === '0') return false;
  if ('stream' in incoming) return !incoming.stream.endAfterHeaders;
  return length !== undefined || incoming.headers['transfer-encoding'] !== undefined;
}

// Header lists as HTTP/2 has them, to and from those of HTTP/1.1, which agents speak (RFC 9113 §8).

/** What HTTP/2 forbids in a message; it frames and closes by itself. */
const CONNECTION_BOUND: ReadonlySet<string> = new Set([
  'connection',
  'http2-settings',
  'keep-alive',
  'proxy-connection',
  'transfer-encoding',
  'upgrade',
]);

/** A request's headers without pseudo headers; crumbs of a cookie are one header again (§8.2.3). */
export function endToEndHeaders(headers: readonly string[]): string[] {
  const kept: string[] = [];
  let cookieAt = -1;
  for (let i = 0; i < headers.length; i += 2) {
    const name = headers[i] as string;
    const value = headers[i + 1] as string;
    if (name === ':authority') kept.push('host', value);
    if (name.startsWith(':')) continue;
    if (name === 'cookie' && cookieAt !== -1) {
      kept[cookieAt] += `; ${value}`;
      continue;
    }
    if (name === 'cookie') cookieAt = kept.length + 1;
    kept.push(name, value);
  }
  return kept;
}

/** An answer's headers as HTTP/2 may carry them: names in lower case, nothing about the connection. */
export function sendableHeaders(headers: readonly string[]): string[] {
  const kept: string[] = [];
  for (let i = 0; i < headers.length; i += 2) {
    const name = (headers[i] as string).toLowerCase();
    if (!CONNECTION_BOUND.has(name)) kept.push(name, headers[i + 1] as string);
  }
  return kept;
}
