/** Loads the gateway's server certificate and its TLS options for agent connections. */

import { checkServerIdentity, createSecureContext } from 'node:tls';
import { readPemFile } from '../../../shared/node/text-file.ts';
import { unreadableFileAdvice } from '../../../shared/node/unreadable-file.ts';
import { type GatewaySettings, SettingsError } from '../../settings.ts';

/** A matching certificate and key, in PEM format. */
export interface TlsIdentity {
  readonly cert: string;
  readonly key: string;
}

/** Client certificate and trust options for agent connections. Absent fields use Node's defaults. */
export type AgentsTls = Partial<TlsIdentity> & {
  readonly ca?: string;
  readonly allowPartialTrustChain?: boolean;
  readonly servername?: string;
  readonly checkServerIdentity?: typeof checkServerIdentity;
};

/**
 * Loads the HTTPS server certificate.
 *
 * @returns undefined when no certificate is configured
 * @throws SettingsError if a file is unreadable or the key does not match
 */
export function readTlsIdentity({ tlsCertPath, tlsKeyPath }: GatewaySettings): TlsIdentity | undefined {
  return readIdentity('tls', tlsCertPath, tlsKeyPath);
}

/** @throws SettingsError if a file is unreadable or the key does not match */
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
      `The certificate ${certPath} can't be used with the key ${keyPath}: ${messageOf(error)}. Provide the matching private key, without a passphrase.`,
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
    throw new SettingsError(
      `${source} names a file that can't be read: ${messageOf(error)}.${unreadableFileAdvice(error)}`,
    );
  }
  if (!text.includes('-----BEGIN ') || !text.includes(label))
    throw new SettingsError(`${source} must name a PEM file with a ${label}; ${path} has none.`);
  return text;
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
