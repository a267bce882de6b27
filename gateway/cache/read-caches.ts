/** Composes the layers that serve reads from memory, and the token validation that guards them. */

import type { HeaderList, UpstreamResponse } from '../http/message.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { compose, type Dispatch, internalRead, type Layer } from '../upstream/request.ts';
import { enforceMinIndex } from './min-index.ts';
import { staleIfError } from './stale-if-error.ts';
import type { SharedState } from './store.ts';
import { createTokenValidator, type TokenValidator } from './token-validator.ts';
import { createViews, type Views } from './views.ts';

export interface ReadCaches {
  readonly views: Views;
  readonly tokens: TokenValidator;
  /** Always tries the pool; falls back to a stored response where the caller accepts a stale one. */
  readonly withFallback: Dispatch;
  /** Serves from a view where possible, otherwise like `withFallback`. */
  readonly cached: Dispatch;
  /** Reads through a view that stays open until it has been unused for `idleMs`. */
  readonly readHeld: (target: string, headers: HeaderList, idleMs: number) => Promise<UpstreamResponse>;
}

/** @param live never responds from memory */
export function createReadCaches(live: Dispatch, upstream: Upstream, store: SharedState): ReadCaches {
  const { settings, counters, sharesWork, clock } = upstream;
  const views = createViews({
    ...upstream,
    dispatch: live,
    // Half of the pool's capacity is reserved for clients' own blocking queries.
    maxViews: () =>
      sharesWork ? Math.min(settings.maxViews, Math.floor(blockingCapacity(upstream) / 2)) : 0,
    maxBytes: settings.viewBytes,
    onHit: () => counters.views.add('hit'),
  });
  const tokens = createTokenValidator({ dispatch: live, ttlMs: settings.aclCacheTtlMs, sharesWork, clock });
  const withFallback = compose(
    live,
    staleIfError({
      state: store,
      ttlMs: settings.staleIfErrorMs,
      retryDeadlineMs: settings.retryDeadlineMs,
      onServed: () => counters.stale.add('served'),
      tokens,
      aclCacheTtlMs: settings.aclCacheTtlMs,
      clock,
    }),
  );
  return {
    views,
    tokens,
    withFallback,
    cached: compose(withFallback, serveFromViews(views, tokens), enforceMinIndex),
    readHeld: async (target, headers, idleMs) => {
      const request = internalRead(target, headers);
      // Validating first lets a new view start inside the token's epoch.
      const sinceMs = await tokens.since(request);
      if (sinceMs === undefined) return withFallback(request);
      const held = await views.hold(request, idleMs);
      return held !== undefined && held.confirmedMs >= sinceMs ? held : withFallback(request);
    },
  };
}

/** Skips a view that predates the last change of the caller's permissions. */
function serveFromViews(views: Views, tokens: TokenValidator): Layer {
  return (next) => (request) => {
    const viewed = views.lookup(request);
    if (viewed === undefined) return next(request);
    const choose = (sinceMs = Number.POSITIVE_INFINITY) =>
      viewed.confirmedMs >= sinceMs ? Promise.resolve(viewed) : next(request);
    const since = tokens.since(request);
    return since instanceof Promise ? since.then(choose) : choose(since);
  };
}

/** Concurrent blocking queries that the pool accepts, multiplexed or with a connection each. */
function blockingCapacity({ pool, settings, clock }: Upstream): number {
  return pool
    .usable(clock.monotonicMs())
    .reduce((sum, node) => sum + Math.max(settings.maxBlockingQueries, node.multiplexedCapacity), 0);
}
