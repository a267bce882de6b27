/** Sizes `requestMemory`, and applies it to the servers of node:http. */

import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { type Clock, realEnv, repeat } from '../env.ts';
import { withDivision } from '../errors.ts';
import {
  MEMORY_EXHAUSTED,
  MIN_MEMORY_LIMIT_BYTES,
  requestBytes,
  requestMemory,
} from '../http/request-memory.ts';
import type { Logger } from '../log.ts';
import { descriptorReserve } from './descriptor-reserve.ts';
import { rejectsMissingHost } from './http1/malformed-requests.ts';
import { memoryLimit } from './memory-limit.ts';
import { isStalled, STALL_SWEEP_MS } from './stalls.ts';

const IDLE_PROCESS_BYTES = 40 * 1024 * 1024;
/** Leaves room for some connections, however many processes share the machine. */
const MIN_TOTAL_BYTES = 32 * 1024 * 1024;
/** Lets small requests, which live on the heap, take half of it. */
const MEMORY_PER_HEAP_BYTE = 1.5;
/** Agents and gateways have a separate budget for longer bodies. */
const MAX_COUNTED_BODY_BYTES = 64 * 1024;
const WARNING_INTERVAL_MS = 60_000;

/** @param configuredBytes the memory of all `processes` together, or 0 for that of the machine or cgroup */
export function limitRequestMemory(configuredBytes: number, processes = 1): void {
  const bytes = (configuredBytes || memoryLimit()) / processes;
  const primaryBytes = processes > 1 ? IDLE_PROCESS_BYTES / processes : 0;
  requestMemory.refusal = withDivision(MEMORY_EXHAUSTED, processes);
  requestMemory.totalBytes = Math.max(MIN_TOTAL_BYTES, bytes - IDLE_PROCESS_BYTES - primaryBytes);
  const heapBytes = process.getBuiltinModule('node:v8').getHeapStatistics().heap_size_limit;
  requestMemory.heapBytes = heapBytes;
  requestMemory.limitBytes = Math.max(
    MIN_MEMORY_LIMIT_BYTES,
    Math.min(MEMORY_PER_HEAP_BYTE * heapBytes, bytes),
  );
}

/** Most refusals come before the middleware that counts and logs other responses. */
export function reportMemoryRefusals(log: Logger, count: (isRouted: boolean) => void): void {
  let warnedMs = Number.NEGATIVE_INFINITY;
  requestMemory.onRefusal = (isRouted = false) => {
    count(isRouted);
    const nowMs = realEnv.clock.monotonicMs();
    if (nowMs - warnedMs < WARNING_INTERVAL_MS) return;
    warnedMs = nowMs;
    log.warn('refusing requests at the memory limit; see docs/operate/request-under-load.md#memory');
  };
}

/** The memory that one HTTP/1 connection has charged to `requestMemory`. */
interface Account {
  /** The responses that have not closed, with the bytes of their requests. */
  readonly requests: Map<ServerResponse, number>;
  /** The latest request, until the chunk with its last byte has been counted. */
  arriving: IncomingMessage | undefined;
  /** Bytes received beyond the parsed requests' heads and announced bodies: the start of the next head. */
  surplusBytes: number;
  served: number;
  readonly close: () => void;
}

const accounts = new WeakMap<Duplex, Account>();

/**
 * Starts tracking a connection's memory, including request heads that are still incomplete, and ends it if it stalls.
 * Call it after node:http has taken over the socket, so that its parser sees each chunk first.
 */
export function openAccount(socket: Socket, maxHeaderBytes: number, clock: Clock = realEnv.clock): void {
  const sweeps = repeat(clock, STALL_SWEEP_MS, () => {
    if (isStalled(socket, clock.monotonicMs())) socket.destroy();
  });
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
    noteIdleness(socket);
  };
  const close = (): void => {
    socket.off('data', received).off('close', close);
    accounts.delete(socket);
    descriptorReserve.unmarkIdle(socket);
    sweeps.cancel();
    requestMemory.resizeUnparsed(unparsedBytes, 0);
    for (const bytes of account.requests.values()) requestMemory.release(bytes);
    const pending = [...account.requests.keys()];
    account.requests.clear();
    if (socket.destroyed) closeQueued(pending);
    else if (pending.length > 0) socket.once('close', () => closeQueued(pending));
  };
  const account: Account = { requests: new Map(), arriving: undefined, surplusBytes: 0, served: 0, close };
  accounts.set(socket, account);
  socket.on('data', received).on('close', close);
}

/** Node.js 22 never closes the responses that wait for their socket, so what they hold would not be released. */
function closeQueued(responses: readonly ServerResponse[]): void {
  for (const response of responses.filter(({ socket }) => socket === null)) {
    response.destroy();
    // Later releases have emitted the event by then.
    process.nextTick(() => response.closed || response.emit('close'));
  }
}

function noteIdleness(socket: Duplex): void {
  const account = accounts.get(socket);
  if (account === undefined) return;
  const { arriving, requests, served, surplusBytes } = account;
  const isIdle = requests.size === 0 && arriving === undefined && surplusBytes <= 0;
  if (isIdle) descriptorReserve.markIdle(socket, served);
  else descriptorReserve.unmarkIdle(socket);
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
    account.served++;
    account.surplusBytes -= headLength(incoming) + bodyBytes;
    const bytes = requestBytes(url, rawHeaders) + Math.min(bodyBytes, MAX_COUNTED_BODY_BYTES);
    if (requestMemory.admit(bytes, url)) {
      if (requestMemory.isShort && 'encrypted' in socket) response.shouldKeepAlive = false;
      account.requests.set(response, bytes);
      response.once('close', () => {
        if (account.requests.delete(response)) requestMemory.release(bytes);
        noteIdleness(socket);
      });
      return rejectsMissingHost(incoming, response) ? undefined : serve(incoming, response);
    }
    // Behind a blocking query, refused requests would pile up.
    if (account.requests.size > 0) socket.destroy();
    else response.writeHead(503, ['Connection', 'close', 'Retry-After', '1']).end(requestMemory.refusal);
  };
}

/** The size of the request line and headers in bytes, assuming one space after each header's colon. */
function headLength({ method = '', rawHeaders, url = '' }: IncomingMessage): number {
  return rawHeaders.reduce((sum, each) => sum + each.length + 2, `${method} ${url} HTTP/1.1\r\n\r\n`.length);
}
