/** The gateway's composition root: the long-lived objects that middleware and routes use. */

import { CallerTable } from '../shared/callers/caller-table.ts';
import type { Timer } from '../shared/env.ts';
import type { UiFiles } from '../shared/http/ui-bundle.ts';
import { OPERATIONS } from '../shared/model/api/operations.ts';
import { lacks } from '../shared/model/api/support.ts';
import { MAX_BATCH_READS } from '../shared/model/read-batch.ts';
import type { MetricFamily } from '../shared/telemetry/telemetry-export.ts';
import { withOwnMark } from './cache/cache-key.ts';
import { createDnsResolvers, type DnsResolvers } from './cache/dns-resolvers.ts';
import type { ReadHeld } from './cache/read-caches.ts';
import type { SharedState } from './cache/store.ts';
import type { Caller } from './cache/token-validator.ts';
import { createGauge, type Gauge } from './gauge.ts';
import { buffered } from './http/buffering.ts';
import type { HeaderList } from './http/message.ts';
import { createLayers, type Layers } from './layers.ts';
import type { SharedBuckets } from './rate-limiter.ts';
import { type CheckLimits, createRateLimits } from './rate-limits.ts';
import type { TotalMetrics } from './routes/health.ts';
import type { HeldElsewhere } from './routes/held-addresses.ts';
import { createHolds, type Holds } from './routes/hold.ts';
import { type OwnFaults, watchOwnFaults } from './routes/own-faults.ts';
import { createHealthMetrics } from './routes/prometheus/health-metrics.ts';
import { missingTokenCheck } from './routes/prometheus/missing-token.ts';
import { CONCURRENCY, type PrometheusRoute, type ReadFromView } from './routes/prometheus/selection.ts';
import { createServiceDiscovery } from './routes/prometheus/service-discovery.ts';
import { createVirtualAgent, type VirtualAgent } from './routes/virtual-agent/virtual-agent.ts';
import { type Changes, createChanges } from './routes/watch/changes.ts';
import { reportConsumers } from './telemetry/consumers.ts';
import { MemberReporter } from './telemetry/member-reports.ts';
import { type MetricSources, metricFamilies } from './telemetry/metrics.ts';
import type { Upstream } from './upstream/attempt.ts';
import { withinInvocationLimit } from './upstream/connection-limits.ts';
import { batchReads } from './upstream/read-batches.ts';
import { type Dispatch, internalRead, type PoolRequest } from './upstream/request.ts';
import { createUpstream, type UpstreamOptions } from './upstream/upstream.ts';

/** The platform dependencies that an adapter provides. */
export interface Runtime extends UpstreamOptions {
  /** Set by the standalone gateway. An embedded one queues nothing, and leaves the ordering to the agents. */
  readonly ownsEventLoop?: true;
  /** The machine's name, under which a browser may reach the gateway on loopback. */
  readonly hostName?: string | undefined;
  readonly sharedState: SharedState;
  readonly durableState?: SharedState | undefined;
  readonly siblingState?: SharedState | undefined;
  /** Rate-limit buckets shared with other gateways or processes. */
  readonly sharedBuckets?: SharedBuckets | undefined;
  readonly heldElsewhere?: HeldElsewhere | undefined;
  readonly busy?: MetricSources['busy'];
  readonly descriptors?: MetricSources['descriptors'];
  readonly totalMetrics?: TotalMetrics | undefined;
  /** Receives the lines of the access log. */
  readonly accessLines?: ((line: string) => void) | undefined;
  readonly redis?: { isDegraded(): boolean } | undefined;
  /** Time until the earliest expiry among the certificate files; Infinity without any. */
  readonly certificateLeftMs?: (() => number) | undefined;
  /** The web UI's bundle. Without it, `/` and `/ui/` are proxied. */
  readonly ui?: UiFiles | undefined;
}

export interface Services extends Omit<Runtime, 'name'>, Upstream, Layers {
  /** Requests in progress, including open streams other than held requests. */
  readonly inFlight: Gauge;
  /** Undefined on Workers, where one request cannot wait for another. */
  readonly callers: CallerTable | undefined;
  /** Undefined if nothing is limited. HTTP and DNS draw on the same limits. */
  readonly checkLimits: CheckLimits | undefined;
  readonly virtualAgent: VirtualAgent;
  readonly holds: Holds;
  readonly watch: Changes['open'];
  readonly prometheusTargets: PrometheusRoute;
  readonly prometheusHealth: PrometheusRoute;
  readonly resolvers: DnsResolvers;
  metrics(): readonly MetricFamily[];
  /** Starts the background work, which Workers cannot do. */
  start(): void;
  /** Fails readiness, completes blocking queries, ends streams and closes each connection after its next response. */
  drain(): void;
  isDraining(): boolean;
  stop(): Promise<void>;
}

/** The services that a long-running process and a Worker build differently. */
interface RuntimeParts {
  readonly callers?: CallerTable;
  readonly changes: Changes;
  prometheusRoute(create: (read: ReadFromView, concurrency: number) => PrometheusRoute): PrometheusRoute;
}

const MAX_WATCHED_TOPICS = 10_000;
/** How long a topic outlives its last stream, so that a reconnecting client resumes without a gap. */
const WATCH_LINGER_MS = 120_000;

/** Starts no timer and no I/O, so it may run in a Worker's global scope. */
export function createServices(runtime: Runtime): Services {
  const upstream = createUpstream(runtime);
  const { clock } = upstream;
  const { busy, certificateLeftMs, descriptors, heldElsewhere } = runtime;
  const layers = createLayers(upstream, runtime);
  const { live, coalescer } = layers;
  const partsOf = upstream.isLongRunning ? processParts : workerParts;
  const { callers, changes, prometheusRoute } = partsOf(upstream, layers, runtime);
  const inFlight = createGauge(upstream);
  const reporter = new MemberReporter(live, upstream);
  const { reportEvent } = reporter;
  const { tokens, withFallback: dispatch } = layers;
  const virtualAgent = createVirtualAgent({ ...upstream, live, dispatch, tokens, logger: runtime.logger });
  const holds = createHolds({
    ...upstream,
    virtualAgent,
    reportEvent,
    heldElsewhere,
    logger: runtime.logger,
  });
  let reports: Timer | undefined;
  let faultWatch: OwnFaults | undefined;
  let isDraining = false;
  const drain = () => {
    isDraining = true;
    void reporter.stop();
    changes.stop();
    holds.stop();
    layers.views.stop();
    layers.retained.stop();
    coalescer.completeBlockingQueries();
  };
  const prometheusLog = runtime.logger.named('prometheus');
  const checkAnonymous = missingTokenCheck({
    clock,
    logger: prometheusLog,
    aclsEnabled: () => layers.tokens.aclsEnabled(),
  });
  return {
    ...runtime,
    ...upstream,
    ...layers,
    inFlight,
    callers,
    checkLimits: createRateLimits({
      ...upstream.settings,
      shared: runtime.sharedBuckets,
      clock,
      onRefused: (by) => upstream.counters.limited.add(by),
    }),
    virtualAgent,
    holds,
    watch: changes.open,
    prometheusTargets: prometheusRoute((read, concurrency) =>
      createServiceDiscovery(read, prometheusLog, concurrency, checkAnonymous, clock),
    ),
    prometheusHealth: prometheusRoute((read, concurrency) =>
      createHealthMetrics({ read, concurrency, live, poller: upstream.poller, clock }),
    ),
    resolvers: createDnsResolvers(
      async (request) => buffered(await layers.discovery(request), request.target, layers.listMemory),
      upstream,
      runtime.logger.named('dns'),
    ),
    metrics: () =>
      metricFamilies(
        { ...upstream, ...layers, changes, holds, inFlight, busy, certificateLeftMs, descriptors },
        runtime.redis,
        clock.monotonicMs(),
      ),
    start: () => {
      upstream.poller.start();
      faultWatch ??= watchOwnFaults(live, upstream, certificateLeftMs, descriptors);
      reporter.start(faultWatch.current);
      reports ??= reportConsumers(reporter, live, upstream, runtime.logger, callers);
    },
    drain,
    isDraining: () => isDraining,
    stop: async () => {
      drain();
      layers.lists.stop();
      await reporter.stop();
      upstream.poller.stop();
      reports?.cancel();
      faultWatch?.cancel();
      await Promise.all([
        runtime.transport.close(),
        runtime.sharedState.close(),
        runtime.durableState?.close(),
      ]);
    },
  };
}

/** All requests share the watched topics and the views. */
function processParts(upstream: Upstream, layers: Layers, { ownsEventLoop }: Runtime): RuntimeParts {
  const { clock, counters, scheduler } = upstream;
  const callers = new CallerTable(clock, (requests) => counters.delayed.add('waited', requests), scheduler);
  scheduler.isSlicing = ownsEventLoop === true;
  scheduler.isSharing = ownsEventLoop === true;
  const changes = changesOf(layers.live, upstream, layers, WATCH_LINGER_MS);
  return {
    callers,
    changes,
    prometheusRoute: (create) => create(ownReads(layers.readHeld, layers), CONCURRENCY),
  };
}

/** Each invocation makes its own reads, in batches and within its limit on connections. */
function workerParts(upstream: Upstream, layers: Layers): RuntimeParts {
  const { transport, poller, clock } = upstream;
  const { maxConcurrency = Number.POSITIVE_INFINITY } = transport;
  const invocationReads = (): Dispatch => {
    const limited = withinInvocationLimit(layers.live, maxConcurrency, clock);
    return lacks(poller.backend(), OPERATIONS.internalBatch.origin) ? limited : batchReads(limited, clock);
  };
  const open: Changes['open'] = (request) => changesOf(invocationReads(), upstream, layers, 0).open(request);
  return {
    changes: { open, size: () => ({ feeds: 0, streams: 0, bytes: 0 }), stop: () => undefined },
    prometheusRoute: (create) => async (request) => {
      // Workers cannot share a validation in progress, so each read would otherwise spend a subrequest on its own.
      const validatedMs = clock.monotonicMs();
      await layers.tokens.since(request);
      const discover = layers.discoveryFallback.layer(invocationReads());
      const read = (target: string, headers: HeaderList) => {
        const validated: PoolRequest & Caller = { ...internalRead(target, headers), validatedMs };
        return discover(validated);
      };
      return create(ownReads(read, layers), MAX_BATCH_READS)(request);
    },
  };
}

function ownReads(read: ReadHeld, { listMemory }: Layers): ReadFromView {
  // The reads of a scrape share their headers, by whose identity the caches remember their keys.
  const marked = new WeakMap<HeaderList, HeaderList>();
  return async (target, headers, idleMs) => {
    const own = marked.get(headers) ?? withOwnMark(headers);
    marked.set(headers, own);
    return buffered(await read(target, own, idleMs), target, listMemory);
  };
}

function changesOf(
  live: Dispatch,
  upstream: Upstream,
  { tokens, listMemory }: Layers,
  lingerMs: number,
): Changes {
  return createChanges({
    ...upstream,
    dispatch: live,
    tokens,
    memory: upstream.isLongRunning ? listMemory : listMemory.remainder(),
    maxFeeds: MAX_WATCHED_TOPICS,
    maxBytes: upstream.settings.viewBytes,
    lingerMs,
  });
}
