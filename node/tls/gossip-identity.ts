/**
 * A self-signed certificate whose Ed25519 key is derived from a gossip key. The TLS handshake then proves,
 * mutually and per connection, that the peer knows the gossip key. Only the certificate's public key is
 * significant.
 */

import {
  createHash,
  createPrivateKey,
  createPublicKey,
  hkdfSync,
  type KeyObject,
  sign,
  X509Certificate,
} from 'node:crypto';
import type { CertifiedKey } from './credentials.ts';

export interface GossipIdentity extends CertifiedKey {
  /** Sent as SNI, so that a server with several gossip keys presents the matching certificate. */
  readonly serverName: string;
  /** SubjectPublicKeyInfo. */
  readonly publicKey: Buffer;
}

/** A PKCS #8 Ed25519 key is this prefix followed by the 32-byte seed. */
const PKCS8_PREFIX = Buffer.from('302e020100300506032b657004220420', 'hex');
const ED25519 = Buffer.from('300506032b6570', 'hex');
const NO_NAME = Buffer.from('3000', 'hex');
const SERIAL = Buffer.from('020101', 'hex');

const cache = new WeakMap<Uint8Array, GossipIdentity>();

export function gossipIdentity(gossipKey: Uint8Array): GossipIdentity {
  const before = cache.get(gossipKey);
  if (before !== undefined) return before;
  const seed = Buffer.from(hkdfSync('sha256', gossipKey, '', 'proconsul rpc identity', 32));
  const key = createPrivateKey({ key: Buffer.concat([PKCS8_PREFIX, seed]), format: 'der', type: 'pkcs8' });
  const publicKey = publicKeyOf(createPublicKey(key));
  const identity = {
    cert: selfSigned(key, publicKey),
    key: key.export({ type: 'pkcs8', format: 'pem' }).toString(),
    publicKey,
    serverName: `${createHash('sha256').update(publicKey).digest('hex').slice(0, 32)}.gossip-key`,
  };
  cache.set(gossipKey, identity);
  return identity;
}

export function isHolder(
  certificate: X509Certificate | undefined,
  gossipKeys: readonly Uint8Array[],
): boolean {
  if (certificate?.publicKey.asymmetricKeyType !== 'ed25519') return false;
  const presented = publicKeyOf(certificate.publicKey);
  return gossipKeys.some((key) => gossipIdentity(key).publicKey.equals(presented));
}

const publicKeyOf = (key: KeyObject) => key.export({ type: 'spki', format: 'der' });

/** Builds a minimal X.509 certificate (RFC 5280 §4.1) that never expires. */
function selfSigned(key: KeyObject, publicKey: Buffer): string {
  const time = (text: string) => der(0x18, Buffer.from(text));
  const validity = der(0x30, time('20000101000000Z'), time('99991231235959Z'));
  const content = der(0x30, SERIAL, ED25519, NO_NAME, validity, NO_NAME, publicKey);
  const signature = der(0x03, Buffer.of(0), sign(null, content, key));
  return new X509Certificate(der(0x30, content, ED25519, signature)).toString();
}

/** @param parts less than 256 bytes in total */
function der(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const length = content.length < 128 ? [content.length] : [0x81, content.length];
  return Buffer.concat([Buffer.of(tag, ...length), content]);
}
