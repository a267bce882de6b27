/** A request to the pool, and the layers that it passes. */

import { Cancellation } from '../../shared/async/cancellation.ts';
import { ConsulError } from '../../shared/errors.ts';
import type { Reader } from '../../shared/load/large-reads.ts';
import { type HeaderList, NO_BODY, type RequestBody, type UpstreamResponse } from '../http/message.ts';
import { DEFAULT_WAIT_MS, kindOf, type RequestKind } from '../http/request-kind.ts';
import { withoutQuery, withQuery } from '../http/target.ts';

export interface PoolRequest {
  readonly method: string;
  readonly target: string;
  /** End-to-end headers to forward. */
  readonly headers: HeaderList;
  readonly body: RequestBody;
  readonly kind: RequestKind;
  /** Cancels a read. Writes continue after the client disconnects. */
  readonly cancel: Cancellation;
  /** The idempotency key of a write. */
  readonly requestId?: string | undefined;
  /** Makes a read conditional. See `DIGEST_HEADER`. */
  readonly digest?: string | undefined;
  /** Set by the virtual agent for a write, which can take several requests. */
  readonly effects?: WriteEffects | undefined;
  /** Overrides the configured retry deadline; 0 allows one attempt. */
  readonly retryForMs?: number | undefined;
  /** Overrides the first-byte timeout of each attempt. */
  readonly limitMs?: number | undefined;
  /** A small read whose client cannot wait for failure detection. It may be hedged to several servers. */
  readonly isUrgent?: boolean | undefined;
  /** A client's read whose large response waits for memory. The gateway's own reads never do. */
  readonly mayWait?: boolean | undefined;
  /** Tells whose read that is. */
  readonly reader?: Reader | undefined;
}

/** The possible side effects of one client write's upstream requests. Mutable, and shared only among those requests. */
export interface WriteEffects {
  /** Requests that are pending, or that ended with an unknown outcome. */
  inDoubt: number;
  /** One of them may have been applied, although it got a response. */
  isPartial: boolean;
}

/**
 * Sends a request and returns the agent's response, with any status.
 *
 * @throws ConsulError 502 for a broken connection or unknown outcome, 503 if no agent is reachable, 504 on
 * timeout
 */
export type Dispatch<R = PoolRequest> = (request: R) => Promise<UpstreamResponse>;

/** Wraps a dispatcher, like an undici interceptor. */
export type Layer<R = PoolRequest> = (next: Dispatch<R>) => Dispatch<R>;

/** Rejects the read of a disconnected caller. It is never delivered, and shared because thousands may leave at once. */
export const CALLER_LEFT = new ConsulError('shutting-down', 503, 'The client disconnected.');

/** @param layers innermost first */
export function compose<R>(innermost: Dispatch<R>, ...layers: (Layer<R> | undefined)[]): Dispatch<R> {
  return layers.reduce<Dispatch<R>>((next, layer) => layer?.(next) ?? next, innermost);
}

/** Builds a gateway-originated GET. */
export function internalRead(target: string, headers: HeaderList, cancel = new Cancellation()): PoolRequest {
  return poolRequest({ method: 'GET', target, headers, body: NO_BODY, kind: kindOf('GET', target), cancel });
}

/** Fills in the optional fields. Layers read and copy requests several times faster if all have the same shape. */
export function poolRequest(given: PoolRequest): Required<PoolRequest> {
  const { method, target, headers, body, kind, cancel, requestId, digest, retryForMs, limitMs } = given;
  const { effects, isUrgent, mayWait, reader } = given;
  return {
    method,
    target,
    headers,
    body,
    kind,
    cancel,
    requestId,
    digest,
    effects,
    retryForMs,
    limitMs,
    isUrgent,
    mayWait,
    reader,
  };
}

/** Copies a request with a new target. */
export function redirected(request: PoolRequest, target: string): PoolRequest {
  return { ...request, target, kind: kindOf(request.method, target) };
}

/** Replaces a blocking query's wait. The minimum is 1 ms, because agents treat 0 as the default. */
export function withWait(request: PoolRequest, wantedMs: number): PoolRequest {
  const { blocking } = request.kind;
  const waitMs = Math.max(1, Math.round(wantedMs));
  if (blocking === undefined || Math.round(blocking.waitMs) === waitMs) return request;
  // A small correction is not worth overriding the agent's `default_query_time`.
  const isDefault = blocking.requestedMs === undefined && blocking.waitMs === DEFAULT_WAIT_MS;
  if (isDefault && Math.abs(DEFAULT_WAIT_MS - waitMs) < 1000) return request;
  const target = withQuery(request.target, 'wait', `${waitMs}ms`);
  return { ...request, target, kind: { ...request.kind, blocking: { ...blocking, waitMs } } };
}

/** Converts a blocking query to a read that returns immediately. */
export function withoutWait(request: PoolRequest): PoolRequest {
  return redirected(request, withoutQuery(request.target, 'index', 'wait', 'hash'));
}

/** Adds the maximum jitter of 1/16 that agents apply to a wait. */
export function longestWaitMs(waitMs: number): number {
  return waitMs * (17 / 16);
}
