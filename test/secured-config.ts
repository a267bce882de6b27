/** The configuration of a secured test cluster: mutual TLS for RPC, gossip encryption and default-deny ACLs. */

import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { AGENT_PROGRAM } from '../launch/programs.ts';

/** The first leader creates these tokens, with the same policies as in a cluster from `proconsul init`. */
export const TOKENS = {
  management: 'e2e00000-0000-4000-8000-000000000001',
  agent: 'e2e00000-0000-4000-8000-000000000002',
  gateway: 'e2e00000-0000-4000-8000-000000000003',
  discovery: 'e2e00000-0000-4000-8000-000000000004',
} as const;

type Policy = 'allow' | 'deny';

/**
 * Secures the agents that this process and its children start from now on.
 *
 * @param tokens additions to `acl.tokens`
 * @returns the files, which the members need while they run
 */
export function secureAgents(
  tokens: Readonly<Record<string, string>> = {},
  policy: Policy = 'deny',
): Disposable {
  const folder = mkdtempSync(join(tmpdir(), 'secured-'));
  const file = join(folder, 'secured.json');
  writeFileSync(file, JSON.stringify(securedConfig(folder, tokens, policy)));
  process.env.PROCONSUL_AGENT_CONFIG = file;
  return { [Symbol.dispose]: () => rmSync(folder, { recursive: true, force: true }) };
}

/**
 * Writes certificates to `folder` and returns settings for servers and clients alike. Requires a build.
 *
 * @param tokens additions to `acl.tokens`
 */
export function securedConfig(
  folder: string,
  tokens: Readonly<Record<string, string>> = {},
  policy: Policy = 'deny',
): object {
  const tls = (...args: string[]) =>
    execFileSync(process.execPath, [AGENT_PROGRAM, 'tls', ...args], { cwd: folder });
  tls('ca', 'create');
  tls('cert', 'create', '-server', ...['dc2', 'dc3'].map((dc) => `-additional-dnsname=server.${dc}.consul`));
  return {
    encrypt: randomBytes(32).toString('base64'),
    acl: {
      enabled: true,
      default_policy: policy,
      enable_token_persistence: true,
      tokens: {
        initial_management: TOKENS.management,
        initial_agent: TOKENS.agent,
        initial_gateway: TOKENS.gateway,
        initial_discovery: TOKENS.discovery,
        agent: TOKENS.agent,
        dns: TOKENS.discovery,
        ...tokens,
      },
    },
    tls: {
      defaults: {
        ca_file: join(folder, 'consul-agent-ca.pem'),
        cert_file: join(folder, 'dc1-server-consul-0.pem'),
        key_file: join(folder, 'dc1-server-consul-0-key.pem'),
        verify_outgoing: true,
      },
      internal_rpc: { verify_incoming: true, verify_server_hostname: true },
    },
  };
}
