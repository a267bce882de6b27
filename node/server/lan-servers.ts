/** Follows the servers in the LAN gossip pool. */

import type { Logger } from '../../shared/log.ts';
import { outdatedPeerText } from '../../shared/wire/protocol-level.ts';
import type { GossipEvent } from '../gossip/types.ts';
import { describeServer, type MemberView, type ServerMember, serverMember } from '../rpc/server-members.ts';
import type { ServerOptions } from './options.ts';

/** Logs the servers that join and leave, and reports each change. @returns a function that unsubscribes */
export function followLanServers(
  { lan, log }: Pick<ServerOptions, 'lan' | 'log'>,
  onChange: (kind: GossipEvent['kind']) => void,
): () => void {
  for (const member of lan.members()) {
    const server = serverMember(member);
    if (server?.status === 'alive') logJoin(server, log);
  }
  return lan.subscribe((event) => {
    if (event.kind === 'user') return;
    const servers = event.members.map(serverMember).filter((server) => server !== undefined);
    for (const server of servers) {
      if (event.kind === 'member-join') logJoin(server, log);
      else if (event.kind !== 'member-update')
        log.info('Removing LAN server', { server: describeServer(server) });
    }
    if (servers.length > 0) onChange(event.kind);
  });
}

/** The `host:port` of a live server according to gossip. Of several with one ID, the configured one is the original. */
export function liveAddress(lan: MemberView, id: string, configured: string | undefined): string | undefined {
  const addresses = lan
    .members()
    .filter(({ status, tags }) => status === 'alive' && tags.id === id)
    .map((member) => serverMember(member)?.address);
  return addresses.includes(configured) ? configured : addresses[0];
}

function logJoin(server: ServerMember, log: Logger): void {
  log.info('Adding LAN server', { server: describeServer(server) });
  const refusal =
    server.version === ''
      ? `Server ${server.name} runs Consul or Proconsul 0.1.0, and cannot be a peer. For Consul, see docs/guides/moving-from-consul.md. Otherwise, restart all agents together with this release`
      : outdatedPeerText(`server ${server.name}`, server.protocolLevel);
  if (refusal !== undefined) log.error(refusal);
}
