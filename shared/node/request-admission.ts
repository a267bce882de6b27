/** Sizes the ledger, and applies it to the servers of node:http. */

import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { realEnv } from '../env.ts';
import { withDivision } from '../errors.ts';
import { ledger, MAX_UNREAD_BODY_BYTES, MEMORY_EXHAUSTED, requestBytes } from '../load/ledger.ts';
import { MIN_MEMORY_LIMIT_BYTES } from '../load/limits.ts';
import type { Logger } from '../log.ts';
import { connectionOf } from './connection.ts';
import { rejectsMissingHost } from './http1/malformed-requests.ts';
import { memoryLimit } from './memory-limit.ts';

const IDLE_PROCESS_BYTES = 40 * 1024 * 1024;
/** Leaves room for some connections, however many processes share the machine. */
const MIN_TOTAL_BYTES = 32 * 1024 * 1024;
/** Lets small requests, which live on the heap, take half of it. */
const MEMORY_PER_HEAP_BYTE = 1.5;
const WARNING_INTERVAL_MS = 60_000;

/** @param configuredBytes the memory of all `processes` together, or 0 for that of the machine or cgroup */
export function limitRequestMemory(configuredBytes: number, processes = 1): void {
  const bytes = (configuredBytes || memoryLimit()) / processes;
  const primaryBytes = processes > 1 ? IDLE_PROCESS_BYTES / processes : 0;
  ledger.refusal = withDivision(MEMORY_EXHAUSTED, processes);
  ledger.totalBytes = Math.max(MIN_TOTAL_BYTES, bytes - IDLE_PROCESS_BYTES - primaryBytes);
  const heapBytes = process.getBuiltinModule('node:v8').getHeapStatistics().heap_size_limit;
  ledger.heapBytes = heapBytes;
  ledger.limitBytes = Math.max(MIN_MEMORY_LIMIT_BYTES, Math.min(MEMORY_PER_HEAP_BYTE * heapBytes, bytes));
}

/** Most refusals come before the middleware that counts and logs other responses. */
export function reportMemoryRefusals(log: Logger, count: (isRouted: boolean) => void): void {
  let warnedMs = Number.NEGATIVE_INFINITY;
  ledger.onRefusal = (isRouted = false) => {
    count(isRouted);
    const nowMs = realEnv.clock.monotonicMs();
    if (nowMs - warnedMs < WARNING_INTERVAL_MS) return;
    warnedMs = nowMs;
    log.warn('refusing requests at the memory limit; see docs/operate/request-under-load.md#memory');
  };
}

/** What node:http has received on a connection. */
interface Parsing {
  /** The responses that have not closed, each with the function that ends its request. */
  readonly requests: Map<ServerResponse, () => void>;
  /** The latest request, until the chunk with its last byte has been counted. */
  arriving: IncomingMessage | undefined;
  /** Bytes received beyond the parsed requests' heads and announced bodies: the start of the next head. */
  surplusBytes: number;
  readonly stop: () => void;
}

const parsings = new WeakMap<Duplex, Parsing>();

/** Call after node:http has taken over the socket, so that its parser sees each chunk first. */
export function watchParsing(socket: Socket, maxHeaderBytes: number): void {
  const connection = connectionOf(socket);
  const received = (chunk: Buffer): void => {
    if (!parsings.has(socket)) return;
    parsing.surplusBytes += chunk.length;
    if (parsing.arriving?.complete) {
      parsing.arriving = undefined;
      // A chunked body announces no size. It ends with an empty line, which an incomplete head cannot.
      const isAtEnd = chunk.toString('latin1', Math.max(0, chunk.length - 4)) === '\r\n\r\n';
      parsing.surplusBytes = isAtEnd ? 0 : Math.max(0, Math.min(parsing.surplusBytes, chunk.length));
    }
    // The rest of a body may follow its response.
    const bytes = parsing.arriving === undefined ? Math.min(maxHeaderBytes, parsing.surplusBytes) : 1;
    connection.holdPartial(Math.max(0, bytes));
  };
  const stop = (): void => {
    socket.off('data', received).off('close', stop);
    parsings.delete(socket);
    const pending = [...parsing.requests.keys()];
    for (const end of parsing.requests.values()) end();
    parsing.requests.clear();
    if (socket.destroyed) closeQueued(pending);
    else if (pending.length > 0) socket.once('close', () => closeQueued(pending));
  };
  const parsing: Parsing = { requests: new Map(), arriving: undefined, surplusBytes: 0, stop };
  parsings.set(socket, parsing);
  connection.protocol = { drain: () => connection.isIdle && socket.destroySoon() };
  socket.on('data', received).on('close', stop);
}

/** Node.js 22 never closes the responses that wait for their socket, so what they hold would not be released. */
function closeQueued(responses: readonly ServerResponse[]): void {
  for (const response of responses.filter(({ socket }) => socket === null)) {
    response.destroy();
    // Later releases have emitted the event by then.
    process.nextTick(() => response.closed || response.emit('close'));
  }
}

/** Leaves a connection to the protocol to which it has been upgraded, which never lets it be idle and has its own timeouts. */
export function upgraded(socket: Socket): void {
  const connection = connectionOf(socket);
  connection.begin();
  connection.pausableResponses++;
  connection.holdPartial(0);
  parsings.get(socket)?.stop();
}

type RequestListener = (incoming: IncomingMessage, response: ServerResponse) => void;

/** Whether a response has begun on a connection of node:http, so that no other bytes may be written to it. */
export function isResponding(socket: Duplex): boolean {
  return [...(parsings.get(socket)?.requests.keys() ?? [])].some(
    ({ headersSent, writableFinished }) => headersSent && !writableFinished,
  );
}

/** Responds with 503 to the requests that do not fit, and with 400 to those without a host. Their connections need `watchParsing`. */
export function admitting(serve: RequestListener): RequestListener {
  return (incoming, response) => {
    const { rawHeaders, socket, url = '' } = incoming;
    const parsing = parsings.get(socket);
    if (parsing === undefined) return void socket.destroy();
    const bodyBytes = Number(incoming.headers['content-length']) || 0;
    parsing.arriving = incoming;
    parsing.surplusBytes -= headLength(incoming) + bodyBytes;
    const charge = ledger.admitRequest(requestBytes(url, rawHeaders, bodyBytes), url);
    if (charge !== undefined) {
      const connection = connectionOf(socket);
      if (connection.makesRoom) response.shouldKeepAlive = false;
      const end = connection.begin(charge);
      parsing.requests.set(response, end);
      response.once('close', () => parsing.requests.delete(response) && end());
      // A request may wait unread, and node:http would buffer two more chunks for it. Reading the body resumes the socket.
      if (bodyBytes > MAX_UNREAD_BODY_BYTES) socket.pause();
      return rejectsMissingHost(incoming, response) ? undefined : serve(incoming, response);
    }
    // Behind a blocking query, refused requests would pile up.
    if (parsing.requests.size > 0) socket.destroy();
    else response.writeHead(503, ['Connection', 'close', 'Retry-After', '1']).end(ledger.refusal);
  };
}

/** The size of the request line and headers in bytes, assuming one space after each header's colon. */
function headLength({ method = '', rawHeaders, url = '' }: IncomingMessage): number {
  return rawHeaders.reduce((sum, each) => sum + each.length + 2, `${method} ${url} HTTP/1.1\r\n\r\n`.length);
}

/** Serves a request with an empty `Expect` header, as PHP clients send it. Other unknown expectations get 417. */
export function ignoreEmptyExpectation(server: Server): void {
  server.on('checkExpectation', (incoming, response) => {
    if (incoming.headers.expect === '') server.emit('request', incoming, response);
    else response.writeHead(417).end();
  });
}
