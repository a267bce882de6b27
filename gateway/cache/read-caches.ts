/** Creates the caches that serve reads from memory, and the token validation that guards them. */

import type { HeaderList, UpstreamResponse } from '../http/message.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { blockingShare } from '../upstream/connection-limits.ts';
import { settlesWithin } from '../upstream/outage.ts';
import { type Dispatch, internalRead, type Layer } from '../upstream/request.ts';
import { createRetainedResponses, type RetainedResponses } from './conditional-reads.ts';
import type { LargeLists } from './large-lists.ts';
import { type StaleIfError, staleIfError } from './stale-if-error.ts';
import { layeredState, type SharedState } from './store.ts';
import { createTokenValidator, type TokenValidator } from './token-validator.ts';
import { createViews, type Views } from './views.ts';

export interface ReadCaches {
  readonly views: Views;
  /** The responses of conditional reads, which count towards the limits and gauges of views. */
  readonly retained: RetainedResponses;
  readonly tokens: TokenValidator;
  readonly fallback: StaleIfError;
  /** For DNS and Prometheus. Its stored responses survive a restart, and it does not wait for an outage to end. */
  readonly discoveryFallback: StaleIfError;
}

export interface Stores {
  readonly sharedState: SharedState;
  readonly durableState?: SharedState | undefined;
  /** Shared by the processes of one gateway. */
  readonly siblingState?: SharedState | undefined;
}

/** Reads through a view that stays open until it has been unused for `idleMs`. */
export type ReadHeld = (target: string, headers: HeaderList, idleMs: number) => Promise<UpstreamResponse>;

/** How long a read waits for a new view before it goes ahead without it. */
const FIRST_RESPONSE_MS = 5000;

/** @param live never responds from memory */
export function createReadCaches(
  live: Dispatch,
  upstream: Upstream,
  { sharedState, durableState, siblingState }: Stores,
  lists: LargeLists,
): ReadCaches {
  const { poller: outage, settings, counters, isLongRunning, clock } = upstream;
  const limits = {
    // Half of the pool's capacity is reserved for clients' own blocking queries.
    maxViews: () => (isLongRunning ? maxViewsOf(upstream) : 0),
    maxBytes: settings.viewBytes,
  };
  const views = createViews({
    ...upstream,
    ...limits,
    dispatch: live,
    onHit: () => counters.views.add('hit'),
    onGrowth: () => retained.trim(),
  });
  const retained: RetainedResponses = createRetainedResponses(views, { ...limits, clock });
  const tokens = createTokenValidator({
    dispatch: live,
    ttlMs: settings.aclCacheTtlMs,
    outage,
    store: durableState ?? siblingState,
    awaited: upstream.awaited,
    isLongRunning,
    clock,
  });
  const options = {
    ttlMs: settings.staleIfErrorMs,
    retryDeadlineMs: settings.retryDeadlineMs,
    onServed: () => counters.stale.add('served'),
    aclCacheTtlMs: settings.aclCacheTtlMs,
    outage,
    allowanceMs: () => outage.roundTrips.allowanceMs(),
    views,
    tokens,
    clock,
  };
  // Other reads may return the values of keys, which do not belong on a gateway's disk.
  const state = durableState === undefined ? sharedState : layeredState(sharedState, durableState);
  return {
    views,
    retained,
    tokens,
    fallback: staleIfError({ ...options, state: sharedState }),
    discoveryFallback: staleIfError({ ...options, state, lists, failsFast: true }),
  };
}

/** @param discover serves the read if no view can */
export function heldReads(
  discover: Dispatch,
  { views, tokens, discoveryFallback }: ReadCaches,
  outage: Upstream['poller'],
): ReadHeld {
  return async (target, headers, idleMs) => {
    const request = internalRead(target, headers);
    // Validating first lets a new view start inside the token's epoch.
    const sinceMs = await tokens.since(request);
    if (sinceMs === undefined || outage.isOutage()) return discover(request);
    const holding = views.hold(request, idleMs);
    const limitMs = outage.isDegraded() ? 0 : FIRST_RESPONSE_MS;
    const held = (await settlesWithin(holding, limitMs, outage)) ? await holding : undefined;
    if (held === undefined || held.confirmedMs < sinceMs) return discover(request);
    discoveryFallback.keep(request, held);
    return held;
  };
}

/** Skips a view that predates the last change of the caller's permissions. */
export function serveFromViews({ views, tokens }: ReadCaches, { keep, markInOutage }: StaleIfError): Layer {
  return (next) => (request) => {
    const viewed = views.lookup(request);
    if (viewed === undefined) return next(request);
    const choose = (sinceMs = Number.POSITIVE_INFINITY) => {
      if (viewed.confirmedMs < sinceMs) return next(request);
      keep(request, viewed);
      return Promise.resolve(markInOutage(viewed));
    };
    const since = tokens.since(request);
    return since instanceof Promise ? since.then(choose) : choose(since);
  };
}

function maxViewsOf(upstream: Upstream): number {
  const { maxViews } = upstream.settings;
  // An outage must not evict the views, which then hold the last known state.
  return upstream.poller.isOutage()
    ? maxViews
    : Math.min(maxViews, Math.floor(blockingCapacity(upstream) / 2));
}

/** Concurrent blocking queries that the pool accepts, multiplexed or with a connection each. */
export function blockingCapacity({ pool, settings, transport, clock }: Upstream): number {
  const usable = pool.usable(clock.monotonicMs());
  // One failed connection, which ejects a sole agent for a moment, must not evict the views.
  const ofAgents = (usable.length > 0 ? usable : pool.nodes()).reduce(
    (sum, node) => sum + Math.max(settings.maxBlockingQueries, node.multiplexedCapacity),
    0,
  );
  return Math.min(ofAgents, blockingShare(transport.maxConcurrency ?? Number.POSITIVE_INFINITY));
}
