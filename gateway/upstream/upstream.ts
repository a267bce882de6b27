/** Creates the state that all upstream requests share: the pool, its poller, the counters and the retry budget. */

import type { Env } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { TokenBucket } from '../../shared/token-bucket.ts';
import { createCounters } from '../counters.ts';
import type { Upstream } from './attempt.ts';
import { RecentLatencies } from './latencies.ts';
import { NodePool } from './node-pool.ts';
import { createPoolPoller } from './pool-poller.ts';
import type { PoolStore } from './saved-pool.ts';

export interface UpstreamOptions extends Pick<Upstream, 'settings' | 'transport' | 'sharesWork'> {
  readonly env: Env;
  readonly logger: Logger;
  /** Survives a restart of this gateway. Other gateways cannot write to it. */
  readonly durableState?: PoolStore | undefined;
}

const RETRY_BUDGET = { burst: 500, perSecond: 50 };

export function createUpstream({
  settings,
  transport,
  sharesWork,
  env,
  logger,
  durableState: store,
}: UpstreamOptions): Upstream {
  const { nodes: seeds, discovery, pollMs, token } = settings;
  const common = { ...env, transport, sharesWork, pool: new NodePool(seeds, env.random) };
  return {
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
}
