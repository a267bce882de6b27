/** Classifies requests for admission, routing, retries and caching. */

import { LruCache } from '../../shared/collections/lru-cache.ts';
import { textHash } from '../../shared/collections/text-hash.ts';
import { nameIn, type Subject } from '../../shared/consumers/lookup.ts';
import { DurationSyntaxError, parseDurationMs } from '../../shared/formats/durations.ts';
import type { Idempotency, Operation } from '../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { findOperation, operationFinder } from './find-operation.ts';
import { GATEWAY_OPERATIONS } from './operations.ts';
import { partOf } from './scope.ts';
import { queryValue, splitTarget } from './target.ts';

export interface RequestKind {
  /** Undefined if agents have no such operation. */
  readonly operation: Operation | undefined;
  readonly isRead: boolean;
  readonly prefer: Preference;
  readonly replay: Replay;
  /** From the operation table. `no-key` for a write that the table lacks. */
  readonly idempotency: Idempotency;
  /** From the operation table: whether the response may be stored for an outage. False if the table lacks it. */
  readonly isStorable: boolean;
  /** 'whole' responses are buffered up to a limit; 'stream' responses are forwarded immediately. */
  readonly delivery: 'whole' | 'stream';
  readonly blocking: BlockingQuery | undefined;
  /** Whether a successful response continues until the client disconnects. */
  readonly isEndless: boolean;
  /** Whether identical concurrent requests may be coalesced. */
  readonly isShareable: boolean;
  /** Maximum staleness that the caller accepts; undefined if it accepts none. */
  readonly maxStaleMs: number | undefined;
  /** Whether the path is under `/v1/agent/`, which serves agent-local state. */
  readonly isAgentCall: boolean;
  /** The gateway sends it on no caller's behalf. Without `GATEWAY_TOKEN`, an agent's default token applies to it. */
  readonly isOwn?: true;
  /** Agents below this protocol level would misread it. */
  readonly minLevel?: number;
  /** From the operation table: what the request looks up, if it makes its client a consumer. */
  readonly subject: Subject | undefined;
  /** Whether the query string has `token`. */
  readonly hasTokenParameter: boolean;
}

/**
 * The retry policy:
 * - `always`: reads, and writes that are idempotent even with interleaved writes.
 * - `once`: writes that an idempotency key deduplicates.
 * - `if-not-applied`: retried only if the attempt definitely had no effect.
 * - `never`: the body is a stream and cannot be resent.
 */
export type Replay = 'always' | 'once' | 'if-not-applied' | 'never';

export interface BlockingQuery {
  /** The caller's last index or service content hash. */
  readonly seen: string;
  /** The response header to compare with `seen`. */
  readonly seenHeader: 'x-consul-index' | 'x-consul-contenthash';
  /** The requested or default wait, > 0 and capped at the maximum. Agents add up to 1/16 as jitter. */
  readonly waitMs: number;
  /** The client's own wait, which `withWait` keeps. Undefined if it leaves the wait to the agent. */
  readonly requestedMs: number | undefined;
}

/** A routing preference. All except `only` fall back to the rest of the pool. */
export type Preference =
  /** The leader, then other servers, then clients. */
  | { readonly kind: 'leader' }
  /** The least loaded agent. */
  | { readonly kind: 'any' }
  /** A server, least busy first; a client agent when there is none. */
  | { readonly kind: 'server' }
  /** A client agent, least busy first; a server when there is none. */
  | { readonly kind: 'client' }
  /** Consistent hashing by key, preferring servers. `isLocal` marks state that the agent holds without a leader. */
  | { readonly kind: 'stable'; readonly key: string; readonly isLocal?: true }
  /** This agent and no other. */
  | { readonly kind: 'only'; readonly url: string };

/** Endpoints with unbounded or large responses. */
const STREAMS = /^\/v1\/(agent\/(monitor|metrics\/stream)|snapshot(\/exact)?)$|^\/ui\/|^\/debug\/pprof\//;

/** Endpoints whose responses vary by caller or by call. */
const CALLER_SPECIFIC = /^\/v1\/query\/.+\/(execute|explain)$/;

/** Endpoints that any agent serves without the leader. */
const LOCAL_READS = /^\/v1\/(status\/|catalog\/datacenters$|coordinate\/datacenters$)/;

/** Endpoints that depend on agent-local state and need sticky routing. */
const STICKY_READS = /^\/v1\/(event\/list$|agent\/)/;

const findGatewayOperation = operationFinder(GATEWAY_OPERATIONS);

/** Memoizes the classification of reads with a query string. Without one, classifying costs less than a miss. */
const kindCache = new LruCache<number, { readonly target: string; readonly kind: RequestKind }>(4096);
const MAX_CACHED_TARGET_LENGTH = 256;

export function kindOf(method: string, target: string): RequestKind {
  if (method !== 'GET' || target.length > MAX_CACHED_TARGET_LENGTH || !target.includes('?'))
    return newKindOf(method, target);
  const key = textHash(target);
  const known = kindCache.get(key);
  if (known?.target === target) return known.kind;
  // A substring would retain its whole request.
  const copy = structuredClone(target);
  return kindCache.put(key, { target: copy, kind: newKindOf(method, copy) }).kind;
}

/** Whether the request stays open until something changes, or until its client disconnects. */
export function isWatch({ blocking, isEndless }: RequestKind): boolean {
  return isEndless || blocking !== undefined;
}

function newKindOf(method: string, target: string): RequestKind {
  const { path, query } = splitTarget(target);
  const operation = path === undefined ? undefined : findOperation(method, path);
  return (query === '' && PLAIN_KINDS.get(operation)) || classify(method, path, query, operation);
}

function classify(
  method: string,
  path: string | undefined,
  query: string,
  operation: Operation | undefined,
): RequestKind {
  const isRead = READ_METHODS.has(method);
  const idempotency = isRead ? 'read-only' : (operation?.idempotency ?? 'no-key');
  const replay = REPLAYS[idempotency];
  const hasTokenParameter = queryValue(query, 'token') !== undefined;
  // Any agent rejects or redirects such a path without writing.
  if (path === undefined)
    return { ...UNSHARED, isRead, prefer: { kind: 'any' }, replay, idempotency, hasTokenParameter };
  const delivery = STREAMS.test(path) ? 'stream' : 'whole';
  const isAgentCall = path.startsWith('/v1/agent/');
  const isQuery = method === 'GET' && path.startsWith('/v1/') && delivery === 'whole';
  const isSameForAllCallers = isQuery && !CALLER_SPECIFIC.test(path);
  const blocking = isQuery ? blockingOf(path, query) : undefined;
  const staleMs = maxStaleMs(query);
  return {
    operation,
    isRead,
    prefer: isRead
      ? readPreference(path, query, staleMs !== undefined, blocking !== undefined)
      : writePreference(path),
    replay,
    idempotency,
    // A response to `?changes` is valid only for its `index`.
    isStorable: operation?.storage === 'storable' && queryValue(query, 'changes') === undefined,
    delivery,
    blocking,
    isEndless: (operation ?? findGatewayOperation(method, path))?.isEndless === true,
    isShareable: isSameForAllCallers && !isAgentCall,
    maxStaleMs: isSameForAllCallers ? staleMs : undefined,
    isAgentCall,
    subject: operation && subjectOf(operation, path, query),
    hasTokenParameter,
  };
}

function subjectOf(operation: Operation, path: string, query: string): Subject | undefined {
  const kind = operation.looksUp;
  const name = kind && nameIn(operation, path);
  if (kind === undefined || !name) return undefined;
  return { kind, name, datacenter: partOf('datacenter', query) };
}

const UNSHARED = {
  operation: undefined,
  delivery: 'whole',
  blocking: undefined,
  isEndless: false,
  isStorable: false,
  isShareable: false,
  maxStaleMs: undefined,
  isAgentCall: false,
  subject: undefined,
} as const;

function readPreference(path: string, query: string, isStale: boolean, isBlocking: boolean): Preference {
  if (!path.startsWith('/v1/')) return { kind: 'stable', key: 'pages', isLocal: true };
  if (LOCAL_READS.test(path)) return { kind: 'any' };
  if (STICKY_READS.test(path)) return { kind: 'stable', key: 'agent', isLocal: true };
  // Agent caches are local, so hits require routing the same read to the same agent.
  if (queryValue(query, 'cached') !== undefined) return { kind: 'stable', key: path };
  if (!isStale) return { kind: 'leader' };
  // A client agent forwards a blocking query, which then occupies memory there and on a server.
  return { kind: isBlocking ? 'server' : 'any' };
}

/**
 * In Consul, a session without a `Node` is invalidated when the agent that created it fails. Creating it on a
 * client lets it survive a leader failure.
 */
function writePreference(path: string): Preference {
  return path === '/v1/session/create' ? { kind: 'client' } : { kind: 'leader' };
}

/** `stale` accepts any age, unless a positive `max_stale` bounds it. */
function maxStaleMs(query: string): number | undefined {
  const boundMs = durationMs(queryValue(query, 'max_stale') ?? '');
  if (boundMs !== undefined && boundMs > 0) return boundMs;
  return queryValue(query, 'stale') === undefined ? undefined : Number.POSITIVE_INFINITY;
}

export const DEFAULT_WAIT_MS = 300_000;
const MAX_WAIT_MS = 600_000;

/** @returns undefined for a non-blocking or malformed query, to which the agent responds immediately */
function blockingOf(path: string, query: string): BlockingQuery | undefined {
  const isByHash = path.startsWith('/v1/agent/service/');
  const seen = queryValue(query, isByHash ? 'hash' : 'index');
  if (!seen || (!isByHash && !/^0*[1-9]\d*$/.test(seen))) return undefined;
  const wait = queryValue(query, 'wait');
  const requestedMs = wait ? durationMs(wait) : 0;
  if (requestedMs === undefined) return undefined;
  const fallbackMs = path === '/v1/event/list' ? MAX_WAIT_MS : DEFAULT_WAIT_MS;
  const waitMs = requestedMs <= 0 ? fallbackMs : Math.min(requestedMs, MAX_WAIT_MS);
  return {
    seen,
    seenHeader: isByHash ? 'x-consul-contenthash' : 'x-consul-index',
    waitMs,
    requestedMs: requestedMs > 0 ? waitMs : undefined,
  };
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

/** The virtual agent adds a `floating-key` itself, once it knows that the agents honour it. */
const REPLAYS: Readonly<Record<Idempotency, Replay>> = {
  'read-only': 'always',
  idempotent: 'always',
  key: 'once',
  'idempotent-with-key': 'once',
  'floating-key': 'if-not-applied',
  'no-key': 'if-not-applied',
};

/** Without a query string, the operation alone decides, unless the request names a service to look up. */
const PLAIN_KINDS: ReadonlyMap<Operation | undefined, RequestKind> = new Map(
  Object.values<Operation>(OPERATIONS)
    .filter(({ looksUp }) => looksUp === undefined)
    .map((operation) => [operation, classify(operation.method, operation.route, '', operation)]),
);
