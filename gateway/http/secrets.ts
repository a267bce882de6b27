/** Redacts tokens from logged and traced request targets, and hashes them for cache keys. */

import { sha256 } from '@noble/hashes/sha2.js';
import { bytesToHex, utf8ToBytes } from '@noble/hashes/utils.js';
import { maskedPath } from '../../shared/http/secret-paths.ts';
import { decodeField } from './target.ts';

const HIDDEN = '<hidden>';

/** Query parameters that hold a secret, matched after decoding. */
const SECRET_KEYS: ReadonlySet<string> = new Set(['token', 'secret', 'secretid']);

export function maskedTarget(target: string): string {
  const at = target.indexOf('?');
  if (at === -1) return maskedPath(target);
  // An identity provider's redirect carries the authorization code.
  if (target.endsWith('/oidc/callback', at)) return `${maskedPath(target.slice(0, at))}?${HIDDEN}`;
  const pairs = target.slice(at + 1).split('&');
  return `${maskedPath(target.slice(0, at))}?${pairs.map(maskedPair).join('&')}`;
}

function maskedPair(pair: string): string {
  const at = pair.indexOf('=');
  const name = at === -1 ? pair : pair.slice(0, at);
  const key = decodeField(name);
  // Also redact the value of an undecodable key, which could be a token parameter.
  return key === undefined || SECRET_KEYS.has(key.trim().toLowerCase()) ? `${name}=${HIDDEN}` : pair;
}

/** Returns a hex SHA-256 digest. Cache lookups are synchronous, so they cannot use Web Crypto. */
export function hashed(text: string): string {
  return bytesToHex(sha256(utf8ToBytes(text)));
}
