/** The parts of a cluster's files that both `init` and `init -update` write. */

import { isIP } from 'node:net';
import { join } from 'node:path';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import { inNetworks } from '../../config/addresses.ts';
import type { CertifiedKey } from '../../tls/credentials.ts';

export const HTTPS_PORT = 8501;
export const CLIENT_FILE = 'client/agent.json';
export const GATEWAY_FILE = 'gateway/gateway.env';

/** Contents by path below the output directory, in the order of writing. */
export type Files = ReadonlyMap<string, string>;

export interface Validity {
  readonly days: number;
  readonly nowMs: number;
}

/** The settings of an `agent.json` that `init` reads back. */
export interface AgentFile {
  readonly datacenter?: string;
  readonly data_dir?: string;
  readonly node_name?: string;
  readonly bind_addr?: string;
  readonly advertise_addr?: string;
  readonly addresses?: { readonly https?: string };
  readonly retry_join?: readonly string[];
  readonly floating_hosts?: readonly string[];
  readonly bootstrap_expect?: number;
  readonly autopilot?: { readonly min_quorum?: number };
  readonly auto_encrypt?: { readonly allow_tls?: boolean };
  readonly acl?: { readonly tokens?: object };
  readonly tls?: { readonly defaults?: Readonly<Record<string, unknown>> };
}

export const jsonFile = (value: object) => `${JSON.stringify(value, null, 2)}\n`;

export const serverUrl = (address: string) => `https://${joinHostPort(address, HTTPS_PORT)}`;

export const certificatePaths = (folder: string) => ({
  ca_file: join(folder, 'ca.pem'),
  cert_file: join(folder, 'cert.pem'),
  key_file: join(folder, 'key.pem'),
});

/** @param address a server's, or undefined for client agents */
export function listenerSettings(address: string | undefined) {
  const ip = isIP(address ?? '') === 0 ? undefined : address;
  return { addresses: { https: ip ?? '0.0.0.0' }, bind_addr: ip };
}

/**
 * An agent looks for a private IPv4 address by default, which servers with IPv6 addresses cannot reach.
 *
 * @returns a template for an IPv6 address of the servers' kind, or undefined unless they all have a routable one
 */
export function clientBindAddress(servers: readonly string[]): string | undefined {
  if (!servers.every(inNetworks(['2000::/3', 'fc00::/7']))) return undefined;
  const isUniqueLocal = inNetworks(['fc00::/7']);
  const filters = ['include "type" "IPv6"', 'include "flags" "global unicast"'];
  if (servers.every(isUniqueLocal)) filters.push('include "rfc" "4193"');
  else if (!servers.some(isUniqueLocal)) filters.push('exclude "rfc" "4193"');
  return `{{ GetAllInterfaces | ${filters.join(' | ')} | sort "default" | attr "address" }}`;
}

/** @param address a server's, or undefined for client agents */
export async function agentCertificate(
  authority: CertifiedKey,
  validity: Validity,
  datacenter: string,
  address: string | undefined,
): Promise<CertifiedKey> {
  const { createLeaf } = await import('../../tls/certificate.ts');
  const name = `${address === undefined ? 'client' : 'server'}.${datacenter}.consul`;
  const own = address === undefined ? [] : [address];
  return createLeaf(authority, {
    ...validity,
    commonName: name,
    dnsNames: [...own.filter((each) => isIP(each) === 0), name, 'localhost'],
    ipAddresses: [...own.filter((each) => isIP(each) !== 0), '127.0.0.1'],
    isForTls: true,
  });
}

/** Confines the gateway and floating services to the named servers. Keeps an existing restriction, which may admit dedicated agents. */
export function forApplicationHosts(files: Files, servers: readonly string[]): Files {
  const restricted = (path: string, text: string) => {
    if (path === CLIENT_FILE)
      return withSettings(text, ({ acl }) => ({
        acl: { ...acl, tokens: { ...acl?.tokens, agent: undefined } },
      }));
    if (path.endsWith('/agent.json'))
      return withSettings(text, ({ floating_hosts: hosts }) => ({
        floating_hosts: hosts?.length ? hosts : servers,
      }));
    if (path !== GATEWAY_FILE || /^GATEWAY_DISCOVERY=false\b/m.test(text)) return text;
    return `${text.replace(/,client\.[\w-]+\.consul\b/, '').trimEnd()}
# Connects only to GATEWAY_NODES, so that no token reaches an application host.
GATEWAY_DISCOVERY=false
`;
  };
  return new Map([...files].map(([path, text]) => [path, restricted(path, text)]));
}

/** Overrides top-level settings, and removes those that become undefined. Without a change, the layout stays too. */
export function withSettings(text: string, changes: (settings: AgentFile) => object): string {
  const settings: AgentFile = JSON.parse(text);
  const changed = jsonFile({ ...settings, ...changes(settings) });
  return changed === jsonFile(settings) ? text : changed;
}
