/** Resolves tokens that remote servers store, revalidates them while in use, and applies `down_policy` in outages. */

import type { Clock } from '../../shared/env.ts';
import { type ConsulError, toConsulError } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import { LruCache } from '../../shared/lru-cache.ts';
import { PREFETCH_MS, REVALIDATE_MS } from '../../shared/permission-epoch.ts';
import { createAuthorizer, type DefaultPolicy } from './authorizer.ts';
import type { AuthorizerCache, ResolvedToken } from './authorizer-cache.ts';
import { type Caller, TRUSTED } from './caller.ts';
import { aclNotFound, type CallerResolver } from './caller-resolver.ts';

export type DownPolicy = 'allow' | 'deny' | 'extend-cache' | 'async-cache';

export interface RemoteTokensOptions {
  readonly defaultPolicy: DefaultPolicy;
  readonly downPolicy: DownPolicy;
  /** The shortest TTL bounds how long a token outlives failed revalidations. A role TTL of 0 is ignored. */
  readonly tokenTtlMs: number;
  readonly policyTtlMs: number;
  readonly roleTtlMs: number;
  /** Resolves to null if the token does not exist. */
  readonly fetchToken: (secret: string) => Promise<ResolvedToken | null>;
  readonly authorizers: AuthorizerCache;
  readonly clock: Clock;
  readonly log: Logger;
}

/** How long requests wait for a revalidation before they use the cached token. */
const REVALIDATION_TIMEOUT_MS = 1000;
/** How long a request with an unknown token waits for the primary datacenter. */
const PRIMARY_TIMEOUT_MS = 3000;
const MAX_CACHED = 16_384;
/** The accessor ID shown in permission errors while the servers are unreachable. */
const DOWN = 'primary-dc-down';

interface CacheEntry {
  readonly caller: Caller;
  readonly endsMs: number | undefined;
  readonly fetchedMs: number;
  /** When a revalidation last failed. */
  failedMs?: number;
}

interface Lookup {
  readonly result: Promise<Caller>;
  readonly startMs: number;
}

export function createRemoteTokens(options: RemoteTokensOptions): CallerResolver {
  const { clock, defaultPolicy, downPolicy, authorizers, log, policyTtlMs, roleTtlMs, tokenTtlMs } = options;
  const ttlMs = Math.min(tokenTtlMs, policyTtlMs, roleTtlMs || tokenTtlMs);
  const cache = new LruCache<string, CacheEntry>(MAX_CACHED);
  const inFlight = new Map<string, Lookup>();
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
    cache.delete(secret);
    if (found === null) throw aclNotFound();
    return store(secret, { caller: authorizers.callerOf(found), endsMs: found.endsMs, fetchedMs: askedMs });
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
    log.error('Error resolving token', { error: error.message });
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
    if (cached === undefined) return lookUp(secret).result;
    const { fetchedMs, caller, endsMs, failedMs } = cached;
    if (endsMs !== undefined && endsMs <= clock.nowMs()) throw aclNotFound();
    const nowMs = clock.monotonicMs();
    const isUsable = nowMs - fetchedMs < ttlMs || (downPolicy === 'extend-cache' && failedMs !== undefined);
    const sinceAttemptMs = nowMs - (failedMs ?? fetchedMs);
    if (isUsable && sinceAttemptMs < PREFETCH_MS) return caller;
    const { result, startMs } = lookUp(secret);
    if (downPolicy === 'async-cache') return caller;
    if (!isUsable) return result;
    const waitMs = startMs + REVALIDATION_TIMEOUT_MS - nowMs;
    return sinceAttemptMs < REVALIDATE_MS || waitMs <= 0
      ? caller
      : withTimeout(clock, result, waitMs, caller);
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
    const token = await withTimeout(clock, fetchToken(secret), PRIMARY_TIMEOUT_MS, null).catch(
      (error: unknown) => {
        log.debug('Error resolving token', { error: toConsulError(error).message });
        return null;
      },
    );
    if (token === null || (token.endsMs !== undefined && token.endsMs <= clock.nowMs())) throw aclNotFound();
    return authorizers.callerOf(token);
  };
}

function withTimeout<T>(clock: Clock, work: Promise<T>, timeoutMs: number, fallback: T): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(timeoutMs, () => resolve(fallback));
    void work.then(resolve, reject).finally(() => timer.cancel());
  });
}
