/** The order of the layers between a route and the agents. */

import { type Coalescer, type CoalescerOptions, createCoalescer } from './cache/coalesce.ts';
import { conditionalReads } from './cache/conditional-reads.ts';
import { createLargeLists, type LargeLists } from './cache/large-lists.ts';
import { enforceMinIndex } from './cache/min-index.ts';
import {
  blockingCapacity,
  createReadCaches,
  heldReads,
  type ReadCaches,
  type ReadHeld,
  type Stores,
  serveFromViews,
} from './cache/read-caches.ts';
import { ASSUMED_LIMIT_BYTES, ListMemory } from './http/list-memory.ts';
import { tracingAttempts } from './telemetry/tracing.ts';
import { type Attempt, overTransport, type Upstream } from './upstream/attempt.ts';
import { withinProcessLimit } from './upstream/connection-limits.ts';
import { explicitAnonymous } from './upstream/explicit-anonymous.ts';
import { hedging } from './upstream/hedge.ts';
import { idempotencyKeys } from './upstream/idempotency.ts';
import { takingTurns } from './upstream/large-responses.ts';
import { rereadAtLeader } from './upstream/leader-contact.ts';
import { compose, type Dispatch, type Layer } from './upstream/request.ts';
import { retrying } from './upstream/retry.ts';

/** The entry points into the stack, and the state of its layers. */
export interface Layers extends ReadCaches {
  readonly coalescer: Coalescer;
  readonly listMemory: ListMemory;
  readonly lists: LargeLists;
  /** Never responds from memory. */
  readonly live: Dispatch;
  /** Always tries the pool; falls back to a stored response where the caller accepts a stale one. */
  readonly withFallback: Dispatch;
  /** Serves from a view where possible, otherwise like `withFallback`. */
  readonly cached: Dispatch;
  /** Like `cached`, with `discoveryFallback`. */
  readonly discovery: Dispatch;
  /** Like `discovery`, but opens a view. */
  readonly readHeld: ReadHeld;
}

/** Lists the layers from the inside out: a request enters at `cached` and leaves through the transport. */
export function createLayers(upstream: Upstream, stores: Stores): Layers {
  const { settings } = upstream;
  const { coalescer, hedge, limit } = runtimeLayers(upstream);
  const listMemory = new ListMemory(ASSUMED_LIMIT_BYTES[upstream.isLongRunning ? 'embedded' : 'worker']);
  const isConsul = () => upstream.poller.backend().product === 'consul';
  const lists = createLargeLists({ ...upstream, memory: listMemory, isConsul });

  // One attempt on one agent.
  const attempt = overTransport(upstream);
  const traced = settings.telemetryEndpoint === '' ? attempt : tracingAttempts(attempt);
  const anonymous = explicitAnonymous(upstream, () => caches.tokens.aclsEnabled());
  const hedged = compose(traced, anonymous, upstream.awaited.shortWaits, rereadAtLeader(upstream), hedge);

  // One request to the pool.
  const live = compose(
    retrying(hedged, upstream),
    // Opening a write session belongs to no client's request, so it is not traced.
    idempotencyKeys(retrying(attempt, upstream), { ...upstream, token: settings.token }),
    limit,
    takingTurns(settings, upstream.scheduler),
    // Views refresh through this stack, so the caches are created after it.
    conditionalReads(() => caches.retained),
    lists.layer,
    coalescer.layer,
    upstream.awaited.layer,
  );

  // Responses from memory.
  const caches: ReadCaches = createReadCaches(live, upstream, stores, lists);
  const withFallback = compose(live, caches.fallback.layer);
  const cached = compose(withFallback, serveFromViews(caches, caches.fallback), enforceMinIndex);

  // The same for DNS and Prometheus.
  const discover = compose(live, caches.discoveryFallback.layer);
  const discovery = compose(discover, serveFromViews(caches, caches.discoveryFallback));
  const readHeld = heldReads(discover, caches, upstream.poller);

  return { ...caches, coalescer, listMemory, lists, live, withFallback, cached, discovery, readHeld };
}

/** The layers that depend on the runtime. A Worker has few subrequests, and its requests cannot wait for each other. */
function runtimeLayers(upstream: Upstream): { coalescer: Coalescer; hedge?: Layer<Attempt>; limit?: Layer } {
  const { settings, counters, poller, transport, clock } = upstream;
  const options: CoalescerOptions = {
    authorizesAtEnd: () => poller.backend().kind === 'proconsul',
    blockingCapacity: () => blockingCapacity(upstream),
    maxUpstreamWaitMs: settings.maxUpstreamWaitMs,
    clock,
    onShared: (by, callers) => counters.coalesced.add(by, callers),
  };
  if (!upstream.isLongRunning) {
    // A coalescer per request still splits long waits, and is collected with a request that the runtime cancels.
    const layer: Layer = (next) => (request) => createCoalescer(options).layer(next)(request);
    return { coalescer: { layer, completeBlockingQueries: () => undefined } };
  }
  const max = transport.maxConcurrency;
  const limit: Layer = (next) => (max === undefined ? next : withinProcessLimit(next, max, clock));
  return { coalescer: createCoalescer(options), hedge: hedging(upstream), limit };
}
