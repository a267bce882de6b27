/**
 * An HTTP worker thread: it accepts connections, forwards requests to the main thread and writes the
 * responses.
 */

import type { Duplex, Readable } from 'node:stream';
import type { TlsOptions } from 'node:tls';
import { MessageChannel, type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { realEnv, repeat } from '../../../shared/env.ts';
import { type Body, concatChunks } from '../../../shared/http/body.ts';
import { requestMemory } from '../../../shared/http/request-memory.ts';
import { responseMemory } from '../../../shared/http/response-memory.ts';
import { descriptorReserve } from '../../../shared/node/descriptor-reserve.ts';
import { limitThreadMemory } from '../../../shared/node/request-admission.ts';
import { stallPolicy } from '../../../shared/node/stalls.ts';
import { keepTickShape } from '../../../shared/node/v8-tuning.ts';
import { Connection } from '../../../shared/wire/connection.ts';
import { MAX_BODY_BYTES } from '../../../shared/wire/frames.ts';
import { headText, parseHeaders } from '../../../shared/wire/http.ts';
import type { Stream, StreamListener } from '../../../shared/wire/stream.ts';
import { CacheValidityView } from '../../cache/cache-validity.ts';
import { announceListening } from '../../threads.ts';
import { dropRest, isAborted } from '../body.ts';
import { type Listeners, openListeners } from '../listeners.ts';
import { findHeader, type Incoming, type Outgoing, type PeerAddress } from '../message.ts';
import { allowPauses, beginResponse, VALIDITY_HEADER, writeAll, writeResponse } from '../respond.ts';
import { type FromHttpWorker, type HttpWorkerData, NEVER_MS, type ToHttpWorker } from './messages.ts';
import { PortStream, THREAD_WINDOW_BYTES } from './port-stream.ts';
import { type CachedResponse, ResponseCache } from './response-cache.ts';
import { sharedBodies } from './shared-bodies.ts';
import { sharedCounts } from './shared-counts.ts';

const REPORT_INTERVAL_MS = 1000;
/** Other threads and RPC use up descriptors too, while this thread accepts nothing. */
const TRIM_INTERVAL_MS = 250;
const NO_BYTES = new Uint8Array(0);
const PAUSABLE = /^\/v1\/agent\/(?:monitor|metrics\/stream)/;
const BROKEN = '400 Bad Request';
const BUSY = 'Too many requests at once, try again later.';

const { clock } = realEnv;
const task = workerData as HttpWorkerData;
let tls: TlsOptions | undefined = task.tls;
let main = connectToMain();
const shared = sharedBodies();
const responseCache =
  task.cacheValidity && new ResponseCache(new CacheValidityView(task.cacheValidity), clock);

function postToMain(message: FromHttpWorker, ...transferred: MessagePort[]): void {
  parentPort?.postMessage(message, transferred);
}

function connectToMain(): Connection {
  const { port1, port2 } = new MessageChannel();
  const stream = new PortStream(port1);
  const connection = new Connection({
    clock,
    hello: { service: 'http' },
    helloLimitMs: NEVER_MS,
    silenceMs: NEVER_MS,
    closed: () => stream.destroy(),
  });
  connection.start(stream);
  postToMain({ kind: 'requests', port: port2 }, port2);
  return connection;
}

function dispatch(incoming: Incoming, response: Outgoing): void {
  const { method = 'GET', rawHeaders, socket, url = '/' } = incoming;
  const request = [method, url, ...rawHeaders];
  let keep: ReturnType<ResponseCache['prepareStore']> | undefined;
  if (responseCache !== undefined && method === 'GET') {
    const key = request.join('\n');
    const writeCached = ({ body, headers, status }: CachedResponse) =>
      writeResponse(response, status, [...headers], body, body.length);
    if (responseCache.serve(key, writeCached, task.countsLookups ? socket.remoteAddress : undefined)) return;
    keep = responseCache.prepareStore(key, url);
  }
  if (PAUSABLE.test(url)) allowPauses(response);
  const head = headText([`${socket.remoteAddress} ${socket.remotePort}`, ...request]);
  const source = 'body' in incoming ? incoming.body : incoming;
  if (source instanceof Uint8Array) return void forwardToMain(head, source, response, method, { keep });
  const length = findHeader(incoming, 'content-length');
  const isChunked = findHeader(incoming, 'transfer-encoding') !== undefined;
  if (!isChunked && Number(length ?? 0) === 0) forwardToMain(head, NO_BYTES, response, method, { keep });
  else if (!isChunked && Number(length) <= MAX_BODY_BYTES)
    collect(source, (body) => forwardToMain(head, body, response, method));
  else passBody(source, forwardToMain(head, undefined, response, method, { arriving: incoming }));
}

function passBody(source: Readable, stream: Stream): void {
  // After the response has arrived, the rest of the body is discarded.
  source.on('data', (chunk: Buffer) => {
    if (!stream.write(chunk) && !stream.isClosed) source.pause();
  });
  stream.onDrain = () => source.resume();
  source.on('end', () => (isAborted(source) ? stream.cancel() : stream.end()));
  source.on('error', () => stream.cancel());
}

/** Buffers a body. An aborted request is dropped without calling back. */
function collect(source: Readable, onComplete: (body: Uint8Array) => void): void {
  const chunks: Buffer[] = [];
  let size = 0;
  source.on('data', (chunk: Buffer) => {
    chunks.push(chunk);
    size += chunk.length;
  });
  source.on('end', () => isAborted(source) || onComplete(concatChunks(chunks, size)));
  source.on('error', () => undefined);
}

interface ForwardOptions {
  /**
   * A request whose body must be drained first: many clients read no response until they have sent
   * everything.
   */
  readonly arriving?: Incoming;
  /** Caches the response if it arrives in one piece. */
  readonly keep?: ReturnType<ResponseCache['prepareStore']> | undefined;
}

/** @param body undefined if the caller writes the body to the returned stream */
function forwardToMain(
  head: string,
  body: Uint8Array | undefined,
  response: Outgoing,
  method: string,
  { arriving, keep }: ForwardOptions = {},
): Stream {
  if (!main.isUsable || main.isFull) main = connectToMain();
  let isStreamed = false;
  const listener: StreamListener = {
    answered(status, text, body) {
      isStreamed = !(body instanceof Uint8Array);
      const responseBody = body instanceof Uint8Array ? shared(body) : body;
      const headers = parseHeaders(text);
      const at = headers.lastIndexOf(VALIDITY_HEADER);
      if (at !== -1) {
        const [, stamp = ''] = headers.splice(at, 2);
        if (responseBody instanceof Uint8Array)
          keep?.({ status, headers: [...headers], body: responseBody }, stamp);
      }
      const write = () => writeOut(response, method, status, headers, responseBody);
      if (arriving === undefined) write();
      else void dropRest(arriving).then(write);
    },
    closed(error) {
      if (error === undefined) return isStreamed ? countLastWindow(response) : undefined;
      if (error.kind !== 'not-sent' || response.headersSent || response.destroyed) response.destroy();
      else writeResponse(response, 503, ['Connection', 'close'], BUSY, BUSY.length);
    },
  };
  const stream = main.request(head, body ?? NO_BYTES, listener, body !== undefined);
  response.on('close', () => stream.cancel());
  return stream;
}

/** The main thread counts a streamed body only until it has passed on the last byte. */
function countLastWindow(response: Outgoing): void {
  if (response.destroyed) return;
  responseMemory.add(THREAD_WINDOW_BYTES);
  response.once('close', () => responseMemory.add(-THREAD_WINDOW_BYTES));
}

function writeOut(response: Outgoing, method: string, status: number, headers: string[], body: Body): void {
  try {
    if (!(body instanceof Uint8Array)) {
      beginResponse(response, status, headers);
      void writeAll(response, body);
    } else if (method !== 'HEAD') writeResponse(response, status, headers, body, body.length);
    else {
      response.writeHead(status, headers);
      response.end();
    }
  } catch {
    // For example, an invalid configured header. Only this request fails.
    response.destroy();
  }
}

/** Relays a gateway connection's raw bytes to and from the main thread. */
function relayGateway(socket: Duplex & PeerAddress, firstBytes: Buffer): void {
  const { port1, port2 } = new MessageChannel();
  const { remoteAddress, remotePort } = socket;
  postToMain({ kind: 'gateway', port: port2, remoteAddress, remotePort }, port2);
  socket.unshift(firstBytes);
  const stream = new PortStream(port1);
  socket.on('error', () => undefined);
  stream.on('error', () => undefined);
  socket.on('close', () => stream.destroy());
  stream.on('close', () => socket.destroy());
  socket.pipe(stream).pipe(socket);
}

async function run(): Promise<void> {
  const count = sharedCounts(task.counts, task.ownCounts);
  const listeners: Listeners = await openListeners({
    ...task,
    clock,
    tls: () => tls,
    dispatch(incoming, response) {
      try {
        dispatch(incoming, response);
      } catch {
        // For example, a header that cannot be forwarded.
        writeResponse(response, 400, ['Connection', 'close'], BROKEN, BROKEN.length);
      }
    },
    openGateway: relayGateway,
    onLimit: (address) => postToMain({ kind: 'limited', address }),
    sharing: { count },
  });
  parentPort?.on('message', (message: ToHttpWorker) => {
    if (message.kind === 'tls') ({ tls } = message);
    else if (message.kind === 'limit') listeners.setMaxConnectionsPerClient(message.maxConnectionsPerClient);
    else void listeners.close(message.graceMs).then(() => postToMain({ kind: 'closed' }));
  });
  if (responseCache !== undefined)
    repeat(clock, REPORT_INTERVAL_MS, () => {
      const requests = responseCache.takeServed();
      if (requests.length > 0) postToMain({ kind: 'served', requests });
    });
  repeat(clock, TRIM_INTERVAL_MS, () => descriptorReserve.trimSoon());
  announceListening();
}

keepTickShape();
limitThreadMemory(task.memory, task.thread);
stallPolicy.endsAlways = false;
requestMemory.onRefusal = () => postToMain({ kind: 'refused' });
descriptorReserve.join(task.reserve, task.thread);
descriptorReserve.onEvent = (event) => postToMain({ kind: 'reserve', event });
// A rejection terminates the worker, which the main thread detects.
void run();
