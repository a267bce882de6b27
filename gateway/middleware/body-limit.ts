/**
 * Buffers request bodies so that they can be retried, within a limit per request and a budget for all of them. Unlike
 * Hono's `bodyLimit` it streams a longer body: only the agents know each endpoint's maximum.
 */

import type { Context } from 'hono';
import type { Clock, Timer } from '../../shared/env.ts';
import { badRequest, withDivision } from '../../shared/errors.ts';
import { concatChunks } from '../../shared/http/body.ts';
import { ledger } from '../../shared/load/ledger.ts';
import { LIGHT_CALLER_BODIES } from '../../shared/load/limits.ts';
import type { Logger } from '../../shared/log.ts';
import { createGauge } from '../gauge.ts';
import { exchangeOf, respond } from '../http/context.ts';
import type { Exchange } from '../http/exchange.ts';
import { type HeaderList, headerOf, type RequestBody, textResponse } from '../http/message.ts';
import { callRoute, type Route, type Wrapper } from '../http/route.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { errorHandler } from './error-handler.ts';

/** Large bodies may fill only this share of the budget, so that uploads cannot starve registrations and heartbeats. */
const LARGE_BODY_SHARE = 0.75;
const MAX_DISCARD_BYTES = 64 * 1024 * 1024;
const MAX_DISCARD_MS = 10_000;
const DISCARD_IDLE_MS = 1000;
const METHODS: ReadonlySet<string> = new Set(['PUT', 'POST', 'PATCH', 'DELETE']);

const OVER_BUDGET =
  'The gateway is buffering too many uploads. Retry later, or raise GATEWAY_UPLOAD_BUDGET (-upload-budget).';

export function bodyLimit(
  services: Pick<Upstream, 'settings' | 'isLongRunning' | 'clock'> & { readonly logger: Logger },
): Wrapper {
  const { bodyLimitBytes, dividedAmong, uploadBudgetBytes } = services.settings;
  const overBudget = textResponse(503, withDivision(OVER_BUDGET, dividedAmong), ['Retry-After', '1']);
  const buffered = createGauge(services);
  const errorResponse = errorHandler(services.logger);
  /** A lone upload always fits, even if the budget is below the body limit. */
  const fits = ({ admission }: Exchange, bytes: number, heldBytes: number): boolean => {
    const totalBytes = buffered.total();
    const { share, smallBytes } = admission?.caller.bodyLimits ?? LIGHT_CALLER_BODIES;
    const budget =
      (uploadBudgetBytes || ledger.uploadBudgetBytes) *
      (heldBytes + bytes > smallBytes ? LARGE_BODY_SHARE * share : 1);
    return totalBytes + bytes <= budget || totalBytes <= heldBytes;
  };

  const withUpload = async (next: Route, c: Context, upload: Upload): Promise<Response> => {
    const exchange = exchangeOf(c);
    const share = buffered.open();
    let heldBytes = 0;
    let response: Response;
    try {
      const body = await upload.read(bodyLimitBytes, exchange.headers, (bytes) => {
        if (!fits(exchange, bytes, heldBytes)) return false;
        heldBytes += bytes;
        share.add(bytes);
        return true;
      });
      if (body === undefined) response = respond(exchange, overBudget);
      else {
        exchange.body = body;
        await exchange.admission?.bodyReceived();
        response = await callRoute(next, c).catch((error: unknown) => errorResponse(error, c));
      }
    } finally {
      share.add(-heldBytes);
    }
    if (upload.isComplete && response.status !== 413) return response;
    response.headers.set('Connection', 'close');
    await upload.discard(services.clock);
    return response;
  };

  return (next) => (c) => {
    const exchange = exchangeOf(c);
    const source = METHODS.has(exchange.method) ? exchange.openBody() : undefined;
    if (source === undefined) return next(c);
    if (!(source instanceof Uint8Array) || source.length > bodyLimitBytes)
      return withUpload(next, c, new Upload(source));
    const { length } = source;
    if (!fits(exchange, length, 0)) return Promise.resolve(respond(exchange, overBudget));
    const share = buffered.open();
    share.add(length);
    exchange.body = { kind: 'bytes', bytes: source, isChunked: false };
    const release = () => share.add(-length);
    const pending = callRoute(next, c);
    pending.then(release, release);
    return pending;
  };
}

/** Invariant: after `discard` has begun, the forwarded stream fails. An agent never takes a partial body as complete. */
class Upload {
  isComplete = false;
  #isDiscarded = false;
  readonly #chunks: AsyncIterator<Uint8Array> | Iterator<Uint8Array>;
  #head: Uint8Array[] = [];

  constructor(source: Uint8Array | AsyncIterable<Uint8Array>) {
    this.#chunks = source instanceof Uint8Array ? [source].values() : source[Symbol.asyncIterator]();
  }

  /** @returns undefined if `reserve` refuses */
  async read(
    limitBytes: number,
    headers: HeaderList,
    reserve: (bytes: number) => boolean,
  ): Promise<RequestBody | undefined> {
    const contentLength = headerOf(headers, 'content-length');
    const length = contentLength === undefined ? undefined : Number(contentLength);
    for (let size = 0; size <= limitBytes;) {
      const chunk = await this.#next();
      if (chunk === undefined)
        return {
          kind: 'bytes',
          bytes: concatChunks(this.#head.splice(0), size),
          // Agents ignore some chunked bodies, as Consul does. In-process and HTTP/2 requests have neither header.
          isChunked: headerOf(headers, 'transfer-encoding') !== undefined,
        };
      if (!reserve(chunk.length)) return undefined;
      this.#head.push(chunk);
      size += chunk.length;
    }
    return { kind: 'stream', chunks: this.#forward(), length };
  }

  /** Drops the rest, within bounds: closing a connection with unread data resets it, and the response is lost. */
  async discard(clock: Clock): Promise<void> {
    this.#isDiscarded = true;
    this.#head = [];
    const deadlineMs = clock.monotonicMs() + MAX_DISCARD_MS;
    for (let size = 0; size < MAX_DISCARD_BYTES && clock.monotonicMs() < deadlineMs;) {
      let idle: Timer | undefined;
      const chunk = await new Promise<Uint8Array | undefined>((resolve) => {
        const giveUp = () => resolve(undefined);
        idle = clock.setTimer(DISCARD_IDLE_MS, giveUp);
        this.#next().then(resolve, giveUp);
      });
      idle?.cancel();
      if (chunk === undefined) return;
      size += chunk.length;
    }
  }

  async *#forward(): AsyncGenerator<Uint8Array> {
    for (;;) {
      const chunk = this.#head.shift() ?? (await this.#next());
      if (this.#isDiscarded) throw new Error('the rest of the request body was discarded');
      if (chunk === undefined) return;
      yield chunk;
    }
  }

  async #next(): Promise<Uint8Array | undefined> {
    try {
      const part = await this.#chunks.next();
      if (!part.done) return part.value;
      this.isComplete = true;
      return undefined;
    } catch {
      throw badRequest('The client disconnected while sending the body.');
    }
  }
}
