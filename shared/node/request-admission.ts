/** Applies `requestMemory` to the servers of node:http and node:http2. */

import type { IncomingMessage, ServerResponse } from 'node:http';
import type { ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { realEnv } from '../env.ts';
import { MEMORY_EXHAUSTED, requestBytes, requestMemory } from '../http/request-memory.ts';
import { rejectsMissingHost } from './http1/malformed-requests.ts';
import { memoryLimit } from './memory-limit.ts';

/** Leaves room for the largest requests, however many share the machine. */
const MIN_LIMIT_BYTES = 128 * 1024 * 1024;
/** Lets small requests, which live on the heap, take half of it. */
const MEMORY_PER_HEAP_BYTE = 1.5;
/** Agents and gateways have a separate budget for longer bodies. */
const MAX_COUNTED_BODY_BYTES = 64 * 1024;
const WARNING_INTERVAL_MS = 60_000;

/**
 * @param warn reports refusals, which come before the access log and the metrics
 * @param parts the number of processes or threads that share the memory
 */
export function limitRequestMemory(warn: (message: string) => void, parts = 1): void {
  let warnedMs = Number.NEGATIVE_INFINITY;
  requestMemory.onRefusal = () => {
    const nowMs = realEnv.clock.monotonicMs();
    if (nowMs - warnedMs < WARNING_INTERVAL_MS) return;
    warnedMs = nowMs;
    warn('refusing requests at the memory limit; see docs/operate/security.md#memory-limits');
  };
  const heapBytes = process.getBuiltinModule('node:v8').getHeapStatistics().heap_size_limit;
  requestMemory.limitBytes = Math.max(
    MIN_LIMIT_BYTES,
    Math.min(MEMORY_PER_HEAP_BYTE * heapBytes, memoryLimit() / parts),
  );
}

/** Responds with 503 unless the request fits. @returns whether to serve it */
export function admitStream(stream: ServerHttp2Stream, target: string, headers: readonly string[]): boolean {
  const bytes = requestBytes(target, headers);
  if (requestMemory.admit(bytes, target)) {
    stream.once('close', () => requestMemory.release(bytes));
    return true;
  }
  stream.on('error', () => undefined);
  // Flow control would let the client keep a response with a body, and so the request, in memory.
  if (!stream.closed) stream.respond({ ':status': 503, 'retry-after': '1' }, { endStream: true });
  return false;
}

interface Account {
  /** Pipelined responses emit no 'close' when their connection ends. */
  readonly requests: Map<ServerResponse, number>;
  /** The latest request, until the chunk with its last byte has been counted. */
  arriving: IncomingMessage | undefined;
  /** The bytes received, less the announced sizes of the parsed requests. */
  surplusBytes: number;
  readonly close: () => void;
}

const accounts = new WeakMap<Duplex, Account>();

/** Counts the incomplete head of a connection that node:http has just taken over. Its parser sees each chunk first. */
export function openAccount(socket: Socket, maxHeaderBytes: number): void {
  let unparsedBytes = 0;
  const received = (chunk: Buffer): void => {
    if (!accounts.has(socket)) return;
    account.surplusBytes += chunk.length;
    if (account.arriving?.complete) {
      account.arriving = undefined;
      // A chunked body announces no size. It ends with an empty line, which an incomplete head cannot.
      const isAtEnd = chunk.toString('latin1', Math.max(0, chunk.length - 4)) === '\r\n\r\n';
      account.surplusBytes = isAtEnd ? 0 : Math.max(0, Math.min(account.surplusBytes, chunk.length));
    }
    const beforeBytes = unparsedBytes;
    unparsedBytes = account.arriving === undefined ? Math.min(maxHeaderBytes, account.surplusBytes) : 0;
    if (!requestMemory.resizeUnparsed(beforeBytes, unparsedBytes)) socket.destroy();
  };
  const close = (): void => {
    socket.off('data', received).off('close', close);
    accounts.delete(socket);
    requestMemory.resizeUnparsed(unparsedBytes, 0);
    for (const bytes of account.requests.values()) requestMemory.release(bytes);
    account.requests.clear();
  };
  const account: Account = { requests: new Map(), arriving: undefined, surplusBytes: 0, close };
  accounts.set(socket, account);
  socket.on('data', received).on('close', close);
}

/** For a connection that has been upgraded to another protocol. */
export function closeAccount(socket: Duplex): void {
  accounts.get(socket)?.close();
}

type RequestListener = (incoming: IncomingMessage, response: ServerResponse) => void;

/** Whether a response has begun on a connection of node:http, so that no other bytes may be written to it. */
export function isResponding(socket: Duplex): boolean {
  return [...(accounts.get(socket)?.requests.keys() ?? [])].some(
    ({ headersSent, writableFinished }) => headersSent && !writableFinished,
  );
}

/** Responds with 503 to the requests that do not fit, and with 400 to those without a host. Their connections need `openAccount`. */
export function admitting(serve: RequestListener): RequestListener {
  return (incoming, response) => {
    const { rawHeaders, socket, url = '' } = incoming;
    const account = accounts.get(socket);
    if (account === undefined) return void socket.destroy();
    const bodyBytes = Number(incoming.headers['content-length']) || 0;
    account.arriving = incoming;
    account.surplusBytes -= headLength(incoming) + bodyBytes;
    const bytes = requestBytes(url, rawHeaders) + Math.min(bodyBytes, MAX_COUNTED_BODY_BYTES);
    if (requestMemory.admit(bytes, url)) {
      account.requests.set(response, bytes);
      response.once('close', () => account.requests.delete(response) && requestMemory.release(bytes));
      return rejectsMissingHost(incoming, response) ? undefined : serve(incoming, response);
    }
    // Behind a blocking query, refused requests would pile up.
    if (account.requests.size > 0) socket.destroy();
    else response.writeHead(503, ['Connection', 'close', 'Retry-After', '1']).end(MEMORY_EXHAUSTED);
  };
}

/** Exact for the usual spacing. */
function headLength({ method = '', rawHeaders, url = '' }: IncomingMessage): number {
  return rawHeaders.reduce((sum, each) => sum + each.length + 2, `${method} ${url} HTTP/1.1\r\n\r\n`.length);
}
