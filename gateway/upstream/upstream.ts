/** Composes the path to the agents, from the inside out: transport, circuit breaker, hedging, retries, idempotency keys. */

import type { Env } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { TokenBucket } from '../../shared/token-bucket.ts';
import { createCounters } from '../telemetry/metrics.ts';
import { tracingAttempts } from '../telemetry/tracing.ts';
import { overTransport, recordUpstreamHealth, type Upstream } from './attempt.ts';
import { withinProcessLimit } from './connection-limits.ts';
import { hedging } from './hedge.ts';
import { idempotencyKeys } from './idempotency.ts';
import { RecentLatencies } from './latencies.ts';
import { NodePool } from './node-pool.ts';
import { createPoolPoller } from './pool-poller.ts';
import { compose, type Dispatch } from './request.ts';
import { retrying } from './retry.ts';
import type { PoolStore } from './saved-pool.ts';

export interface UpstreamOptions extends Pick<Upstream, 'settings' | 'transport' | 'sharesWork'> {
  readonly env: Env;
  readonly logger: Logger;
  /** Survives a restart of this gateway. Other gateways cannot write to it. */
  readonly durableState?: PoolStore | undefined;
}

export interface UpstreamPath {
  readonly upstream: Upstream;
  readonly dispatch: Dispatch;
}

const RETRY_BUDGET = { burst: 500, perSecond: 50 };

export function createUpstream({
  settings,
  transport,
  sharesWork,
  env,
  logger,
  durableState: store,
}: UpstreamOptions): UpstreamPath {
  const { nodes: seeds, discovery, pollMs, token } = settings;
  const common = { ...env, transport, sharesWork, pool: new NodePool(seeds, env.random) };
  const upstream: Upstream = {
    ...common,
    settings,
    poller: createPoolPoller({
      ...common,
      seeds,
      discovery,
      pollMs,
      token,
      store,
      logger: logger.named('pool'),
    }),
    counters: createCounters(),
    latencies: new RecentLatencies(),
    budget: new TokenBucket(RETRY_BUDGET),
  };
  const attempt = compose(overTransport(upstream), recordUpstreamHealth(upstream));
  const traced = settings.telemetryEndpoint === '' ? attempt : tracingAttempts(attempt);
  // Opening a write session belongs to no client's request, so it is not traced.
  const withIdempotencyKey = idempotencyKeys(retrying(attempt, upstream), { ...upstream, token });
  const dispatch = withIdempotencyKey(retrying(compose(traced, hedging(upstream)), upstream));
  const limit = sharesWork ? transport.maxConcurrency : undefined;
  return {
    upstream,
    dispatch: limit === undefined ? dispatch : withinProcessLimit(dispatch, limit, env.clock),
  };
}
