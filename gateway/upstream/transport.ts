/** The transport interface: sends one request to one agent, without routing or retries. */

import { CLUSTER_HEADER } from '../../shared/cluster-identity.ts';
import { IGNORED, LOOKUP_HEADER } from '../../shared/consumers/header.ts';
import { CONNECTION_LIMIT_HEADER } from '../../shared/http/connection-limit.ts';
import { REQUEST_ID_HEADER } from '../../shared/http/request-id.ts';
import { type HeaderList, headerOf, type RequestBody, type UpstreamResponse } from '../http/message.ts';

export interface UpstreamRequest {
  readonly method: string;
  /** Path and query, sent verbatim. */
  readonly target: string;
  /** End-to-end headers only. The transport adds Host and framing headers. */
  readonly headers: HeaderList;
  /**
   * Sent as a header (see `allHeaders`). It is separate so that the other headers' encoding can be cached.
   */
  readonly requestId?: string | undefined;
  /** See `DIGEST_HEADER`. A transport may ignore it. */
  readonly digest?: string | undefined;
  readonly body: RequestBody;
  /** 'whole' buffers the response up to the transport's limit; 'stream' forwards it immediately. */
  readonly delivery: 'whole' | 'stream';
  /** Whether a large 200 response that does not fit into memory gets the body `DROPPED`. A transport may ignore it. */
  readonly mayDrop?: boolean | undefined;
  /** Selects the connection pool for long-lived requests. */
  readonly isBlockingQuery: boolean;
  /** First-byte timeout; 0 disables it. */
  readonly timeoutMs: number;
  /** Called with an abort function before the request is sent. */
  readonly onStart?: ((abort: (reason: UpstreamError) => void) => void) | undefined;
}

/**
 * - `not-sent`: connecting failed, so the request was definitely not applied.
 * - `broken`: the connection closed before a complete response; the request may have been applied.
 * - `timeout`: the first-byte timeout elapsed; the request may have been applied.
 * - `abandoned`: the gateway aborted it, because the client disconnected or the agent was reported dead.
 * - `over-limit`: not sent, because the Workers invocation has used up its subrequests. No agent is at fault.
 * - `connection-limit`: the agent or a tunnel refused the connection at a limit, without reading the request, or the
 *   gateway had no file descriptor for it.
 */
export type UpstreamErrorKind =
  'not-sent' | 'broken' | 'timeout' | 'abandoned' | 'over-limit' | 'connection-limit';

export class UpstreamError extends Error {
  override readonly name = 'UpstreamError';
  readonly kind: UpstreamErrorKind;

  constructor(kind: UpstreamErrorKind, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.kind = kind;
  }
}

/** Whether the error, or its cause, is the subrequest limit of a Workers invocation. */
export function isOverLimit(error: unknown): boolean {
  if (error instanceof UpstreamError) return error.kind === 'over-limit';
  return error instanceof Error && isOverLimit(error.cause);
}

/** A request that an agent, including Consul, serves without a token or a server. */
export const PING = { method: 'OPTIONS', target: '/v1/status/leader' } as const;

/** The headers over plain HTTP, where an agent cannot tell a gateway by its connection. */
export function allHeaders(request: UpstreamRequest): HeaderList {
  const marked = withLookupMark(request, IGNORED);
  // An agent at its connection limit decides by the first bytes that it receives.
  const headers =
    headerOf(marked, CLUSTER_HEADER) === undefined ? marked : [CONNECTION_LIMIT_HEADER, 'report', ...marked];
  return request.requestId === undefined ? headers : [...headers, REQUEST_ID_HEADER, request.requestId];
}

/** Tells the agent whether to count a read, unless an earlier sender has. */
export function withLookupMark({ method, headers }: UpstreamRequest, mark: string): HeaderList {
  return method !== 'GET' || headerOf(headers, LOOKUP_HEADER) !== undefined
    ? headers
    : [...headers, LOOKUP_HEADER, mark];
}

export interface AgentIdentity {
  readonly url: string;
  /** '' until the agent has been listed. */
  readonly name: string;
  readonly role: 'server' | 'client';
  readonly isLeader: boolean;
}

export interface PoolView {
  nodes(): readonly AgentIdentity[];
  usable(nowMs: number): readonly AgentIdentity[];
  /** Whether the last listing has a live agent at this URL. */
  isAlive(url: string): boolean;
}

/** Neither method rejects. */
export interface PoolStore {
  get(key: string): Promise<Uint8Array | undefined>;
  set(key: string, value: Uint8Array, ttlMs: number): Promise<void>;
}

export interface Transport {
  /** @throws UpstreamError and nothing else */
  send(baseUrl: string, request: UpstreamRequest): Promise<UpstreamResponse>;
  /** The runtime queues requests beyond this number: per invocation on Workers, and otherwise per process. */
  readonly maxConcurrency?: number | undefined;
  /** The blocking query capacity of an agent's multiplexed connection, if it has one. */
  maxBlockingQueries?(baseUrl: string): number | undefined;
  /** Whether an address that an agent advertises leads to that agent. Default: true. */
  canReach?(baseUrl: string): boolean;
  /** Provides the identities against which certificates and destinations are verified. */
  usePool?(pool: PoolView, store?: PoolStore): void;
  /** Drops the connections to an agent that left the pool, once they are idle. */
  forget(baseUrl: string): void;
  close(): Promise<void>;
}
