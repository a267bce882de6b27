/**
 * The HTTP/1.1 fast path: serves simple requests one at a time without node:http, with little memory per
 * waiting request. At the first unsupported request, the connection and its unread bytes are handed to
 * node:http.
 */

import type { Socket } from 'node:net';
import { TURN_BATCH } from '../../async/burst-pacer.ts';
import type { Clock, Timer } from '../../env.ts';
import { requestBytes, requestMemory } from '../../http/request-memory.ts';
import { countLargeBuffer, SHORT_IDLE_MS, SMALL_READ_BYTES } from '../connection-memory.ts';
import { ConnectionQueue } from '../connection-queue.ts';
import { descriptorReserve } from '../descriptor-reserve.ts';
import { isStalled, STALL_SWEEP_MS } from '../stalls.ts';
import { REQUEST_TIMEOUT } from './malformed-requests.ts';
import { type HeaderBlock, Http1Parser, type Http1Request } from './parser.ts';

export interface Http1Parts {
  readonly method: string;
  readonly target: string;
  /** Alternating names and values. */
  readonly headers: readonly string[];
  readonly body: Uint8Array | undefined;
  readonly clientAddress: string;
}

/** One request and its response. */
export interface FastExchange {
  /** Whether to close the connection after this response. */
  closesAfter: boolean;
  /** @param sent called once when the response has been sent or has failed, but never before `serve` returns */
  serve(sent: () => void): void;
  /** Whether the request ends when the client closes its sending side. */
  endsOnHalfClose(): boolean;
  /** Called if the connection closes before the response has been sent. */
  abandon(): void;
}

export interface FastPathOptions {
  readonly maxHeaderBytes: number;
  /**
   * Time allowed to receive a request before responding with 408. Capped at one minute. Undefined hands over every
   * request that arrives in several pieces.
   */
  readonly requestTimeoutMs: number | undefined;
  /** How long a connection may be idle between requests. */
  readonly idleMs: number;
  readonly clock: Clock;
  readonly openExchange: (socket: Socket, parts: Http1Parts) => FastExchange;
  /** Takes over a paused socket. `head` is a view of its unread bytes, for protocol detection. */
  readonly handOver: (socket: Socket, head: Uint8Array) => void;
}

export interface FastPath {
  /** Takes over a new connection. */
  accept(socket: Socket): void;
  /** Closes idle connections now, and the others after their current response. */
  close(): void;
  destroyAll(): void;
}

/** Time allowed to receive a request, or to start the first one. Matches node:http's header timeout. */
const RECEIVE_TIMEOUT_MS = 60_000;
/** The socket is paused when pipelined requests exceed this size. */
const MAX_PIPELINED_BYTES = 64 * 1024;
/** Larger headers are parsed for each request, so that an idle connection holds little memory. */
const MAX_KEPT_HEADER_BYTES = 3072;
const refusal = (text: string) =>
  `HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: 1\r\nContent-Length: ${text.length}\r\n\r\n${text}`;

export function createFastPath(options: FastPathOptions): FastPath {
  const shared: Shared = {
    ...options,
    reader: new Http1Parser(options.maxHeaderBytes),
    open: new Set(),
    queue: new ConnectionQueue(),
    isClosing: false,
    receiveTimeoutMs: Math.min(RECEIVE_TIMEOUT_MS, options.requestTimeoutMs ?? RECEIVE_TIMEOUT_MS),
  };
  const sweepMs = Math.min(STALL_SWEEP_MS, shared.receiveTimeoutMs);
  let sweeping: Timer | undefined;
  // After an event loop stall, timers fire before pending data is read. Defer the check until sockets were
  // polled.
  const sweep = () => {
    const nowMs = options.clock.monotonicMs();
    sweeping = options.clock.setTimer(0, () => {
      sweeping = undefined;
      for (const connection of shared.open) connection.sweep(nowMs);
      schedule();
    });
  };
  const schedule = () => {
    if (sweeping === undefined && shared.open.size > 0) sweeping = options.clock.setTimer(sweepMs, sweep);
  };
  return {
    accept: (socket) => {
      shared.open.add(new Http1Connection(socket, shared));
      schedule();
    },
    close: () => {
      shared.isClosing = true;
      for (const connection of [...shared.open]) connection.closeWhenIdle();
    },
    destroyAll: () => {
      sweeping?.cancel();
      for (const connection of [...shared.open]) connection.destroy();
    },
  };
}

interface Shared extends FastPathOptions {
  readonly reader: Http1Parser;
  readonly open: Set<Http1Connection>;
  readonly queue: ConnectionQueue;
  isClosing: boolean;
  readonly receiveTimeoutMs: number;
}

const CONNECTION = Symbol('fast path connection');

interface Http1Socket extends Socket {
  [CONNECTION]?: Http1Connection | undefined;
}

/**
 * Invariant: `#exchange` is the in-flight request; `#unread` holds pipelined bytes or an incomplete request.
 */
class Http1Connection {
  readonly #socket: Http1Socket;
  readonly #shared: Shared;
  readonly #clientAddress: string;
  #exchange: FastExchange | undefined;
  #unread: Buffer | undefined;
  /** The headers of the last request, unless they were large. */
  #block: HeaderBlock | undefined;
  #requests = 0;
  #pipelined = 0;
  /** Whether the next pipelined request waits for its turn. `#exchange` is then complete. */
  #isYielding = false;
  #hasLargeBuffer = false;
  /** When the connection became idle, or the incomplete request began. */
  #sinceMs: number;
  /** Reserved in `requestMemory` for `#exchange` and for `#unread`. */
  #admittedBytes = 0;
  #unparsedBytes = 0;

  constructor(socket: Http1Socket, shared: Shared) {
    this.#socket = socket;
    this.#shared = shared;
    this.#clientAddress = socket.remoteAddress?.replace(/^::ffff:/, '') ?? '';
    this.#sinceMs = shared.clock.monotonicMs();
    socket[CONNECTION] = this;
    // Shared listeners avoid allocating closures for each of tens of thousands of connections.
    socket.on('end', onEnd).on('error', onError).on('close', onClose);
    // A TLS connection was queued for its handshake.
    if ('encrypted' in socket) this.#start();
    else shared.queue.addPlain(this.#clientAddress, () => this.#start());
    descriptorReserve.markIdle(socket, 0);
  }

  #start(): boolean {
    if (this.#socket.writable) this.#socket.on('data', onData).resume();
    return this.#socket.writable;
  }

  receive(chunk: Buffer): void {
    descriptorReserve.unmarkIdle(this.#socket);
    if (chunk.length > SMALL_READ_BYTES && !this.#hasLargeBuffer && 'encrypted' in this.#socket) {
      this.#hasLargeBuffer = true;
      countLargeBuffer(this.#socket);
    }
    if (this.#unread === undefined && this.#exchange === undefined)
      this.#sinceMs = this.#shared.clock.monotonicMs();
    const bytes = this.#unread === undefined ? chunk : Buffer.concat([this.#unread, chunk]);
    this.#unread = bytes;
    if (this.#exchange === undefined) this.#next(bytes);
    else if (bytes.length > MAX_PIPELINED_BYTES) this.#socket.pause();
    this.#countMemory();
  }

  /** The client has closed its sending side. The connection closes after the requests that it has already sent. */
  end(): void {
    if (this.#exchange === undefined) this.#socket.end();
    else if (!this.#isYielding && this.#exchange.endsOnHalfClose()) this.#socket.destroySoon();
  }

  closed(): void {
    descriptorReserve.unmarkIdle(this.#socket);
    this.#shared.open.delete(this);
    this.#exchange?.abandon();
    this.#exchange = undefined;
    this.#unread = undefined;
    this.#countMemory();
  }

  closeWhenIdle(): void {
    if (this.#exchange === undefined) this.#socket.destroySoon();
    else this.#exchange.closesAfter = true;
  }

  destroy(): void {
    this.#socket.destroy();
  }

  sweep(nowMs: number): void {
    if (isStalled(this.#socket, nowMs)) {
      this.#socket.destroy();
      return;
    }
    if (this.#exchange !== undefined) return;
    const { idleMs, receiveTimeoutMs } = this.#shared;
    const limitMs = this.#unread === undefined && this.#requests > 0 ? idleMs : receiveTimeoutMs;
    const isDispensable = this.#unread === undefined && this.#shouldMakeRoom();
    if (nowMs - this.#sinceMs < (isDispensable ? SHORT_IDLE_MS : limitMs)) return;
    if (this.#unread !== undefined) this.#socket.write(REQUEST_TIMEOUT);
    this.#socket.destroySoon();
  }

  #shouldMakeRoom(): boolean {
    return 'encrypted' in this.#socket && requestMemory.isShort;
  }

  #countMemory(): void {
    if (this.#exchange === undefined) this.#release();
    const beforeBytes = this.#unparsedBytes;
    this.#unparsedBytes = this.#unread?.length ?? 0;
    if (!requestMemory.resizeUnparsed(beforeBytes, this.#unparsedBytes)) this.#stop();
  }

  #release(): void {
    requestMemory.release(this.#admittedBytes);
    this.#admittedBytes = 0;
  }

  /** Serves nothing further, and closes once what has been written is sent. */
  #stop(): void {
    this.#unread = undefined;
    this.#socket.off('data', onData).destroySoon();
  }

  #next(bytes: Buffer): void {
    const request = this.#shared.reader.read(bytes, this.#block);
    const waitsForRest = this.#shared.requestTimeoutMs !== undefined;
    if (request === 'unsupported' || (request === 'incomplete' && !waitsForRest)) {
      // An ended socket cannot take its bytes back. The client sees that the request got no response.
      if (!this.#socket.readableEnded) this.#handOver(bytes);
      return;
    }
    if (request === 'incomplete') {
      if (bytes === this.#unread && this.#socket.isPaused()) this.#socket.resume();
      return;
    }
    this.#unread = request.end === bytes.length ? undefined : bytes.subarray(request.end);
    this.#serve(request, bytes);
  }

  #serve(request: Http1Request, bytes: Buffer): void {
    const body =
      request.end === request.bodyStart ? undefined : bytes.subarray(request.bodyStart, request.end);
    const { method, target, headers } = request;
    const neededBytes = requestBytes(target, headers) + (body?.length ?? 0);
    if (!requestMemory.admit(neededBytes, target)) {
      this.#socket.write(refusal(requestMemory.refusal));
      this.#stop();
      return;
    }
    this.#admittedBytes = neededBytes;
    const exchange = this.#shared.openExchange(this.#socket, {
      method,
      target,
      headers,
      body,
      clientAddress: this.#clientAddress,
    });
    exchange.closesAfter =
      request.block.isLast || this.#shared.isClosing || (this.#requests === 0 && this.#shouldMakeRoom());
    this.#exchange = exchange;
    this.#requests++;
    this.#block = request.block.bytes.length > MAX_KEPT_HEADER_BYTES ? undefined : request.block;
    exchange.serve(() => this.#onResponseSent(exchange));
  }

  #onResponseSent(exchange: FastExchange): void {
    if (this.#exchange !== exchange) return;
    const socket = this.#socket;
    // Apply backpressure to a client that pipelines requests without reading responses.
    if (socket.writableNeedDrain && this.#unread !== undefined && !exchange.closesAfter) {
      socket.once('drain', () => this.#onResponseSent(exchange));
      return;
    }
    this.#isYielding = this.#unread !== undefined && ++this.#pipelined % TURN_BATCH === 0;
    if (this.#isYielding) {
      setImmediate(() => this.#onResponseSent(exchange));
      return;
    }
    this.#exchange = undefined;
    this.#release();
    this.#sinceMs = this.#shared.clock.monotonicMs();
    if (exchange.closesAfter) {
      this.#stop();
      return;
    }
    if (this.#unread === undefined) descriptorReserve.markIdle(socket, this.#requests);
    else this.#next(this.#unread);
    this.#countMemory();
    // A request that completes within this turn does not wait, so it gets its response.
    if (socket.readableEnded) setImmediate(() => this.end());
    if (this.#exchange === undefined && socket.isPaused() && socket[CONNECTION] === this) socket.resume();
  }

  #handOver(bytes: Buffer): void {
    const socket = this.#socket;
    this.#shared.open.delete(this);
    socket.off('data', onData).off('end', onEnd).off('error', onError).off('close', onClose);
    socket[CONNECTION] = undefined;
    this.#unread = undefined;
    this.#block = undefined;
    socket.pause();
    socket.unshift(bytes);
    this.#shared.handOver(socket, bytes);
  }
}

function onData(this: Http1Socket, chunk: Buffer): void {
  this[CONNECTION]?.receive(chunk);
}

function onEnd(this: Http1Socket): void {
  this[CONNECTION]?.end();
}

function onError(this: Http1Socket): void {
  this.destroy();
}

function onClose(this: Http1Socket): void {
  this[CONNECTION]?.closed();
}
