/** The transport on Node: undici's dispatcher with keep-alive pools, raw headers in and out, no Request or Response. */

import { Readable } from 'node:stream';
import { buildConnector, type Dispatcher, type Pool } from 'undici';
import { isOutOfDescriptors } from '../../shared/errors.ts';
import { concatChunks } from '../../shared/http/body.ts';
import { admitsResponse } from '../../shared/load/large-reads.ts';
import { type Charge, ledger } from '../../shared/load/ledger.ts';
import { LARGE_RESPONSE_BYTES } from '../../shared/load/limits.ts';
import {
  EMPTY,
  type HeaderList,
  headerOf,
  type RequestBody,
  type UpstreamResponse,
} from '../http/message.ts';
import { AgentConnections, type AgentConnectionsOptions } from './agent-connections.ts';
import { DROPPED, receivingBytes } from './large-responses.ts';
import { allHeaders, type Transport, UpstreamError, type UpstreamRequest } from './transport.ts';

export interface UndiciTransportOptions extends Omit<AgentConnectionsOptions, 'connect'> {
  /** Maximum size of a buffered response. */
  readonly responseLimitBytes: number;
  readonly connectTimeoutMs: number;
  /** Opens connections, with their TLS settings. Default: undici's connector. */
  readonly connect?: buildConnector.connector;
}

/** High-water mark of a response stream. */
const STREAM_BUFFER_BYTES = 256 * 1024;

export function createUndiciTransport(options: UndiciTransportOptions): Transport {
  const agents = new Map<string, AgentConnections>();
  /** Includes those of agents that have left the pool, until their requests end. */
  const open = new Set<AgentConnections>();
  const connect = options.connect ?? buildConnector({ allowH2: false, timeout: options.connectTimeoutMs });
  const poolsOf = (baseUrl: string): AgentConnections => {
    const known = agents.get(baseUrl);
    if (known !== undefined) return known;
    const pools: AgentConnections = new AgentConnections(baseUrl, { ...options, connect }, () => {
      open.delete(pools);
      if (agents.get(baseUrl) === pools) agents.delete(baseUrl);
    });
    open.add(pools);
    agents.set(baseUrl, pools);
    return pools;
  };
  return {
    send: (baseUrl, request) =>
      new Promise((resolve, reject) => {
        const { short, waits } = poolsOf(baseUrl);
        const handler = new ResponseHandler(request, options.responseLimitBytes, resolve, reject);
        dispatch(request.isBlockingQuery ? waits : short, request, handler);
      }),
    forget: (baseUrl) => {
      agents.get(baseUrl)?.drain();
      agents.delete(baseUrl);
    },
    close: async () => {
      await Promise.all([...open].map((pools) => pools.destroy()));
    },
  };
}

function dispatch(pool: Pool, request: UpstreamRequest, handler: ResponseHandler): void {
  try {
    pool.dispatch(
      {
        method: request.method,
        path: request.target,
        headers: headersOf(request) as string[],
        body: bodyOf(request.body),
        headersTimeout: request.timeoutMs,
      },
      handler,
    );
  } catch (error) {
    handler.refuse(error);
  }
}

/** Consul enforces its size limits only on a declared length. */
function headersOf(request: UpstreamRequest): HeaderList {
  const { body } = request;
  const headers = allHeaders(request);
  return body.kind === 'stream' && body.length !== undefined
    ? [...headers, 'Content-Length', `${body.length}`]
    : headers;
}

function bodyOf(body: RequestBody): Uint8Array | Readable | null {
  if (body.kind === 'none') return null;
  if (body.kind === 'bytes') return body.isChunked ? Readable.from([body.bytes]) : body.bytes;
  return Readable.from(body.chunks, { objectMode: false });
}

type Collecting =
  | { readonly stage: 'head' }
  | { readonly stage: 'whole'; readonly chunks: Uint8Array[]; size: number }
  | { readonly stage: 'stream'; readonly sink: ReadableStreamDefaultController<Uint8Array> }
  | { readonly stage: 'done' };

/**
 * Handles undici's callbacks for one request.
 *
 * Invariant: the promise settles exactly once, when the stage becomes 'stream' or 'done'.
 */
class ResponseHandler implements Dispatcher.DispatchHandler {
  readonly #request: UpstreamRequest;
  readonly #limitBytes: number;
  readonly #resolve: (response: UpstreamResponse) => void;
  readonly #reject: (error: UpstreamError) => void;
  #controller: Dispatcher.DispatchController | undefined;
  #abandoned: UpstreamError | undefined;
  #status = 0;
  #headers: string[] = [];
  #collecting: Collecting = { stage: 'head' };
  /** Until the promise settles. */
  #reserved: Charge | undefined;

  constructor(
    request: UpstreamRequest,
    limitBytes: number,
    resolve: (response: UpstreamResponse) => void,
    reject: (error: UpstreamError) => void,
  ) {
    this.#request = request;
    this.#limitBytes = limitBytes;
    this.#resolve = resolve;
    this.#reject = reject;
    request.onStart?.((reason) => this.#abandon(reason));
  }

  /** Reports a synchronous error from the dispatcher. */
  refuse(error: unknown): void {
    this.#fail(new UpstreamError('not-sent', messageOf(error), error));
  }

  onRequestStart(controller: Dispatcher.DispatchController): void {
    this.#controller = controller;
    if (this.#abandoned !== undefined) controller.abort(this.#abandoned);
  }

  onResponseStart(controller: Dispatcher.DispatchController, status: number): void {
    if (status < 200) return;
    this.#status = status;
    this.#headers = decodeHeaders(controller.rawHeaders);
    if (this.#request.delivery === 'stream') this.#beginStream([]);
    else this.#collecting = { stage: 'whole', chunks: [], size: 0 };
  }

  onResponseData(controller: Dispatcher.DispatchController, chunk: Uint8Array): void {
    const now = this.#collecting;
    if (now.stage === 'stream') {
      now.sink.enqueue(chunk);
      if ((now.sink.desiredSize ?? 0) <= 0) controller.pause();
    } else if (now.stage === 'whole') {
      now.chunks.push(chunk);
      now.size += chunk.length;
      const isLarge = now.size > Math.min(LARGE_RESPONSE_BYTES, this.#limitBytes);
      if (isLarge && this.#reserved === undefined && !this.#reserve()) this.#drop(controller);
      else if (now.size > this.#limitBytes) this.#beginStream(now.chunks);
    }
  }

  onResponseEnd(): void {
    const now = this.#collecting;
    this.#collecting = { stage: 'done' };
    this.#release();
    if (now.stage === 'stream') now.sink.close();
    else if (now.stage === 'whole')
      this.#resolve({
        status: this.#status,
        headers: this.#headers,
        body: now.size === 0 ? EMPTY : concatChunks(now.chunks, now.size),
      });
  }

  onResponseError(_controller: Dispatcher.DispatchController, error: Error): void {
    this.#fail(this.#abandoned ?? classify(error, this.#controller !== undefined));
  }

  /** @returns false if the response must be dropped */
  #reserve(): boolean {
    const lengthBytes = Number(headerOf(this.#headers, 'content-length'));
    const bytes = receivingBytes(lengthBytes, this.#limitBytes);
    const mayDrop = this.#request.mayDrop && this.#status === 200 && !(lengthBytes <= LARGE_RESPONSE_BYTES);
    if (mayDrop && !admitsResponse(bytes)) return false;
    this.#reserved = ledger.charge('response', bytes);
    return true;
  }

  #release(): void {
    this.#reserved?.release();
  }

  #drop(controller: Dispatcher.DispatchController): void {
    this.#collecting = { stage: 'done' };
    this.#resolve({ status: this.#status, headers: this.#headers, body: DROPPED });
    controller.abort(new UpstreamError('abandoned', 'the response does not fit into memory'));
  }

  #abandon(reason: UpstreamError): void {
    if (this.#collecting.stage === 'done') return;
    this.#abandoned = reason;
    if (this.#controller !== undefined) this.#controller.abort(reason);
    // The request is still queued. Reject now, and abort it in `onRequestStart`.
    else this.#fail(reason);
  }

  #fail(error: UpstreamError): void {
    const now = this.#collecting;
    this.#collecting = { stage: 'done' };
    this.#release();
    if (now.stage === 'stream') now.sink.error(error);
    else if (now.stage !== 'done') this.#reject(error);
  }

  #beginStream(head: readonly Uint8Array[]): void {
    const body = new ReadableStream<Uint8Array>(
      {
        start: (sink) => {
          this.#collecting = { stage: 'stream', sink };
          for (const chunk of head) sink.enqueue(chunk);
        },
        pull: () => this.#controller?.resume(),
        cancel: () => {
          this.#collecting = { stage: 'done' };
          this.#controller?.abort(new UpstreamError('abandoned', 'the client disconnected'));
        },
      },
      { highWaterMark: STREAM_BUFFER_BYTES, size: (chunk) => chunk?.length ?? 0 },
    );
    const bufferedBytes = head.length === 0 ? 0 : this.#limitBytes + STREAM_BUFFER_BYTES;
    this.#release();
    this.#resolve({ status: this.#status, headers: this.#headers, body, bufferedBytes });
  }
}

/** Decodes headers as latin1, which preserves every byte. */
function decodeHeaders(raw: Dispatcher.DispatchController['rawHeaders']): string[] {
  if (!Array.isArray(raw)) return [];
  return raw.map((part) => (typeof part === 'string' ? part : part.toString('latin1')));
}

function classify(error: Error, wasSent: boolean): UpstreamError {
  const code = 'code' in error ? error.code : undefined;
  if (!wasSent) return notSent(messageOf(error), error);
  if (code === 'UND_ERR_HEADERS_TIMEOUT' || code === 'UND_ERR_BODY_TIMEOUT')
    return new UpstreamError('timeout', messageOf(error), error);
  return new UpstreamError('broken', messageOf(error), error);
}

/** The gateway's own lack of descriptors is no evidence against the agent. */
export function notSent(message: string, error: Error): UpstreamError {
  return isOutOfDescriptors(error)
    ? new UpstreamError('connection-limit', `The gateway has too many open files (${message}).`, error)
    : new UpstreamError('not-sent', message, error);
}

function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  // Connecting to a host with several addresses fails with an AggregateError that has no message of its own.
  if (error.message === '' && error instanceof AggregateError) return error.errors.map(messageOf).join(', ');
  return error.message;
}
