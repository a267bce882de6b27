/** Signs client agents' certificates with the built-in CA (`auto_encrypt`). */

import { isIP } from 'node:net';
import type { Clock } from '../../shared/env.ts';
import { badRequest, messageOf, refused } from '../../shared/errors.ts';
import type { Config } from '../config/config.ts';
import type { SignedAgent, SigningRequest } from '../rpc/endpoints.ts';
import { builtInCa, trustDomain } from '../state/cluster/authority.ts';
import type { Tables } from '../state/tables.ts';
import type { RpcTlsProfile } from '../tls/agent-tls.ts';
import { BACKDATE_MS } from '../tls/validity.ts';
import { requireUnexpiredRoot } from './connect-ca.ts';

export interface SigningOptions {
  readonly config: Pick<Config, 'autoEncrypt' | 'datacenter' | 'domain'>;
  readonly clock: Clock;
  readonly tables: () => Tables;
  /** The servers' trusted CAs and verification settings, which are passed on to the agent. */
  readonly tlsProfile: () => RpcTlsProfile;
}

const LIFETIME_MS = 72 * 3_600_000;
const MAX_NAMES = 64;

/** @throws ConsulError */
export async function signAgent(options: SigningOptions, request: SigningRequest): Promise<SignedAgent> {
  const { clock, config, tlsProfile, tables } = options;
  if (!config.autoEncrypt.allowTls)
    throw refused('AutoEncrypt.AllowTLS must be enabled in order to use this endpoint');
  const { datacenter, node } = request;
  if (datacenter !== config.datacenter)
    throw refused(
      `mismatched datacenter (client_dc='${datacenter}' server_dc='${config.datacenter}'); check client has same datacenter set as servers`,
    );
  validateNames(request, config.domain);
  const authority = builtInCa(tables());
  if (authority === undefined) throw refused('CA is uninitialized and unable to sign certificates yet');
  requireUnexpiredRoot(authority, clock.nowMs());
  const { periodOf, signLeaf } = await import('../tls/certificate.ts');
  const fromMs = clock.nowMs() - BACKDATE_MS;
  const path = `agent/client/dc/${datacenter}/id/${encodeURIComponent(node)}`;
  const spec = {
    commonName: `client.${datacenter}.${config.domain.replace(/\.$/, '')}`,
    dnsNames: ['localhost', ...request.dnsNames],
    ipAddresses: ['127.0.0.1', '::1', ...request.ipAddresses],
    isForTls: true,
    uri: `spiffe://${trustDomain(authority.clusterId)}/${path}`,
    // The agent renews by these dates, and must do so before the root expires.
    ...periodOf({ fromMs, toMs: Math.min(fromMs + LIFETIME_MS, Date.parse(authority.root.NotAfter)) }),
  };
  const signer = { cert: authority.root.RootCert, key: authority.privateKey };
  try {
    const cert = signLeaf(signer, spec, Buffer.from(request.publicKey));
    const { serverAuthorities, verifyServerHostname } = tlsProfile();
    return { cert, authorities: [...serverAuthorities], verifyServerHostname };
  } catch (error) {
    throw badRequest(`failed to sign the certificate: ${messageOf(error)}`);
  }
}

/**
 * Rejects names in the cluster's domain, which identify servers, and wildcards, which could match them.
 *
 * @throws ConsulError 400
 */
function validateNames({ dnsNames, ipAddresses }: SigningRequest, domain: string): void {
  const own = `.${domain.replace(/\.$/, '')}`;
  if (dnsNames.length + ipAddresses.length > MAX_NAMES) throw badRequest(`more than ${MAX_NAMES} names`);
  for (const name of dnsNames) {
    const isName = /^[a-z0-9_-]+(\.[a-z0-9_-]+)*$/i.test(name) && name.length <= 253;
    if (!isName || `.${name.toLowerCase()}`.endsWith(own))
      throw badRequest(`a client's certificate can't be for ${JSON.stringify(name)}`);
  }
  const wrong = ipAddresses.find((address) => isIP(address) === 0);
  if (wrong !== undefined) throw badRequest(`${JSON.stringify(wrong)} is not an IP address`);
}
