/** Tree keys as binary strings: one UTF-8 byte per character, which gives byte order and compact storage. */

import type { KeyRange } from './ordered-map.ts';

let scratch = Buffer.allocUnsafe(4096);

/**
 * Converts a string to a binary string of its UTF-8 bytes; ASCII is unchanged. The result is a flat
 * string, so it does not retain a larger parent such as a decoded command.
 */
export function byteText(text: string): string {
  if (text.length < MIN_SLICE_LENGTH && isAscii(text)) return text;
  const maxBytes = text.length * 3;
  if (maxBytes > scratch.length) {
    if (maxBytes > MAX_SCRATCH) return Buffer.from(text, 'utf8').toString('latin1');
    scratch = Buffer.allocUnsafe(maxBytes);
  }
  return scratch.toString('latin1', 0, scratch.write(text, 'utf8'));
}

const MAX_SCRATCH = 1 << 20;
/** V8 never represents a shorter string as a slice or a concatenation. */
const MIN_SLICE_LENGTH = 13;

/** The inverse of `byteText`. */
export function fromByteText(bytes: string): string {
  return isAscii(bytes) ? bytes : Buffer.from(bytes, 'latin1').toString('utf8');
}

function isAscii(text: string): boolean {
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) > 0x7f) return false;
  return true;
}

/** A case-insensitive key, safe to use as part of a `compoundKey`. */
export function nameKey(name: string): string {
  // Most names are their own key, and a short one needs no copy.
  if (name.length < MIN_SLICE_LENGTH) return isOwnKey(name) ? name : exactKey(name.toLowerCase());
  if (name.length > MAX_RECENT_KEY_LENGTH) {
    if (name !== lastLong.name) lastLong = { name, key: exactKey(name.toLowerCase()) };
    return lastLong.key;
  }
  const slot = (name.length * 31 + name.charCodeAt(name.length - 1)) % recentKeys.length;
  const recent = recentKeys[slot];
  if (recent === name) return recent;
  const key = exactKey(name.toLowerCase());
  if (key === name) recentKeys[slot] = key;
  return key;
}

/** One command needs the keys of the same few names dozens of times, and each copy takes two native calls. */
const recentKeys = Array.from({ length: 256 }, () => '');
const MAX_RECENT_KEY_LENGTH = 256;
/** A request can hold a name of megabytes, which a loop over the state must not convert each time. */
let lastLong = { name: '', key: '' };

/** Whether the name is ASCII without capitals or a separator. */
function isOwnKey(name: string): boolean {
  for (let i = 0; i < name.length; i++) {
    const code = name.charCodeAt(i);
    if (code === 0 || code > 0x7f || (code >= 0x41 && code <= 0x5a)) return false;
  }
  return true;
}

/** Like `nameKey`, but case-sensitive. */
export function exactKey(name: string): string {
  return escapeSeparator(byteText(name));
}

/** Separates the parts of a compound key. */
export const SEPARATOR = '\0';

/** Greater than every first character of a key part: UTF-8 has no byte 0xff. */
const AFTER_PARTS = '\xff';

/** Joins parts from `nameKey` or `exactKey`, preserving their equality and order. */
export function compoundKey(first: string, second: string, third?: string): string {
  // Unlike concatenation, `join` returns a flat string, which V8 compares faster.
  return (third === undefined ? [first, second] : [first, second, third]).join(SEPARATOR);
}

/** All compound keys that begin with these parts. */
export function keysUnder(...parts: readonly string[]): KeyRange {
  const from = parts.join(SEPARATOR) + SEPARATOR;
  return { from, to: from + AFTER_PARTS };
}

/** The range of keys with this binary-string prefix. */
export function keysFrom(prefix: string): KeyRange {
  return { from: prefix, to: `${prefix}\u0100` };
}

/** Escapes an embedded separator by appending 0xff, which no part can start with. */
function escapeSeparator(part: string): string {
  return part.includes(SEPARATOR) ? part.replaceAll(SEPARATOR, SEPARATOR + AFTER_PARTS) : part;
}
