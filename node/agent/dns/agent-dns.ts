/** Starts and reloads the agent's DNS server. */

import { CallerTable } from '../../../shared/callers/caller-table.ts';
import { fairDns } from '../../../shared/callers/fair-dns.ts';
import type { LookupCounter } from '../../../shared/consumers/lookup-counter.ts';
import type { DnsConfig } from '../../../shared/dns/config.ts';
import { missingLocalityWarning } from '../../../shared/dns/locality.ts';
import type { Env } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import { startDnsServer } from '../../../shared/node/dns/dns-server.ts';
import type { Config } from '../../config/config.ts';
import { defineMetric } from '../../lib/metric-definitions.ts';
import type { Metrics } from '../../lib/metrics.ts';
import type { Backend } from '../../rpc/backend.ts';
import { createAgentResolver } from './agent-resolver.ts';
import { recursorAddresses } from './recursor-addresses.ts';

export interface AgentDns {
  /**
   * Applies new `dns_config` and `recursors`. Domains and listen addresses do not change.
   * @throws Error if a recursor's name cannot be resolved; the former settings then stay
   */
  reload(next: Config): Promise<void>;
  close(): Promise<void>;
}

const DOMAIN_TIME = defineMetric(
  'sample',
  'dns.domain_query',
  'ms',
  'Latency of DNS queries for services and nodes.',
);
const PTR_TIME = defineMetric('sample', 'dns.ptr_query', 'ms', 'Latency of reverse (PTR) DNS queries.');
const STALE = defineMetric(
  'counter',
  'dns.stale_queries',
  'questions',
  'DNS queries answered by a server whose last leader contact was more than 5 seconds ago.',
);

/** @returns undefined if the DNS port is disabled */
export async function startAgentDns(
  config: Config,
  backend: Backend,
  token: () => string,
  env: Env,
  metrics: Metrics,
  log: Logger,
  counter?: LookupCounter,
  callers = new CallerTable(env.clock),
): Promise<AgentDns | undefined> {
  if (config.ports.dns <= 0) return undefined;
  const labels = { node: config.nodeName };
  const options = {
    backend,
    token,
    env,
    log: log.named('dns'),
    times: { domain: metrics.sample(DOMAIN_TIME, labels), ptr: metrics.sample(PTR_TIME, labels) },
    staleQueries: metrics.counter(STALE, labels),
    counter,
  };
  const warnAboutLocality = (active: DnsConfig) => {
    const warning = missingLocalityWarning(active, 'locality.zone or locality.region');
    if (warning !== undefined) options.log.warn(warning);
  };
  const initial = dnsConfigOf({ ...config, recursors: await recursorAddresses(config.recursors) });
  warnAboutLocality(initial);
  const resolver = createAgentResolver(initial, options);
  const server = await startDnsServer({
    addresses: [...config.dnsAddresses],
    port: config.ports.dns,
    resolver: fairDns(resolver.answer, callers),
    log: options.log,
    env,
  });
  for (const address of config.dnsAddresses) {
    for (const network of ['udp', 'tcp']) {
      log.info('Started DNS server', { address: `${address}:${config.ports.dns}`, network });
    }
  }
  let reloads = 0;
  return {
    async reload({ dns, locality, recursors }) {
      const reload = ++reloads;
      const next = dnsConfigOf({ ...config, dns, recursors: await recursorAddresses(recursors) });
      // A slow lookup must not undo a later reload.
      if (reload !== reloads) return;
      if (locality.region !== config.locality.region || locality.zone !== config.locality.zone)
        options.log.warn('a changed locality takes effect only after a restart');
      else warnAboutLocality(next);
      resolver.reconfigure(next);
    },
    close: () => server.close(),
  };
}

function dnsConfigOf({
  altDomain,
  datacenter,
  dns,
  domain,
  locality,
  nodeName,
  recursors,
  translateWanAddrs,
}: Config): DnsConfig {
  return { ...dns, altDomain, datacenter, domain, locality, nodeName, recursors, translateWanAddrs };
}
