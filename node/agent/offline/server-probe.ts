/** Tests an agent's certificates against a server without starting the agent. */

import { X509Certificate } from 'node:crypto';
import { type Clock, realEnv } from '../../../shared/env.ts';
import { silentLogger } from '../../../shared/log.ts';
import type { Config } from '../../config/config.ts';
import { ConnectionPool } from '../../rpc/connection-pool.ts';
import { statusLeader } from '../../rpc/endpoints.ts';
import { type RpcSecurity, secureNetwork } from '../../rpc/secure-network.ts';
import { AgentTls } from '../../tls/agent-tls.ts';
import { directCall, requestCertificate } from '../auto-encrypt.ts';

/** @throws Error if the TLS files cannot be loaded or the certificate has expired */
export function checkCertificate(config: Config, nowMs: number): void {
  const { own } = new AgentTls(config).rpc;
  if (own !== undefined && new X509Certificate(own.cert).validToDate.getTime() <= nowMs)
    throw new Error("the agent's certificate has expired");
}

/**
 * Makes the first RPC that a client agent with this configuration would make.
 *
 * @param address the server's RPC address
 * @param token the agent's token, which `auto_encrypt` needs
 * @throws Error if either side rejects the other
 */
export async function probeServer(
  config: Config,
  address: string,
  token: string,
  clock: Clock,
): Promise<void> {
  const env = { clock, random: realEnv.random };
  const tls = new AgentTls(config);
  const security: RpcSecurity = {
    clock,
    tlsProfile: () => tls.rpc,
    usesGossipKey: config.encryptVerifyOutgoing,
    domain: config.domain,
    handshakeTimeoutMs: config.rpcHandshakeTimeoutMs,
    gossipKeys: () => (config.encrypt === '' ? [] : [Buffer.from(config.encrypt, 'base64')]),
    datacenterOf: () => config.datacenter,
  };
  if (config.autoEncrypt.tls) {
    await requestCertificate({ config, env, security, token: () => token }, [address], silentLogger);
    return;
  }
  const pool = new ConnectionPool(env, secureNetwork(security));
  try {
    await pool.call(address, directCall('read', statusLeader.name, {}, token));
  } finally {
    pool.close();
  }
}
