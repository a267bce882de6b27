/** Loads the certificate, key and CAs configured for one protocol. */

import type { X509Certificate } from 'node:crypto';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf } from '../../shared/errors.ts';
import { systemText } from '../../shared/formats/go-errors.ts';
import { loadTls } from '../../shared/node/builtin-tls.ts';
import { certificatesIn } from '../../shared/node/certificate-expiry.ts';
import { readPemFile } from '../../shared/node/text-file.ts';
import type { ListenerTls } from '../config/tls-settings.ts';

export { certificatesIn };

/** A PEM key pair. Intermediate certificates may follow the leaf. */
export interface CertifiedKey {
  readonly cert: string;
  readonly key: string;
}

export interface Credentials {
  /** The trusted CA certificates, as PEM. */
  readonly authorities: readonly string[];
  readonly own: CertifiedKey | undefined;
}

/**
 * @param isAutomatic whether the agent obtains its certificate from the servers
 * @throws Error with Consul's message if a file is invalid or a required certificate is missing
 */
export function loadCredentials(settings: ListenerTls, isAutomatic: boolean): Credentials {
  const own = loadCertifiedKey(settings);
  const authorities = loadAuthorities(settings);
  const hasNone = authorities.length === 0;
  if (settings.verifyIncoming && hasNone)
    throw new Error('VerifyIncoming set but no CA certificates were provided');
  if (settings.verifyIncoming && own === undefined && !isAutomatic)
    throw new Error(
      'VerifyIncoming requires either a Cert and Key pair in the configuration file, or auto_encrypt/auto_config be enabled',
    );
  if (settings.verifyOutgoing && hasNone)
    throw new Error('VerifyOutgoing set but no CA certificates were provided');
  return { authorities, own };
}

/** Returns undefined unless both files are configured. */
function loadCertifiedKey({ certFile, keyFile }: ListenerTls): CertifiedKey | undefined {
  if (certFile === '' || keyFile === '') return undefined;
  const failed = (reason: string) => new Error(`Failed to load cert/key pair: ${reason}`);
  const read = (path: string) => readText(path, (reason) => failed(`open ${path}: ${reason}`));
  const own = { cert: read(certFile), key: read(keyFile) };
  if (!own.cert.includes('-----BEGIN')) throw failed('tls: failed to find any PEM data in certificate input');
  if (!own.key.includes('-----BEGIN')) throw failed('tls: failed to find any PEM data in key input');
  try {
    loadTls().createSecureContext(own);
  } catch (error) {
    const isOther = messageOf(error).includes('key values mismatch');
    throw failed(isOther ? 'tls: private key does not match public key' : messageOf(error));
  }
  return own;
}

function loadAuthorities({ caFile, caPath }: ListenerTls): string[] {
  const failed = (path: string) => (reason: string) =>
    new Error(`Error loading from ${path}: open ${path}: ${reason}`);
  const files = caFile !== '' ? [caFile] : caPath === '' ? [] : filesBelow(caPath);
  if (files.length === 0 && caPath !== '') throw new Error('Error loading from CAPath: no CAs found');
  return files.map((path) => {
    const pem = readText(path, failed(path));
    let found: X509Certificate[] = [];
    try {
      found = certificatesIn(pem);
    } catch {
      // Never log the contents, since the file may hold a private key.
    }
    if (found.length === 0) throw new Error(`failed to parse PEM of ${path}: it holds no certificate`);
    return pem;
  });
}

function filesBelow(folder: string): string[] {
  try {
    const entries = statSync(folder).isDirectory() ? readdirSync(folder).sort() : undefined;
    if (entries === undefined) return [folder];
    return entries.map((name) => join(folder, name)).flatMap(filesBelow);
  } catch (error) {
    throw error instanceof Error && 'code' in error
      ? new Error(`lstat ${folder}: ${systemText(error)}`, { cause: error })
      : error;
  }
}

function readText(path: string, failed: (reason: string) => Error): string {
  try {
    return readPemFile(path);
  } catch (error) {
    throw Object.assign(failed(systemText(error)), { cause: error });
  }
}
