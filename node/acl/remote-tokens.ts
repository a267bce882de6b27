/** Resolves tokens that remote servers store, revalidates them while in use, and applies `down_policy` in outages. */

import { resultWithin } from '../../shared/async/result-within.ts';
import { LruCache } from '../../shared/collections/lru-cache.ts';
import { type Clock, sleep } from '../../shared/env.ts';
import { type ConsulError, toConsulError } from '../../shared/errors.ts';
import { logRetried } from '../../shared/failure-log.ts';
import { PREFETCH_MS, REVALIDATE_MS } from '../../shared/http/permission-epoch.ts';
import type { Logger } from '../../shared/log.ts';
import type { Metrics } from '../lib/metrics.ts';
import { createAuthorizer, type DefaultPolicy } from './authorizer.ts';
import type { AuthorizerCache, ResolvedToken } from './authorizer-cache.ts';
import { type Caller, TRUSTED } from './caller.ts';
import { aclNotFound, type CallerResolver } from './caller-resolver.ts';
import { CACHE_HITS, CACHE_MISSES } from './token-metrics.ts';

export type DownPolicy = 'allow' | 'deny' | 'extend-cache' | 'async-cache';

export type WatchToken = (
  secret: string,
  blocking: { readonly minIndex: number; readonly waitMs: number },
) => Promise<{ readonly value: ResolvedToken | null; readonly meta: { readonly index: number } }>;

export interface RemoteTokensOptions {
  readonly defaultPolicy: DefaultPolicy;
  readonly downPolicy: DownPolicy;
  /** The shortest TTL bounds how long a token outlives failed revalidations. A role TTL of 0 is ignored. */
  readonly tokenTtlMs: number;
  readonly policyTtlMs: number;
  readonly roleTtlMs: number;
  /** Resolves to null if the token does not exist. */
  readonly fetchToken: (secret: string) => Promise<ResolvedToken | null>;
  /** A blocking query for a token of the local datacenter. Without it, busy tokens are polled. */
  readonly watchToken?: WatchToken;
  /** The cache size. Defaults to 16,384. */
  readonly maxTokens?: number;
  readonly authorizers: AuthorizerCache;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics?: Metrics | undefined;
}

/** How long requests wait for a revalidation before they use the cached token. */
const REVALIDATION_TIMEOUT_MS = 1000;
/** How long a request with an unknown token waits for the primary datacenter. */
const PRIMARY_TIMEOUT_MS = 3000;
const MAX_CACHED = 16_384;
/** After this many revalidations in quick succession, a blocking query is cheaper than polling. */
const WATCH_AFTER_POLLS = 4;
const WATCH_WAIT_MS = 10_000;
/** A response outlasts its own wait and the next one, which may be late by a third. */
const WAITS_PER_TTL = 3;
const MAX_WATCHED = 1024;
/** The accessor ID shown in permission errors while the servers are unreachable. */
const DOWN = 'primary-dc-down';

/** Whether `down_policy` chose the caller's permissions, because no server could resolve its token. */
export const isUnresolved = ({ accessor }: Caller): boolean => accessor === DOWN;

interface CacheEntry {
  readonly caller: Caller;
  readonly endsMs: number | undefined;
  readonly fetchedMs: number;
  /** The number of revalidations in quick succession. */
  readonly polls?: number;
  /** When a revalidation last failed. */
  failedMs?: number;
}

interface Watch {
  /** The last response. It is separate from the cache, where a slow poll could overwrite it with older rules. */
  caller?: Caller | undefined;
  /** Until when the last response is used without polling. */
  validUntilMs: number;
  usedMs: number;
}

interface Lookup {
  readonly result: Promise<Caller>;
  readonly startMs: number;
}

export function createRemoteTokens(options: RemoteTokensOptions): CallerResolver {
  const { clock, defaultPolicy, downPolicy, authorizers, log, policyTtlMs, roleTtlMs, tokenTtlMs } = options;
  const ttlMs = Math.min(tokenTtlMs, policyTtlMs, roleTtlMs || tokenTtlMs);
  const cache = new LruCache<string, CacheEntry>(options.maxTokens ?? MAX_CACHED);
  const watches = new Map<string, Watch>();
  const watchWaitMs = Math.min(WATCH_WAIT_MS, Math.floor(ttlMs / WAITS_PER_TTL));
  const inFlight = new Map<string, Lookup>();
  const [hits, misses] = [options.metrics?.counter(CACHE_HITS), options.metrics?.counter(CACHE_MISSES)];
  const denied: Caller = { accessor: DOWN, authorizer: createAuthorizer([], 'deny') };
  const undecided: Caller = { accessor: DOWN, authorizer: createAuthorizer([], defaultPolicy) };

  async function refresh(secret: string): Promise<Caller> {
    const askedMs = clock.monotonicMs();
    let found: ResolvedToken | null;
    try {
      found = await options.fetchToken(secret);
    } catch (thrown) {
      const error = toConsulError(thrown);
      if (error.code === 'acl-disabled')
        return store(secret, { caller: TRUSTED, endsMs: undefined, fetchedMs: askedMs });
      return whileDown(secret, error);
    }
    const previous = cache.get(secret);
    cache.delete(secret);
    if (found === null) throw aclNotFound();
    const isBusy = previous !== undefined && askedMs - previous.fetchedMs < watchWaitMs / 2;
    const polls = isBusy ? (previous.polls ?? 0) + 1 : 0;
    if (isBusy && polls % WATCH_AFTER_POLLS === 0) void watchWhileUsed(secret);
    return store(secret, {
      caller: authorizers.callerOf(found),
      endsMs: found.endsMs,
      fetchedMs: askedMs,
      polls,
    });
  }

  /**
   * Suspends polling while a blocking query is open. A late response does not resume it before the TTL, because polls
   * would queue at the same slow server, and keepalive moves the query off one that hangs. Never rejects.
   */
  async function watchWhileUsed(secret: string): Promise<void> {
    const { watchToken } = options;
    if (watchToken === undefined || watchWaitMs < REVALIDATE_MS) return;
    if (watches.has(secret) || watches.size >= MAX_WATCHED) return;
    const watch: Watch = { validUntilMs: 0, usedMs: clock.monotonicMs() };
    watches.set(secret, watch);
    try {
      for (let minIndex = 0; clock.monotonicMs() - watch.usedMs < watchWaitMs;) {
        const sentMs = clock.monotonicMs();
        const { meta, value } = await watchToken(secret, { minIndex, waitMs: watchWaitMs });
        const fetchedMs = clock.monotonicMs();
        // The leader or the primary datacenter decides whether the token was deleted.
        if (value === null && minIndex > 0) lookUp(secret);
        if (value === null) return;
        // Polling has resumed in the meantime, and may have found newer rules.
        if (fetchedMs >= (minIndex === 0 ? sentMs + watchWaitMs : watch.validUntilMs)) {
          watch.caller = undefined;
          minIndex = 0;
          continue;
        }
        watch.validUntilMs = sentMs + WAITS_PER_TTL * watchWaitMs;
        watch.caller = store(secret, {
          caller: authorizers.callerOf(value),
          endsMs: value.endsMs,
          fetchedMs: Math.min(fetchedMs, sentMs + watchWaitMs),
        });
        minIndex = meta.index;
        // Frequent changes must not cost more than polling.
        const pauseMs = Math.max(0, sentMs + PREFETCH_MS - fetchedMs);
        if (pauseMs > 0) await sleep(clock, pauseMs);
      }
    } catch {
      // The next request polls, and applies `down_policy` if that fails too.
      noteFailure(cache.get(secret));
    } finally {
      watches.delete(secret);
    }
  }

  function store(secret: string, entry: CacheEntry): Caller {
    cache.set(secret, entry);
    return entry.caller;
  }

  function whileDown(secret: string, error: ConsulError): Caller {
    const cached = cache.get(secret);
    if (cached !== undefined) {
      cached.failedMs = clock.monotonicMs();
      if (cached.failedMs - cached.fetchedMs < ttlMs) return cached.caller;
    }
    logRetried(log, 'Error resolving token', error);
    if (downPolicy === 'allow') return { ...TRUSTED, accessor: DOWN };
    if (downPolicy === 'deny') return denied;
    return cached?.caller ?? undecided;
  }

  function lookUp(secret: string): Lookup {
    const pending = inFlight.get(secret);
    if (pending !== undefined) return pending;
    const lookup = {
      startMs: clock.monotonicMs(),
      result: refresh(secret).finally(() => inFlight.delete(secret)),
    };
    // A background lookup has no waiter. It evicts a deleted token, so the next request gets the error.
    lookup.result.catch(() => undefined);
    inFlight.set(secret, lookup);
    return lookup;
  }

  return (secret) => {
    const cached = cache.get(secret);
    (cached === undefined ? misses : hits)?.add();
    if (cached === undefined) return lookUp(secret).result;
    const { fetchedMs, caller, endsMs } = cached;
    if (endsMs !== undefined && endsMs <= clock.nowMs()) throw aclNotFound();
    const nowMs = clock.monotonicMs();
    const watch = watches.get(secret);
    if (watch !== undefined) {
      watch.usedMs = nowMs;
      if (watch.caller !== undefined && nowMs < watch.validUntilMs) return watch.caller;
      if (watch.caller !== undefined) noteFailure(cached);
    }
    const { failedMs } = cached;
    const isUsable = nowMs - fetchedMs < ttlMs || (downPolicy === 'extend-cache' && failedMs !== undefined);
    const sinceAttemptMs = nowMs - (failedMs ?? fetchedMs);
    if (isUsable && sinceAttemptMs < PREFETCH_MS) return caller;
    const { result, startMs } = lookUp(secret);
    if (downPolicy === 'async-cache') return caller;
    if (!isUsable) return result;
    const waitMs = startMs + REVALIDATION_TIMEOUT_MS - nowMs;
    return sinceAttemptMs < REVALIDATE_MS || waitMs <= 0
      ? caller
      : resultWithin(clock, result, waitMs, caller);
  };
}

/**
 * Resolves global tokens that replication has not delivered yet. It caches nothing and ignores `down_policy`, which
 * would revive deleted tokens while the primary datacenter is unreachable.
 */
export function createUnreplicatedTokens({
  fetchToken,
  clock,
  authorizers,
  log,
}: RemoteTokensOptions): CallerResolver {
  return async (secret) => {
    const token = await resultWithin(clock, fetchToken(secret), PRIMARY_TIMEOUT_MS, null).catch(
      (error: unknown) => {
        log.debug('Error resolving token', { error: toConsulError(error).message });
        return null;
      },
    );
    if (token === null || (token.endsMs !== undefined && token.endsMs <= clock.nowMs())) throw aclNotFound();
    return authorizers.callerOf(token);
  };
}

/** Counts a failed or overdue blocking query as a failed revalidation, without postponing the next one. */
function noteFailure(entry: CacheEntry | undefined): void {
  if (entry !== undefined) entry.failedMs ??= entry.fetchedMs;
}
