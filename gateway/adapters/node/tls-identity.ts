/** Reads the certificates and keys by which the gateway is known to clients and to agents. */

import { checkServerIdentity, createSecureContext } from 'node:tls';
import { readPemFile } from '../../../shared/node/text-file.ts';
import { type GatewaySettings, SettingsError } from '../../settings.ts';

/** PEM texts that fit each other. */
export interface TlsIdentity {
  readonly cert: string;
  readonly key: string;
}

/** What agents are shown, and believed by; what is missing is the default of Node. */
export type AgentsTls = Partial<TlsIdentity> & {
  readonly ca?: string;
  readonly allowPartialTrustChain?: boolean;
  readonly servername?: string;
  readonly checkServerIdentity?: typeof checkServerIdentity;
};

/**
 * With which the gateway serves HTTPS.
 *
 * @returns undefined when no certificate is configured
 * @throws SettingsError naming the file that can't be read, or what is wrong with the two
 */
export function readTlsIdentity({ tlsCertPath, tlsKeyPath }: GatewaySettings): TlsIdentity | undefined {
  return readIdentity('tls', tlsCertPath, tlsKeyPath);
}

/**
 * How agents are believed, and what they are shown.
 *
 * @throws SettingsError as above
 */
export function readAgentsTls(settings: GatewaySettings): AgentsTls {
  const { nodesCaPath, nodesCertPath, nodesKeyPath, nodesTlsNames: names } = settings;
  const ca = nodesCaPath === '' ? undefined : readPem(nodesCaPath, sourceOf('nodes', 'ca'), 'CERTIFICATE');
  const [name] = names;
  return {
    ...readIdentity('nodes', nodesCertPath, nodesKeyPath),
    ...(ca === undefined ? {} : { ca, allowPartialTrustChain: true }),
    ...(name === undefined
      ? {}
      : {
          servername: name,
          checkServerIdentity: (_host, certificate) => {
            const problems = names.map((each) => checkServerIdentity(each, certificate));
            return problems.includes(undefined) ? undefined : problems[0];
          },
        }),
  };
}

function readIdentity(name: 'tls' | 'nodes', certPath: string, keyPath: string): TlsIdentity | undefined {
  if (certPath === '') return undefined;
  const identity = {
    cert: readPem(certPath, sourceOf(name, 'cert'), 'CERTIFICATE'),
    key: readPem(keyPath, sourceOf(name, 'key'), 'PRIVATE KEY'),
  };
  try {
    createSecureContext(identity);
  } catch (error) {
    throw new SettingsError(
      `The certificate ${certPath} can't be used with the key ${keyPath}: ${messageOf(error)}. Give the key that belongs to the certificate, without a passphrase.`,
    );
  }
  return identity;
}

const sourceOf = (name: string, what: string) =>
  `-${name}-${what} or GATEWAY_${name.toUpperCase()}_${what.toUpperCase()}`;

function readPem(path: string, source: string, label: string): string {
  let text: string;
  try {
    text = readPemFile(path);
  } catch (error) {
    throw new SettingsError(`${source} names a file that can't be read: ${messageOf(error)}.`);
  }
  if (!text.includes('-----BEGIN ') || !text.includes(label))
    throw new SettingsError(`${source} must name a PEM file with a ${label}; ${path} has none.`);
  return text;
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
