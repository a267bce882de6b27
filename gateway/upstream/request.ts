/** A request on its way to the pool: what kind it is, and therefore who gets it and how often. Pure. */

import { DurationSyntaxError, parseDurationMs } from '../../shared/durations.ts';
import { takesRequestId } from '../../shared/request-id.ts';
import { type HeaderList, NO_BODY, type RequestBody, type UpstreamResponse } from '../http/message.ts';
import { queryValue, splitTarget, withoutQuery, withQuery } from '../http/target.ts';
import { LruCache } from '../lru-cache.ts';
import { Cancellation } from './cancellation.ts';
import type { Preference } from './node-pool.ts';

export interface PoolRequest {
  readonly method: string;
  readonly target: string;
  /** End-to-end headers, ready to be sent on. */
  readonly headers: HeaderList;
  readonly body: RequestBody;
  readonly kind: RequestKind;
  /** Ends a read; a write goes on without its client. */
  readonly cancel: Cancellation;
  /** Under which agents apply a write once, however often it comes. */
  readonly requestId?: string | undefined;
  /** How long to look for an agent that can serve it; the setting when absent. 0: one attempt. Milliseconds. */
  readonly retryForMs?: number | undefined;
  /** How long one attempt may take to its first byte; what is usual for its kind when absent. Milliseconds. */
  readonly limitMs?: number | undefined;
}

/**
 * Answers a request. Answers of agents are passed on whatever their status.
 *
 * @throws ConsulError 502 outcome unknown or connection broken, 503 nobody reachable, 504 no answer in time
 */
export type Dispatch<R = PoolRequest> = (request: R) => Promise<UpstreamResponse>;

/** Wraps what answers requests, as undici's interceptors do. */
export type Layer<R = PoolRequest> = (next: Dispatch<R>) => Dispatch<R>;

/** @param layers from the inside out */
export function compose<R>(innermost: Dispatch<R>, ...layers: readonly Layer<R>[]): Dispatch<R> {
  return layers.reduce((next, layer) => layer(next), innermost);
}

export interface RequestKind {
  readonly isRead: boolean;
  readonly prefer: Preference;
  readonly replay: Replay;
  /** 'whole' is collected up to a limit, 'stream' handed on from its first byte. */
  readonly delivery: 'whole' | 'stream';
  readonly blocking: BlockingQuery | undefined;
  /** Identical concurrent requests may share one answer. */
  readonly isShareable: boolean;
  /** Oldest last-known-good answer that the caller accepts, milliseconds; undefined: none. */
  readonly maxStaleMs: number | undefined;
  /** Below `/v1/agent/`: about what an agent knows by itself. */
  readonly isAgentCall: boolean;
}

/**
 * - `always`: applying it twice is the same as once, whatever others do in between; also every read.
 * - `once`: sent under a request ID, with which agents apply it once however often it comes.
 * - `if-not-applied`: only an attempt that certainly changed nothing may be repeated.
 * - `never`: the body can't be sent twice.
 */
export type Replay = 'always' | 'once' | 'if-not-applied' | 'never';

export interface BlockingQuery {
  /** What the caller has seen: an index, or the content hash of a service. */
  readonly seen: string;
  /** The header of an answer that carries the same. Lower case. */
  readonly seenHeader: 'x-consul-index' | 'x-consul-contenthash';
  /** Milliseconds, > 0: the caller's wait, or the default, within the maximum. The agent adds up to a sixteenth. */
  readonly waitMs: number;
}

/** A GET of the gateway's own. */
export function internalRead(target: string, headers: HeaderList, cancel = new Cancellation()): PoolRequest {
  return { method: 'GET', target, headers, body: NO_BODY, kind: kindOf('GET', target), cancel };
}

/** The same request for something else. */
export function redirected(request: PoolRequest, target: string): PoolRequest {
  return { ...request, target, kind: kindOf(request.method, target) };
}

/** The same question with another wait; an agent takes 0 for its default, so at least a millisecond is asked. */
export function withWait(request: PoolRequest, wantedMs: number): PoolRequest {
  const { blocking } = request.kind;
  const waitMs = Math.max(1, Math.round(wantedMs));
  if (blocking === undefined || Math.round(blocking.waitMs) === waitMs) return request;
  const target = withQuery(request.target, 'wait', `${waitMs}ms`);
  return { ...request, target, kind: { ...request.kind, blocking: { ...blocking, waitMs } } };
}

/** The question without its wait: agents answer at once, with the index of now. */
export function withoutWait(request: PoolRequest): PoolRequest {
  return redirected(request, withoutQuery(request.target, 'index', 'wait', 'hash'));
}

/** Longest time an agent may take over a wait: it adds up to a sixteenth (reference §2.3). */
export function longestWaitMs(waitMs: number): number {
  return waitMs * (17 / 16);
}

/** Endless or large answers, handed on as they come. */
const STREAMS = /^\/v1\/(agent\/(monitor|metrics\/stream)|snapshot)$|^\/ui\/|^\/debug\/pprof\//;

/** Answers that differ for each caller, or each time. */
const PERSONAL = /^\/v1\/query\/.+\/(execute|explain)$/;

/** Any agent knows the answer by itself. */
const LOCAL_READS = /^\/v1\/(status\/|catalog\/datacenters$|coordinate\/datacenters$)/;

/** Answers depend on what the agent has seen, so the same agent should go on answering. */
const STICKY_READS = /^\/v1\/(event\/list$|agent\/)/;

/** Hot reads are asked again and again, letter by letter. */
const known = new LruCache<string, RequestKind>(4096);
const MAX_KNOWN_TARGET = 256;

export function kindOf(method: string, target: string): RequestKind {
  if (method !== 'GET' || target.length > MAX_KNOWN_TARGET) return newKindOf(method, target);
  return known.get(target) ?? known.set(target, newKindOf(method, target));
}

function newKindOf(method: string, target: string): RequestKind {
  const { path, query } = splitTarget(target);
  const isRead = READ_METHODS.has(method);
  // An undecodable path or one to be redirected: any agent has the right answer, and nothing is written.
  if (path === undefined)
    return { ...UNSHARED, isRead, prefer: { kind: 'any' }, replay: isRead ? 'always' : 'if-not-applied' };
  const delivery = STREAMS.test(path) ? 'stream' : 'whole';
  const replay = replayOf(method, path);
  const kind: RequestKind = {
    ...UNSHARED,
    isRead,
    prefer: isRead ? readPreference(path, query) : writePreference(path),
    // Write sessions belong to the local datacenter: elsewhere a request ID means nothing.
    replay:
      replay === 'once' && (queryValue(query, 'dc') || queryValue(query, 'datacenter'))
        ? 'if-not-applied'
        : replay,
    delivery,
    isAgentCall: path.startsWith('/v1/agent/'),
  };
  if (method !== 'GET' || !path.startsWith('/v1/') || delivery === 'stream') return kind;
  const isPersonal = PERSONAL.test(path);
  return {
    ...kind,
    blocking: blockingOf(path, query),
    isShareable: !isPersonal && !kind.isAgentCall,
    maxStaleMs: isPersonal ? undefined : maxStaleMs(query),
  };
}

const UNSHARED = {
  delivery: 'whole',
  blocking: undefined,
  isShareable: false,
  maxStaleMs: undefined,
  isAgentCall: false,
} as const;

function readPreference(path: string, query: string): Preference {
  if (!path.startsWith('/v1/')) return { kind: 'stable', key: 'pages' };
  if (LOCAL_READS.test(path)) return { kind: 'any' };
  if (STICKY_READS.test(path)) return { kind: 'stable', key: 'agent' };
  // An agent keeps its cache to itself: the same question must find the same agent to find its answer there.
  if (queryValue(query, 'cached') !== undefined) return { kind: 'stable', key: path };
  return maxStaleMs(query) === undefined ? { kind: 'leader' } : { kind: 'any' };
}

/**
 * At a plain Consul a session without a `Node` belongs to the agent that creates it and dies with that agent. A client
 * agent outlives a leader change, the leader by definition doesn't.
 */
function writePreference(path: string): Preference {
  return path === '/v1/session/create' ? { kind: 'client' } : { kind: 'leader' };
}

/** `stale` accepts any age; `max_stale` > 0 bounds it (reference §2.1). */
function maxStaleMs(query: string): number | undefined {
  const boundMs = durationMs(queryValue(query, 'max_stale') ?? '');
  if (boundMs !== undefined && boundMs > 0) return boundMs;
  return queryValue(query, 'stale') === undefined ? undefined : Number.POSITIVE_INFINITY;
}

const DEFAULT_WAIT_MS = 300_000;
const MAX_WAIT_MS = 600_000;

/** @returns undefined when the query doesn't block, or is malformed: then the agent answers it at once */
function blockingOf(path: string, query: string): BlockingQuery | undefined {
  const isByHash = path.startsWith('/v1/agent/service/');
  const seen = queryValue(query, isByHash ? 'hash' : 'index');
  if (!seen || (!isByHash && !/^0*[1-9]\d*$/.test(seen))) return undefined;
  const wait = queryValue(query, 'wait');
  const requestedMs = wait ? durationMs(wait) : 0;
  if (requestedMs === undefined) return undefined;
  const fallbackMs = path === '/v1/event/list' ? MAX_WAIT_MS : DEFAULT_WAIT_MS;
  const waitMs = requestedMs <= 0 ? fallbackMs : Math.min(requestedMs, MAX_WAIT_MS);
  return { seen, seenHeader: isByHash ? 'x-consul-contenthash' : 'x-consul-index', waitMs };
}

function durationMs(text: string): number | undefined {
  try {
    return text === '' ? undefined : parseDurationMs(text);
  } catch (error) {
    if (error instanceof DurationSyntaxError) return undefined;
    throw error;
  }
}

const READ_METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS']);

/**
 * Writes whose second application does nothing whatever happened in between: what they name is unique for all time, or
 * (TTL updates) is sent again within seconds anyway by the only one who sends it. POSTs that only compute.
 */
const IDEMPOTENT: Readonly<Record<string, RegExp>> = {
  PUT: /^\/v1\/(session\/(destroy|renew)|agent\/check\/(pass|warn|fail|update))\/./,
  DELETE: /^\/v1\/acl\/(token|policy|role|binding-rule)\/./,
  POST: /^\/v1\/(internal\/acl\/authorize$|acl\/rules\/translate$|agent\/connect\/authorize$|discovery-chain\/)/,
};

/**
 * A key written without `cas` is not repeatable by itself: between two applications another client may have written it,
 * and the second would silently undo that. The same holds for registering and deregistering by name. Under a request ID
 * such writes are applied once.
 *
 * @param path decoded
 */
function replayOf(method: string, path: string): Replay {
  if (READ_METHODS.has(method) || IDEMPOTENT[method]?.test(path)) return 'always';
  return takesRequestId(method, path) ? 'once' : 'if-not-applied';
}
