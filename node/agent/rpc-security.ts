/** Configures peer authentication on the RPC port, and warns at startup if there is none. */

import type { Env } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { inNetworks } from '../config/addresses.ts';
import type { Config } from '../config/config.ts';
import type { RpcSecurity } from '../rpc/secure-network.ts';
import { serverMember } from '../rpc/server-members.ts';
import type { AgentTls } from '../tls/agent-tls.ts';
import type { Pools } from './pools.ts';

export function createRpcSecurity(config: Config, { lan, wan }: Pools, tls: AgentTls, env: Env): RpcSecurity {
  const ownKeys = () => lan.gossipKeys();
  return {
    clock: env.clock,
    tlsProfile: () => tls.rpc,
    usesGossipKey: config.encryptVerifyOutgoing,
    domain: config.domain,
    handshakeTimeoutMs: config.rpcHandshakeTimeoutMs,
    gossipKeys(datacenter) {
      if (datacenter === undefined) return [...ownKeys(), ...(wan?.gossipKeys() ?? [])];
      return datacenter === config.datacenter || wan === undefined ? ownKeys() : wan.gossipKeys();
    },
    datacenterOf: (address) =>
      wan?.members().flatMap((member) => {
        const server = serverMember(member);
        return server?.address === address ? server.datacenter : [];
      })[0] ?? config.datacenter,
  };
}

/** Logs a notice if the server accepts unauthenticated RPC connections. */
export function warnIfUnauthenticated(
  config: Config,
  { gossipKeys, tlsProfile }: RpcSecurity,
  log: Logger,
): void {
  const isProtected =
    tlsProfile().verifyIncoming || (gossipKeys().length > 0 && config.encryptVerifyIncoming);
  if (!config.isServer || isProtected) return;
  const { advertiseAddress, bindAddress, ports } = config;
  const isLocal = inNetworks(['127.0.0.0/8', '::1/128'])(bindAddress);
  const exposedTo = isLocal
    ? 'every program on this machine'
    : `any host that reaches ${advertiseAddress}:${ports.server}`;
  log[isLocal ? 'info' : 'warn'](
    `${exposedTo} can read and change everything in this cluster: set encrypt, or tls.internal_rpc.verify_incoming and certificates, to authenticate RPC peers`,
  );
}
