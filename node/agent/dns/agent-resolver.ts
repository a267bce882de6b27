/** What answers an agent's DNS questions, on whichever thread. */

import type { DnsConfig } from '../../../shared/dns/config.ts';
import { createResolver, type DnsResolver } from '../../../shared/dns/resolver.ts';
import type { Env } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import type { Counter, Sample } from '../../../shared/metrics.ts';
import { createRecursor } from '../../../shared/node/dns/recursor.ts';
import type { Backend } from '../../rpc/backend.ts';
import { createDnsLookups } from './lookups.ts';

export interface AgentResolverOptions {
  readonly backend: Pick<Backend, 'read' | 'readLocal'>;
  /** With which servers are asked. */
  readonly token: () => string;
  readonly env: Env;
  readonly log: Logger;
  /** How long questions took, ms. */
  readonly times: { readonly domain: Pick<Sample, 'add'>; readonly ptr: Pick<Sample, 'add'> };
  readonly staleQueries: Pick<Counter, 'add'>;
}

export function createAgentResolver(config: DnsConfig, options: AgentResolverOptions): DnsResolver {
  const { backend, env, log, staleQueries, times, token } = options;
  let staleness = config;
  const lookups = createDnsLookups(backend, {
    datacenter: config.datacenter,
    nodeName: config.nodeName,
    token,
    random: env.random,
    staleness: () => staleness,
    staleQueries,
  });
  const resolver = createResolver(config, lookups, {
    env,
    log,
    recursor: createRecursor({ env, log }),
    onAnswered: (kind, elapsedMs) => times[kind].add(elapsedMs),
  });
  return {
    ...resolver,
    reconfigure(next) {
      resolver.reconfigure(next);
      staleness = next;
    },
  };
}
