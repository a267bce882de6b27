/** Creates the state that all upstream requests share: the pool, its poller, the counters and the retry budget. */

import { TokenBucket } from '../../shared/async/token-bucket.ts';
import { RELAYED } from '../../shared/consumers/header.ts';
import { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import { type Env, randomUuid } from '../../shared/env.ts';
import { withGroup } from '../../shared/floating/gateway-route.ts';
import { Scheduler } from '../../shared/load/scheduler.ts';
import type { Logger } from '../../shared/log.ts';
import { createCounters } from '../counters.ts';
import { getter } from './agent-polls.ts';
import type { Upstream } from './attempt.ts';
import { AwaitedServices } from './awaited-services.ts';
import { ClusterChoice } from './cluster-choice.ts';
import { RecentLatencies } from './latencies.ts';
import { startLeaderProbes } from './leader-contact.ts';
import { NodePool } from './node-pool.ts';
import { createPoolPoller, type PoolPoller } from './pool-poller.ts';
import { Presence } from './presence.ts';
import { ProductChoice } from './product-choice.ts';
import { RETRY_BUDGET } from './resumptions.ts';
import { type PoolStore, type Transport, withLookupMark } from './transport.ts';

export interface UpstreamOptions extends Pick<Upstream, 'settings' | 'transport' | 'isLongRunning'> {
  readonly env: Env;
  readonly logger: Logger;
  /** Identifies this process to the leader, also after a restart. */
  readonly name?: string | undefined;
  /** Another process of this gateway logs what concerns all of them. */
  readonly isSecondaryProcess?: boolean;
  /** Survives a restart of this gateway. Other gateways cannot write to it. */
  readonly durableState?: PoolStore | undefined;
}

export function createUpstream({
  settings,
  transport: given,
  isLongRunning,
  env,
  logger,
  name: givenName,
  isSecondaryProcess,
  durableState: store,
}: UpstreamOptions): Upstream {
  const { nodes: seeds, discovery, pollMs, token, maxBlockingQueries } = settings;
  const log = logger.named('pool');
  const { clusterId } = settings;
  const pinned = clusterId === 'consul' ? 'consul' : clusterId ? 'proconsul' : undefined;
  const cluster = new ClusterChoice(pinned === 'proconsul' ? clusterId : undefined, env.clock, log);
  const pool = new NodePool(seeds, env.random);
  const product = new ProductChoice({
    pinned,
    seeds,
    pool,
    transport: isLongRunning ? given : relaying(given),
    token,
    isLongRunning,
    clock: env.clock,
    logger: log,
  });
  const awaited = new AwaitedServices(settings.staleIfErrorMs, env.clock);
  const unfenced = product.fenced();
  const transport = cluster.fence(unfenced);
  // Workers provide no randomness in the global scope, and need no name.
  const name = withGroup(givenName ?? (isLongRunning ? randomUuid(env.random) : ''), settings.group);
  const common = {
    ...env,
    transport,
    isLongRunning,
    cluster,
    awaited,
    pool,
  };
  transport.usePool?.(common.pool, store);
  const poller: PoolPoller = createPoolPoller({
    ...common,
    unfenced,
    product,
    seeds,
    discovery,
    pollMs,
    token,
    presence: isLongRunning ? new Presence(name, pollMs) : undefined,
    startProbes: () => startLeaderProbes({ ...common, poller, get, maxBlockingQueries, logger: log }),
    isSecondaryProcess,
    store,
    logger: log,
  });
  const get = getter({ token, transport, roundTrips: poller.roundTrips });
  return {
    ...common,
    settings,
    poller,
    name,
    mode: givenName === undefined ? 'embedded' : 'standalone',
    counters: createCounters(),
    logger,
    lookups:
      isLongRunning && settings.consumerReportIntervalMs > 0 ? new LookupCounter(env.clock) : undefined,
    scheduler: new Scheduler(env.clock),
    latencies: new RecentLatencies(),
    budget: new TokenBucket(RETRY_BUDGET),
  };
}

/** On Workers nothing outlives a request to send a report, so the agents count the lookups that reach them. */
function relaying(transport: Transport): Transport {
  return {
    ...transport,
    send: (url, request) => transport.send(url, { ...request, headers: withLookupMark(request, RELAYED) }),
  };
}
