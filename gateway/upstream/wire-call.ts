/** One request on a multiplexed connection, until its response has arrived. */

import type { Slots } from '../../shared/collections/slots.ts';
import { type Body, collect } from '../../shared/http/body.ts';
import { admitsResponse } from '../../shared/load/large-reads.ts';
import { ledger } from '../../shared/load/ledger.ts';
import { LARGE_RESPONSE_BYTES } from '../../shared/load/limits.ts';
import { WINDOW_BYTES, type WireError } from '../../shared/wire/frames.ts';
import type { Stream, StreamListener } from '../../shared/wire/stream.ts';
import { discard, type HeaderList, headerOf, isBuffered, type UpstreamResponse } from '../http/message.ts';
import { DROPPED, receivingBytes } from './large-responses.ts';
import { type Transport, UpstreamError, type UpstreamRequest } from './transport.ts';
import { notSent } from './undici-transport.ts';

/** The close reason when an agent sends a normal HTTP response to the upgrade. */
export const HTTP_ONLY = new Error('the agent speaks HTTP only');

/** The close reason when an agent is at its connection limit. Each waiting request gets the agent's response. */
export class Refused extends Error {
  readonly response: UpstreamResponse;

  constructor(response: UpstreamResponse) {
    super('the agent refused the connection');
    this.response = response;
  }
}

/** State shared by the calls of one transport. */
export interface CallHost {
  readonly fallback: Transport;
  readonly responseLimitBytes: number;
  readonly parseHeaders: (text: string) => HeaderList;
  /** The calls that have a deadline. */
  readonly timed: Slots<WireCall>;
}

/** A gateway holds one for each blocking query, so it retains the request only if the HTTP fallback may need it. */
export class WireCall implements StreamListener {
  readonly response: Promise<UpstreamResponse>;
  /** The monotonic deadline for the first byte. */
  deadlineMs = Number.POSITIVE_INFINITY;
  /** Set if the call first has to wait for its connection, whose agent may still decline the upgrade. */
  readonly connecting: { readonly baseUrl: string; readonly request: UpstreamRequest } | undefined;
  isAbandoned = false;
  readonly #host: CallHost;
  readonly #resolve: (response: UpstreamResponse | Promise<UpstreamResponse>) => void;
  readonly #reject: (error: unknown) => void;
  readonly #delivery: UpstreamRequest['delivery'];
  readonly #mayDrop: boolean | undefined;
  #stream: Stream | undefined;
  #slot: number | undefined;
  #abortFallback: ((reason: UpstreamError) => void) | undefined;

  /** @param connectingTo the agent's URL, if the handshake is incomplete */
  constructor(host: CallHost, request: UpstreamRequest, connectingTo: string | undefined) {
    const { promise, resolve, reject } = Promise.withResolvers<UpstreamResponse>();
    this.response = promise;
    this.connecting = connectingTo === undefined ? undefined : { baseUrl: connectingTo, request };
    this.#host = host;
    this.#resolve = resolve;
    this.#reject = reject;
    this.#delivery = request.delivery;
    this.#mayDrop = request.mayDrop;
    request.onStart?.(this.abandon.bind(this));
  }

  /** @param deadlineMs undefined without a timeout */
  sent(stream: Stream, deadlineMs: number | undefined): void {
    this.#stream = stream;
    if (deadlineMs === undefined || stream.isClosed) return;
    this.deadlineMs = deadlineMs;
    this.#slot = this.#host.timed.add(this);
  }

  abandon(reason: UpstreamError): void {
    this.isAbandoned = true;
    (this.#abortFallback ?? this.#reject)(reason);
    this.#stream?.cancel();
  }

  answered(status: number, head: string, body: Body): void {
    this.deadlineMs = Number.POSITIVE_INFINITY;
    const response = { status, headers: this.#host.parseHeaders(head), body } as UpstreamResponse;
    const isSmall = isBuffered(response) && response.body.length <= LARGE_RESPONSE_BYTES;
    if (isSmall || this.#delivery === 'stream') this.#resolve(response);
    else this.#takeLarge(response);
  }

  closed(error: WireError | undefined): void {
    if (this.#slot !== undefined) this.#host.timed.remove(this.#slot);
    if (error?.cause === HTTP_ONLY && this.connecting !== undefined) {
      const { baseUrl, request } = this.connecting;
      const onStart = (abort: (reason: UpstreamError) => void) => {
        this.#abortFallback = abort;
      };
      this.#resolve(this.#host.fallback.send(baseUrl, { ...request, onStart }));
    } else if (error?.cause instanceof Refused) this.#resolve(error.cause.response);
    else if (error !== undefined) this.#reject(upstreamError(error));
  }

  #takeLarge(response: UpstreamResponse): void {
    const { responseLimitBytes } = this.#host;
    const bytes = receivingBytes(lengthOf(response), responseLimitBytes);
    if (this.#mayDrop && response.status === 200 && !admitsResponse(bytes)) {
      this.#resolve({ ...response, body: DROPPED });
      discard(response);
    } else void receiveLarge(response, bytes, responseLimitBytes).then(this.#resolve, this.#reject);
  }
}

/** Buffers a body up to the limit, and counts `bytes` until the response is passed on. */
async function receiveLarge(
  response: UpstreamResponse,
  bytes: number,
  responseLimitBytes: number,
): Promise<UpstreamResponse> {
  const charge = ledger.charge('response', bytes);
  try {
    if (isBuffered(response)) return response;
    // Buffering a body that is known to exceed the limit would only take memory.
    if (lengthOf(response) > responseLimitBytes) return { ...response, bufferedBytes: WINDOW_BYTES };
    const body = await collect(response.body, responseLimitBytes);
    if (body instanceof Uint8Array) return { ...response, body };
    return { ...response, body, bufferedBytes: responseLimitBytes + WINDOW_BYTES };
  } catch (error) {
    throw upstreamError(error as WireError);
  } finally {
    charge.release();
  }
}

/** @returns NaN if it is unknown */
function lengthOf(response: UpstreamResponse): number {
  return isBuffered(response) ? response.body.length : Number(headerOf(response.headers, 'content-length'));
}

let lastError: UpstreamError | undefined;

/** All streams of a connection fail with the same error, which is converted once. */
export function upstreamError(error: WireError): UpstreamError {
  if (lastError?.cause !== error)
    lastError =
      error.kind === 'not-sent'
        ? notSent(error.message, error)
        : new UpstreamError(error.kind, error.message, error);
  return lastError;
}
