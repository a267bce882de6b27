/** What answers requests, composed of layers from the inside out: an agent, retries, sharing, memory, the virtual agent. */

import type { Env } from '../shared/env.ts';
import { ConsulError } from '../shared/errors.ts';
import type { Logger } from '../shared/log.ts';
import type { MetricFamily } from '../shared/telemetry-export.ts';
import type { UiFiles } from '../shared/ui-bundle.ts';
import { createCoalescer } from './cache/coalesce.ts';
import { createReadCaches } from './cache/read-caches.ts';
import type { SharedState } from './cache/store.ts';
import type { TokenValidator } from './cache/token-validator.ts';
import type { Views } from './cache/views.ts';
import { addressOf } from './http/caller.ts';
import { CLIENT_ADDRESS_HEADER, requestHeaders } from './http/headers.ts';
import {
  type Exchange,
  type HeaderList,
  headerOf,
  NO_BODY,
  type OpenExchange,
  type RequestBody,
  textResponse,
  type UpstreamResponse,
} from './http/message.ts';
import type { LineSink } from './middleware/access-log.ts';
import type { SharedBuckets } from './middleware/rate-limiter.ts';
import { type AnswerDoh, createDoh } from './routes/dns/doh.ts';
import { createServiceDiscovery } from './routes/prometheus/service-discovery.ts';
import { sendingTo } from './routes/virtual-agent/agents.ts';
import { findOwnerViaAgents, findOwnerViaServers } from './routes/virtual-agent/owner-lookup.ts';
import { createVirtualAgent, FLOATING, NODE_HEADER } from './routes/virtual-agent/virtual-agent.ts';
import { type Changes, createChanges } from './routes/watch/changes.ts';
import type { GatewaySettings } from './settings.ts';
import { type Counters, createCounters } from './telemetry/metrics.ts';
import { createTracing, tracingAttempts, untraced } from './telemetry/tracing.ts';
import { TokenBucket } from './token-bucket.ts';
import { overTransport, recordUpstreamHealth, type Upstream } from './upstream/attempt.ts';
import { hedging } from './upstream/hedge.ts';
import { idempotencyKeys } from './upstream/idempotency.ts';
import { RecentLatencies } from './upstream/latencies.ts';
import { NodePool } from './upstream/node-pool.ts';
import { createPoolPoller, type PoolPoller } from './upstream/pool-poller.ts';
import { compose, type Dispatch, kindOf, type Layer, type RequestKind } from './upstream/request.ts';
import { retrying } from './upstream/retry.ts';
import type { Transport } from './upstream/transport.ts';

export interface GatewayOptions {
  readonly settings: GatewaySettings;
  readonly transport: Transport;
  readonly sharedState: SharedState;
  /** Rate limits that several gateways keep together; without it each keeps its own. */
  readonly sharedBuckets?: SharedBuckets | undefined;
  /** Adds what gateways behind the same port count; without it `/metrics` tells of this one. */
  readonly totalMetrics?: ((own: readonly MetricFamily[]) => Promise<readonly MetricFamily[]>) | undefined;
  /** Where the access log goes, if the settings ask for one. */
  readonly accessLines?: LineSink | undefined;
  /** Told in the metrics, where there is a Redis. */
  readonly redis?: { isDegraded(): boolean } | undefined;
  readonly openExchange: OpenExchange;
  /** False where a request may not wait for another request's work, nor have timers outlive it (Workers). */
  readonly sharesWork: boolean;
  readonly env: Env;
  readonly logger: Logger;
  /** The gateway's own copy of the web UI. Without it `/` and `/ui/` are the agents', like everything else. */
  readonly ui?: UiFiles | undefined;
}

export interface Layers {
  readonly pool: NodePool;
  readonly poller: PoolPoller;
  readonly counters: Counters;
  readonly views: Views;
  readonly changes: Changes;
  readonly tokens: TokenValidator;
  /** Answers one request of a client. Rejects only for what is a defect. */
  readonly answer: (exchange: Exchange) => Promise<UpstreamResponse>;
  /** Below `/v1/`, of what the gateway answers by itself. */
  readonly ownPaths: readonly string[];
  readonly doh: AnswerDoh;
  /** Looks the pool up first, where nobody has yet or nothing does so in the background. */
  readonly freshen: () => Promise<void> | undefined;
  /** From now on blocking queries are answered at once, those under way included, and streams of changes end. */
  readonly drain: () => void;
}

const RETRY_BUDGET = { burst: 500, perSecond: 50 };
const MAX_FOLLOWED_TOPICS = 10_000;
/** Clients that lost their connection are back by then. */
const CHANGES_LINGER_MS = 120_000;

export function buildLayers(options: GatewayOptions): Layers {
  const { settings, transport, sharedState, sharesWork, env, logger } = options;
  const { clock, random } = env;
  const { retryDeadlineMs, telemetryEndpoint } = settings;
  const counters = createCounters();
  const pool = new NodePool(settings.nodes, random);
  const poller = createPoolPoller({
    ...env,
    pool,
    transport,
    seeds: settings.nodes,
    pollMs: settings.pollMs,
    token: settings.token,
    sharesWork,
    logger: logger.named('pool'),
  });
  const upstream: Upstream = {
    ...env,
    settings,
    transport,
    pool,
    poller,
    counters,
    latencies: new RecentLatencies(),
    budget: new TokenBucket(RETRY_BUDGET),
    sharesWork,
  };
  const isTraced = telemetryEndpoint !== '';
  const attempt = compose(overTransport(upstream), recordUpstreamHealth(upstream));
  const forClients = compose(attempt, ...(isTraced ? [tracingAttempts] : []), hedging(upstream));
  const sharing = createCoalescer({
    isOn: settings.collapse,
    legMs: settings.legMs,
    clock,
    onShared: (by, callers) => counters.collapsed.add(by, callers),
  });
  /** By the pool as it is now: nothing that is remembered. */
  const live = compose(
    retrying(forClients, upstream),
    // Write sessions are nobody's request: only what clients asked for is traced.
    idempotencyKeys(retrying(attempt, upstream), { ...upstream, token: settings.token }),
    sharing.layer,
  );
  const {
    views,
    tokens,
    withFallback: remembering,
    cached: read,
    readHeld,
  } = createReadCaches(live, upstream, sharedState);
  const sendTo = sendingTo(live);
  const nowMs = () => clock.monotonicMs();
  const [byServers, bySearch] = [
    findOwnerViaServers(pool, live, nowMs),
    findOwnerViaAgents(pool, sendTo, nowMs),
  ];
  const virtualAgent = createVirtualAgent({
    ...env,
    pool,
    sendTo,
    ask: remembering,
    find: (sought) => (poller.isPlainConsul() ? bySearch : byServers)(sought),
    retryDeadlineMs,
    tokens,
  });
  const named = (name: string): Dispatch => {
    const node = pool.byName(name);
    const unknown = textResponse(404, `No agent named ${JSON.stringify(name)} is in the pool.`);
    return (request) => (node === undefined ? Promise.resolve(unknown) : sendTo(node, request));
  };

  /** Client agents believe a revoked token for half a minute. Heartbeats tell nobody anything, and are many. */
  const vouching: Layer = (ask) => async (request) => {
    const { isRead, replay } = request.kind;
    if (tokens.aclsEnabled() === false || (!isRead && replay === 'always')) return ask(request);
    const refusal = await tokens.refusal(request).catch((error: unknown) => {
      if (!(error instanceof ConsulError)) throw error;
      return undefined;
    });
    return refusal ?? ask(request);
  };

  const traced = isTraced ? createTracing() : untraced;
  const freshen = () => {
    const limitMs = sharesWork ? Number.MAX_VALUE : settings.pollMs;
    return poller.ageMs() > limitMs ? poller.refresh() : undefined;
  };
  const openChanges = () =>
    createChanges({
      ...env,
      ask: live,
      maxFeeds: MAX_FOLLOWED_TOPICS,
      maxBytes: settings.viewBytes,
      lingerMs: sharesWork ? CHANGES_LINGER_MS : 0,
    });
  const changes = openChanges();
  /** Questions below `/v1/` that the gateway answers by itself. */
  const own = new Map([
    // A stream may not use what another request began where work isn't shared.
    [
      '/v1/watch',
      async (exchange: Exchange) =>
        (await tokens.refusal(exchange)) ?? (sharesWork ? changes : openChanges()).open(exchange),
    ],
    ['/v1/prometheus/sd', createServiceDiscovery(readHeld)],
  ]);

  /** By the headers that travel on, which are the same list for the same client. */
  const ofWrites = new WeakMap<HeaderList, HeaderList>();
  /** With what agents are to know of a write. */
  const writeHeaders = (
    endToEnd: HeaderList,
    { clientAddress, headers }: Exchange,
    { prefer }: RequestKind,
  ): HeaderList => {
    let list = ofWrites.get(endToEnd);
    if (list === undefined) {
      const address = addressOf(clientAddress, headers, settings.trustedProxies);
      list = address === '' ? endToEnd : [...endToEnd, CLIENT_ADDRESS_HEADER, address];
      ofWrites.set(endToEnd, list);
    }
    // What would belong to the agent that is asked belongs to the cluster: nobody has chosen that agent.
    return prefer.kind === 'client' ? [...list, ...FLOATING] : list;
  };
  const answerWith = (exchange: Exchange, body: RequestBody): Promise<UpstreamResponse> => {
    const { method, target, gone } = exchange;
    const ownAnswer = own.get(target.split('?', 1)[0] ?? '');
    if (ownAnswer !== undefined) return ownAnswer(exchange);
    const kind = kindOf(method, target);
    const endToEnd = requestHeaders(exchange.headers, exchange.clientAddress);
    const headers = kind.isRead ? endToEnd : writeHeaders(endToEnd, exchange, kind);
    const sent: RequestKind = body.kind === 'stream' ? { ...kind, replay: 'never' } : kind;
    const request = { method, target, headers, body, kind: sent, cancel: gone };
    const name = kind.isAgentCall ? headerOf(exchange.headers, NODE_HEADER) : undefined;
    const way = kind.isAgentCall ? vouching(name === undefined ? virtualAgent : named(name)) : read;
    return traced(method, target, headers, () => way(request));
  };
  const prepare = async (exchange: Exchange, fresh: Promise<void> | undefined): Promise<UpstreamResponse> => {
    await fresh;
    const isBodiless = exchange.method === 'GET' || exchange.method === 'HEAD';
    return answerWith(exchange, isBodiless ? NO_BODY : await exchange.readBody(settings.bodyLimitBytes));
  };
  // Most requests have all there is to wait for at once, and need no turn of their own for it.
  const answer = (exchange: Exchange): Promise<UpstreamResponse> => {
    const fresh = freshen();
    const isReady = fresh === undefined && exchange.method === 'GET';
    try {
      return (isReady ? answerWith(exchange, NO_BODY) : prepare(exchange, fresh)).catch(asAnswer);
    } catch (error) {
      return new Promise((resolve) => resolve(asAnswer(error)));
    }
  };
  const answerDoh = createDoh({ ask: read, settings, sharesWork, env, logger });
  const doh: AnswerDoh = (request, clientAddress) =>
    traced(request.method, new URL(request.url).pathname, [...request.headers].flat(), () =>
      answerDoh(request, clientAddress),
    );
  const drain = () => {
    changes.stop();
    views.stop();
    sharing.endWaits();
  };
  return {
    pool,
    poller,
    counters,
    views,
    changes,
    tokens,
    answer,
    ownPaths: [...own.keys()],
    doh,
    freshen,
    drain,
  };
}

/** @throws what is a defect */
function asAnswer(error: unknown): UpstreamResponse {
  if (error instanceof ConsulError) return textResponse(error.status, error.message);
  throw error;
}
