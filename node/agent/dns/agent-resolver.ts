/** Builds the agent's DNS resolver. */

import type { LookupCounter } from '../../../shared/consumers/lookup-counter.ts';
import type { DnsConfig } from '../../../shared/dns/config.ts';
import { createResolver, type DnsResolver } from '../../../shared/dns/resolver.ts';
import type { Env } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import { createRecursor } from '../../../shared/node/dns/recursor.ts';
import type { Counter, Sample } from '../../lib/metric-definitions.ts';
import { createDnsLookups } from './lookups.ts';
import type { DnsBackend } from './service-reads.ts';

export interface AgentResolverOptions {
  readonly backend: DnsBackend;
  /** The ACL token for catalog reads. */
  readonly token: () => string;
  readonly env: Env;
  readonly log: Logger;
  /** Query latencies in milliseconds. */
  readonly times: { readonly domain: Pick<Sample, 'add'>; readonly ptr: Pick<Sample, 'add'> };
  readonly staleQueries: Pick<Counter, 'add'>;
  /** Undefined if lookups are not counted. */
  readonly counter?: LookupCounter | undefined;
}

export function createAgentResolver(config: DnsConfig, options: AgentResolverOptions): DnsResolver {
  const { backend, counter, env, log, staleQueries, times, token } = options;
  let staleness = config;
  const lookups = createDnsLookups(backend, {
    datacenter: config.datacenter,
    nodeName: config.nodeName,
    token,
    env,
    staleness: () => staleness,
    staleQueries,
  });
  const resolver = createResolver(config, lookups, {
    env,
    log,
    recursor: createRecursor({ env, log }),
    onAnswered: (kind, elapsedMs) => times[kind].add(elapsedMs),
    onLookup:
      counter && ((subject, address) => counter.count(subject, { protocol: 'dns', address, token: token() })),
  });
  return {
    ...resolver,
    reconfigure(next) {
      resolver.reconfigure(next);
      staleness = next;
    },
  };
}
