/** Tokens never appear: logs and traces show request targets without them, keys hold their hash. */

import { sha256 } from '@noble/hashes/sha2.js';
import { bytesToHex, utf8ToBytes } from '@noble/hashes/utils.js';
import { decodeField } from './target.ts';

const HIDDEN = '<hidden>';

/** Endpoints of the legacy ACL system, which have a token in the path. */
const SECRET_IN_PATH = /^(\/v1\/acl\/(?:create|update|destroy|info|clone|list)\/)[^?]+/;

/** Keys of a query that hold a secret, however they are escaped. */
const SECRET_KEYS: ReadonlySet<string> = new Set(['token', 'secret', 'secretid']);

export function maskedTarget(target: string): string {
  const at = target.indexOf('?');
  if (at === -1) return maskedPath(target);
  const pairs = target.slice(at + 1).split('&');
  return `${maskedPath(target.slice(0, at))}?${pairs.map(maskedPair).join('&')}`;
}

export function maskedPath(path: string): string {
  return path.startsWith('/v1/acl/') ? path.replace(SECRET_IN_PATH, `$1${HIDDEN}`) : path;
}

function maskedPair(pair: string): string {
  const at = pair.indexOf('=');
  const name = at === -1 ? pair : pair.slice(0, at);
  const key = decodeField(name);
  // A key that can't be decoded is shown to nobody: it may be meant to hide.
  return key === undefined || SECRET_KEYS.has(key.trim().toLowerCase()) ? `${name}=${HIDDEN}` : pair;
}

/** SHA-256 in hexadecimal digits, at once: Web Crypto only has one that answers later, and a lookup can't wait for it. */
export function hashed(text: string): string {
  return bytesToHex(sha256(utf8ToBytes(text)));
}
