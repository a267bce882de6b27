/** Writes a reply with one flat header list and one body write. */

import { hash } from 'node:crypto';
import type { Socket } from 'node:net';
import { DIRECTION_STATUS } from '../../shared/http/virtual-agent.ts';
import { LARGE_RESPONSE_BYTES } from '../../shared/load/limits.ts';
import { connectionOf } from '../../shared/node/connection.ts';
import { fitsOneWrite, MIN_SLICE_BYTES, socketSink, writeSlices } from '../../shared/node/response-bodies.ts';
import { DIGEST_HEADER } from '../../shared/wire/http.ts';
import { ChunkedBody, chunksOf, discardBody, type JsonBody } from '../rpc/chunked-body.ts';
import { acceptsGzip, gzipBody } from './compression.ts';
import { Http2Response } from './http2-message.ts';
import { findHeader, type Incoming, type Outgoing, WireResponse } from './message.ts';
import type { Reply, StreamReply, StreamSink } from './reply.ts';

/** Bodies up to this go out in one string together with the header, which saves a gather write. */
const INLINE_BELOW_BYTES = 4096;

const NO_BYTES = new Uint8Array(0);

interface ByteCount {
  countBytes(bytes: number): void;
}

/**
 * @param extra additional header names and values, such as Vary and the configured headers
 * @param mayCompress whether gzip is allowed; true only for API endpoints
 * @param chunked counts the bytes of a chunked body
 */
export function sendReply(
  incoming: Incoming,
  response: Outgoing,
  reply: Reply,
  extra: readonly string[],
  mayCompress: boolean,
  chunked?: ByteCount,
): void {
  if (response.destroyed || response.headersSent) {
    discardBody(reply.body);
    return;
  }
  // A gateway reads a direction itself, whatever its caller accepts.
  const compresses =
    mayCompress && reply.status !== DIRECTION_STATUS && acceptsGzip(findHeader(incoming, 'accept-encoding'));
  const compressed = compresses ? gzipBody(reply.body) : undefined;
  const known = findHeader(incoming, 'x-proconsul-digest');
  if (compressed === undefined) {
    write(response, reply, reply.body, extra, known, chunked);
    return;
  }
  const headers = ['Content-Encoding', 'gzip', ...extra];
  if (compressed instanceof Promise)
    compressed.then(
      (bytes) => write(response, reply, bytes, headers, known, chunked),
      () => response.destroy(),
    );
  else write(response, reply, compressed, headers, known, chunked);
}

/** @param known the digest of the response that a gateway holds */
function write(
  response: Outgoing,
  reply: Reply,
  body: JsonBody | string,
  extra: readonly string[],
  known: string | undefined,
  chunked: ByteCount | undefined,
): void {
  if (response.destroyed) {
    discardBody(body);
    return;
  }
  const headers = [...reply.headers, ...extra];
  const isDirect = !(response instanceof WireResponse);
  if (reply.closes === true && isDirect) headers.push('Connection', 'close');
  if (body instanceof ChunkedBody) {
    response.writeHead(reply.status, headers);
    void writeAll(response, chunksOf(body), chunked);
    return;
  }
  const length = typeof body === 'string' ? Buffer.byteLength(body, 'utf8') : body.length;
  if (isDirect) writeResponse(response, reply.status, headers, body, length);
  else if (known !== undefined && reply.status === 200 && typeof body !== 'string') {
    const digest = digestOf(headers, body, known);
    if (digest === known) response.respond(304, [], NO_BYTES, 0);
    else response.respond(200, [...headers, DIGEST_HEADER, digest], body, length);
  } else response.respond(reply.status, headers, body, length);
}

/** Memoized by the identity of the body, which the read cache shares among requests. */
const digests = new WeakMap<Uint8Array, { readonly headers: readonly string[]; readonly digest: string }>();

/**
 * Returns `<hash of the headers>.<hash of the body>`. The body's hash is left out if the body is large and the headers
 * differ from those of `known`. Such a partial digest never causes a 304.
 */
function digestOf(headers: readonly string[], body: Uint8Array, known: string): string {
  const last = digests.get(body);
  if (last?.headers.length === headers.length && last.headers.every((part, i) => part === headers[i]))
    return last.digest;
  const start = `${hash('sha256', JSON.stringify(headers), 'base64url').slice(0, 22)}.`;
  // A result that changed between the last two reads will probably do so again.
  if (body.length > LARGE_RESPONSE_BYTES && known.includes('.') && !known.startsWith(start)) return start;
  const digest = start + hash('sha256', body, 'base64url');
  digests.set(body, { headers, digest });
  return digest;
}

/** @param length body length in bytes */
export function writeResponse(
  response: Outgoing,
  status: number,
  headers: string[],
  body: Uint8Array | string,
  length: number,
): void {
  // On a 304, Content-Length would describe the client's cached copy.
  if (status !== 304) headers.push('Content-Length', String(length));
  response.writeHead(status, headers);
  // HTTP/2 chooses its own slices.
  if (length > MIN_SLICE_BYTES && response.socket && !fitsOneWrite(response.socket, length))
    void writeSlices(
      sinkOf(response, response.socket),
      typeof body === 'string' ? Buffer.from(body) : body,
    ).then(endOf(response));
  else if (typeof body === 'string' || length < INLINE_BELOW_BYTES)
    response.end(latin1(body, length), 'latin1');
  else response.end(body);
}

function sinkOf(response: Outgoing, socket: Socket) {
  return socketSink(socket, (slice, written) => response.write(slice, written));
}

function endOf(response: Outgoing): () => void {
  return () => void (response.destroyed || response.end());
}

/** Streams with backpressure. On error, aborts the response, which is the only way to signal truncation. */
export async function writeAll(
  response: Outgoing,
  chunks: AsyncIterable<Uint8Array>,
  count?: ByteCount,
): Promise<void> {
  let proceed: () => void = () => undefined;
  response.on('drain', () => proceed());
  response.on('close', () => proceed());
  try {
    for await (const chunk of chunks) {
      if (response.destroyed) return;
      count?.countBytes(chunk.length);
      if (response instanceof Http2Response && !response.mayStall) await response.writePart(chunk);
      else if (response.socket && !fitsOneWrite(response.socket, chunk.length))
        await writeSlices(sinkOf(response, response.socket), chunk);
      else if (!response.write(chunk))
        await new Promise<void>((resolve) => {
          proceed = resolve;
        });
    }
    response.end();
  } catch {
    response.destroy();
  }
}

/**
 * The bytes as a string of characters 0–255. Node joins header and body when both are text and writes them in the
 * body's encoding; a header is Latin-1, so the body has to be as well.
 */
function latin1(body: Uint8Array | string, length: number): string {
  if (typeof body !== 'string')
    return Buffer.from(body.buffer, body.byteOffset, body.byteLength).toString('latin1');
  const isAscii = body.length === length;
  return isAscii ? body : Buffer.from(body, 'utf8').toString('latin1');
}

/** Flushes the headers. node:http's `flushHeaders` would re-encode them as UTF-8. */
export function beginResponse(response: Outgoing, status: number, headers: string[]): void {
  response.writeHead(status, headers);
  response.write(NO_BYTES);
}

/** Flushes the headers and passes the open response to the stream. */
export function sendStream(response: Outgoing, reply: StreamReply, extra: readonly string[]): void {
  beginResponse(response, reply.status, [...reply.headers, ...extra]);
  if (typeof reply.stream !== 'function') {
    void writeAll(response, reply.stream);
    return;
  }
  allowPauses(response);
  const sink: StreamSink = {
    write: (chunk) => !response.destroyed && response.write(chunk),
    onDrain: (drained) => response.on('drain', drained),
    onClose: (closed) => (response.destroyed ? closed() : response.on('close', closed)),
    end: () => response.end(),
    abort: () => response.destroy(),
  };
  reply.stream(sink);
}

/** For the streams of logs and metrics, which skip what their reader misses. A person may be paging through one. */
function allowPauses(response: Outgoing): void {
  const isHttp2 = response instanceof Http2Response;
  if (isHttp2) response.mayStall = true;
  const connection = isHttp2 ? response.connection : response.socket && connectionOf(response.socket);
  if (!connection) return;
  connection.pausableResponses++;
  response.once('close', () => connection.pausableResponses--);
}

/** A redirect like Go's, with a short HTML body for GET only. */
export function redirectReply(method: string, location: string): Reply {
  const headers = ['Location', location];
  if (method === 'GET' || method === 'HEAD') headers.unshift('Content-Type', 'text/html; charset=utf-8');
  const body = method === 'GET' ? `<a href="${htmlEscape(location)}">Moved Permanently</a>.\n\n` : '';
  return { status: 301, headers, body };
}

const HTML: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&#34;',
  "'": '&#39;',
};

function htmlEscape(text: string): string {
  return text.replace(/[&<>"']/g, (c) => HTML[c] ?? c);
}
