/** DNS over UDP and TCP, with the resolver that DNS over HTTPS uses. */

import { lookup } from 'node:dns/promises';
import type { DnsResolver } from '../../../shared/dns/resolver.ts';
import { type DnsServer, startDnsServer } from '../../../shared/node/dns/dns-server.ts';
import { createRecursor } from '../../../shared/node/dns/recursor.ts';
import type { Services } from '../../services.ts';

/** @returns undefined if no DNS listener is configured @throws ConsulError if the address cannot be bound */
export async function openDnsListener({
  settings,
  resolvers,
  env,
  logger,
}: Services): Promise<DnsServer | undefined> {
  const { dnsListen, dnsRecursors, dnsToken } = settings;
  if (dnsListen === 'none') return undefined;
  const log = logger.named('dns');
  const recursor = dnsRecursors.length === 0 ? undefined : createRecursor({ env, log });
  const answer: DnsResolver['answer'] = (...query) => {
    const resolver = resolvers.forToken(dnsToken, recursor);
    return resolver instanceof Promise
      ? resolver.then((ready) => ready.answer(...query))
      : resolver.answer(...query);
  };
  const { address } = await lookup(dnsListen.host);
  const server = await startDnsServer({
    addresses: [address],
    port: dnsListen.port,
    resolver: { answer },
    env,
    log,
  });
  log.info('DNS is listening', { address, port: server.addresses[0]?.port ?? 0 });
  return server;
}
