/** Stale-if-error: serves the last successful response to a stale read while no agent responds. */

import { concatChunks } from '../../shared/body.ts';
import type { Clock } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { LruCache } from '../../shared/lru-cache.ts';
import {
  type BufferedResponse,
  isBuffered,
  isRecord,
  parseJson,
  type UpstreamResponse,
  withoutHeaders,
} from '../http/message.ts';
import { hashed } from '../http/secrets.ts';
import { withoutQuery } from '../http/target.ts';
import type { Dispatch, Layer, PoolRequest } from '../upstream/request.ts';
import { isLeadershipLost } from '../upstream/retry-rules.ts';
import { coalescingKey } from './cache-key.ts';
import type { SharedState } from './store.ts';
import type { TokenValidator } from './token-validator.ts';

export interface StaleIfErrorOptions {
  readonly state: SharedState;
  /** How long a stored response may be served; 0 disables the cache. */
  readonly ttlMs: number;
  readonly retryDeadlineMs: number;
  readonly onServed: () => void;
  readonly tokens: Pick<TokenValidator, 'aclsEnabled' | 'revalidate' | 'since'>;
  /** How long a token stays valid while no agent responds. */
  readonly aclCacheTtlMs: number;
  readonly clock: Clock;
}

/** Gateways of different releases share this format through Redis, so the field names are fixed. */
interface StoredHead {
  readonly status: number;
  readonly headers: readonly string[];
  /** Wall-clock time; the gateways' clocks are expected to agree within seconds. */
  readonly storedMs: number;
  /** Stored while ACLs were enabled, so serving it requires a validated token. */
  readonly isGuarded?: boolean;
}

/** How long a read tries the pool before it falls back. */
const RETRY_FOR_MS = 2000;
/** Epochs use the monotonic clock and stored responses the wall clock, and a first read starts both at once. */
const CLOCK_SLACK_MS = 100;
const REWRITE_MS = 1000;
const MAX_KEYS = 10_000;
const MAX_BODY_BYTES = 1024 * 1024;
const LINE_FEED = 0x0a;

/** Tries the pool briefly, then the stored response, then the pool again until the retry deadline. */
export function staleIfError(options: StaleIfErrorOptions): Layer {
  const { clock, retryDeadlineMs, tokens, aclCacheTtlMs, onServed } = options;
  const { evict, store: remember, lookup } = createLastKnownGood(options);
  const retryForMs = Math.min(RETRY_FOR_MS, retryDeadlineMs);
  // With a shorter TTL, the token's validation has expired by the time the fallback is needed.
  const storesWithAcls = options.ttlMs > 0 && aclCacheTtlMs > retryForMs;

  const store = async (request: PoolRequest, key: string, response: UpstreamResponse): Promise<void> => {
    const sinceMs = await tokens.since(request);
    const aclsEnabled = tokens.aclsEnabled();
    const isInEpoch = sinceMs !== undefined && sinceMs <= clock.monotonicMs();
    if (aclsEnabled === false || (aclsEnabled && storesWithAcls && isInEpoch))
      await remember(key, response, aclsEnabled);
  };
  const readWithFallback = async (
    next: Dispatch,
    request: PoolRequest,
    maxStaleMs: number,
  ): Promise<UpstreamResponse> => {
    const key = coalescingKey(withoutQuery(request.target, 'index', 'wait', 'max_stale'), request.headers);
    let response: UpstreamResponse | undefined;
    let failure: ConsulError | undefined;
    try {
      response = await next({ ...request, retryForMs });
      if (!(await isLeadershipLost(response))) {
        if (response.status === 403) await evict(key);
        else void store(request, key, response);
        return response;
      }
    } catch (error) {
      if (!(error instanceof ConsulError)) throw error;
      failure = error;
    }
    const sinceMs = await tokens.since(request);
    const epochAgeMs = sinceMs === undefined ? -1 : clock.monotonicMs() - sinceMs + CLOCK_SLACK_MS;
    const stored = await lookup(key, Math.min(maxStaleMs, epochAgeMs), tokens.aclsEnabled());
    if (stored !== undefined) {
      onServed();
      return stored;
    }
    if (response !== undefined) return response;
    const leftMs = retryDeadlineMs - retryForMs;
    if (leftMs <= 0 || request.cancel.isCancelled) throw failure;
    return next({ ...request, retryForMs: leftMs });
  };
  /** A refusal may be the last sign of a policy edit before an outage, and the token may have other stored responses. */
  const revalidateIfRefused = (request: PoolRequest, response: UpstreamResponse) =>
    response.status === 403 ? tokens.revalidate(request).then(() => response) : response;
  return (next) => (request) => {
    const { maxStaleMs, isStorable } = request.kind;
    const bypasses = maxStaleMs === undefined || !isStorable;
    const pending = bypasses ? next(request) : readWithFallback(next, request, maxStaleMs);
    return storesWithAcls ? pending.then((response) => revalidateIfRefused(request, response)) : pending;
  };
}

export interface LastKnownGood {
  /** Stores a successful response, at most once a second per key. Never rejects. */
  store(key: string, response: UpstreamResponse, aclsEnabled?: boolean): Promise<void>;
  /**
   * Returns a recent enough response with `X-Proconsul-Stale: true` and `Age`.
   *
   * @param aclsEnabled unless true, only responses stored without ACLs are returned
   */
  lookup(key: string, maxStaleMs: number, aclsEnabled?: boolean): Promise<BufferedResponse | undefined>;
  /** Removes the response for all gateways that share the store. Never rejects. */
  evict(key: string): Promise<void>;
}

/** Headers that are regenerated each time the response is served. */
const NOT_STORED: ReadonlySet<string> = new Set([
  'age',
  'date',
  'x-consul-knownleader',
  'x-consul-lastcontact',
]);

export function createLastKnownGood({
  state,
  ttlMs,
  clock,
}: Pick<StaleIfErrorOptions, 'state' | 'ttlMs' | 'clock'>): LastKnownGood {
  /** When each key was last written, so that a hot read doesn't become a hot write. */
  const writtenMs = new LruCache<string, number>(MAX_KEYS);
  return {
    store: async (key, response, aclsEnabled = false) => {
      if (
        ttlMs === 0 ||
        response.status !== 200 ||
        !isBuffered(response) ||
        response.body.length > MAX_BODY_BYTES
      )
        return;
      const nowMs = clock.monotonicMs();
      if (nowMs - (writtenMs.get(key) ?? Number.NEGATIVE_INFINITY) < REWRITE_MS) return;
      writtenMs.set(key, nowMs);
      const headers = withoutHeaders(response.headers, NOT_STORED);
      const head: StoredHead = {
        status: response.status,
        headers,
        storedMs: clock.nowMs(),
        isGuarded: aclsEnabled,
      };
      // A line of JSON, then the body. Keys hold tokens; only their hash leaves the process.
      const line = new TextEncoder().encode(`${JSON.stringify(head)}\n`);
      const stored = concatChunks([line, response.body], line.length + response.body.length);
      await state.set(`lkg:${hashed(key)}`, stored, ttlMs);
    },
    evict: async (key) => {
      writtenMs.delete(key);
      if (ttlMs > 0) await state.delete(`lkg:${hashed(key)}`);
    },
    lookup: async (key, maxStaleMs, aclsEnabled = false) => {
      const nowMs = clock.nowMs();
      const stored = await state.get(`lkg:${hashed(key)}`);
      const lineEnd = stored?.indexOf(LINE_FEED) ?? -1;
      const head = stored === undefined || lineEnd === -1 ? undefined : headOf(stored.subarray(0, lineEnd));
      if (stored === undefined || head === undefined || (head.isGuarded && !aclsEnabled)) return undefined;
      const ageMs = Math.floor(Math.max(0, nowMs - head.storedMs));
      if (ageMs > Math.min(maxStaleMs, ttlMs)) return undefined;
      const contact = ['X-Consul-Knownleader', 'false', 'X-Consul-Lastcontact', String(ageMs)];
      const marks = ['Age', String(Math.floor(ageMs / 1000)), 'X-Proconsul-Stale', 'true'];
      const headers = [...head.headers, ...contact, ...marks];
      return { status: head.status, headers, body: stored.subarray(lineEnd + 1) };
    },
  };
}

/** Treats a malformed entry as a miss, because another gateway version may have written it. */
function headOf(json: Uint8Array): StoredHead | undefined {
  const head = parseJson(new TextDecoder().decode(json));
  if (!isRecord(head)) return undefined;
  const { status, headers, storedMs, isGuarded } = head;
  if (typeof status !== 'number' || typeof storedMs !== 'number' || !Array.isArray(headers)) return undefined;
  return headers.every((part) => typeof part === 'string')
    ? { status, headers, storedMs, isGuarded: isGuarded === true }
    : undefined;
}
