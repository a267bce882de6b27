/**
 * Splits a JSON object or array into raw top-level members, so that responses can be merged without
 * re-encoding.
 */

import { withoutComments } from '../../../shared/formats/json-file.ts';
import { decodeText } from '../../../shared/formats/text-encoding.ts';
import { parseJson } from '../../http/message.ts';

const decoder = new TextDecoder();

export interface Member {
  /** Decoded key; '' for array elements. */
  readonly key: string;
  /** The value's original text. */
  readonly raw: string;
}

export interface Members {
  readonly shape: 'object' | 'array';
  readonly members: readonly Member[];
  /** The text was indented, as agents do for `?pretty`. */
  readonly isPretty: boolean;
}

/** @returns undefined when the text doesn't start with an object or array, or is malformed at its top level */
export function splitMembers(text: string): Members | undefined {
  const open = text.search(/\S/);
  const shape = text[open] === '{' ? 'object' : text[open] === '[' ? 'array' : undefined;
  if (shape === undefined) return undefined;
  const members: Member[] = [];
  let at = skipBlanks(text, open + 1);
  while (at < text.length && text[at] !== '}' && text[at] !== ']') {
    let key = '';
    if (shape === 'object') {
      const keyEnd = valueEnd(text, at);
      const decoded = parseJson(text.slice(at, keyEnd));
      at = skipBlanks(text, keyEnd);
      if (typeof decoded !== 'string' || text[at] !== ':') return undefined;
      key = decoded;
      at = skipBlanks(text, at + 1);
    }
    const end = valueEnd(text, at);
    if (end === at) return undefined;
    members.push({ key, raw: text.slice(at, end) });
    at = skipBlanks(text, end);
    if (text[at] === ',') at = skipBlanks(text, at + 1);
  }
  if (at >= text.length) return undefined;
  return { shape, members, isPretty: text.endsWith('\n') };
}

/** Parses the first complete JSON value and ignores the rest, as agents do with request bodies. */
export function firstValue(text: string): unknown {
  const start = skipBlanks(text, 0);
  return parseJson(text.slice(start, valueEnd(text, start)));
}

/** The inverse of `splitMembers`. Sorts keys bytewise, as Go does, and uses the agents' formatting. */
export function joinMembers({ shape, members, isPretty }: Members): string {
  const [open, close] = shape === 'object' ? ['{', '}'] : ['[', ']'];
  const newline = isPretty ? '\n' : '';
  if (members.length === 0) return `${open}${close}${newline}`;
  const colon = isPretty ? ': ' : ':';
  const ordered = shape === 'object' ? members.toSorted(byKeyBytes) : members;
  const parts = ordered.map(({ key, raw }) => (shape === 'object' ? goString(key) + colon + raw : raw));
  if (!isPretty) return `${open}${parts.join(',')}${close}`;
  return `${open}\n    ${parts.join(',\n    ')}\n${close}\n`;
}

/** Looks up a field as Go's decoder does: case-insensitively, and the last match wins. */
export function goField(value: unknown, name: string): unknown {
  if (typeof value !== 'object' || value === null) return undefined;
  let found: unknown;
  for (const key in value)
    if (key.length === name.length && (key === name || key.toLowerCase() === name.toLowerCase()))
      found = Reflect.get(value, key);
  return found;
}

/** JSON text with the escapes that Go adds. */
function goString(text: string): string {
  return JSON.stringify(text).replace(
    /[<>&\u2028\u2029]/g,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** UTF-8 order equals code point order, which UTF-16 order is not. */
function byKeyBytes(a: Member, b: Member): number {
  const [left, right] = [[...a.key], [...b.key]];
  for (let i = 0; i < Math.min(left.length, right.length); i++) {
    const difference = (left[i]?.codePointAt(0) ?? 0) - (right[i]?.codePointAt(0) ?? 0);
    if (difference !== 0) return difference;
  }
  return left.length - right.length;
}

function skipBlanks(text: string, from: number): number {
  let at = from;
  while (at < text.length && ' \t\r\n'.includes(text[at] as string)) at++;
  return at;
}

/** End of the value that starts at `from`: balanced brackets, strings skipped; a scalar ends at a delimiter. */
function valueEnd(text: string, from: number): number {
  let depth = 0;
  for (let at = from; at < text.length; at++) {
    const char = text[at];
    if (char === '"') {
      at = stringEnd(text, at);
      if (depth === 0) return at + 1;
    } else if (char === '{' || char === '[') depth++;
    else if (char === '}' || char === ']') {
      if (depth === 0) return at;
      if (--depth === 0) return at + 1;
    } else if (depth === 0 && (char === ',' || char === ':' || ' \t\r\n'.includes(char as string))) return at;
  }
  return text.length;
}

/** Index of the closing quote. */
function stringEnd(text: string, open: number): number {
  for (let at = open + 1; at < text.length; at++) {
    if (text[at] === '\\') at++;
    else if (text[at] === '"') return at;
  }
  return text.length;
}

/** Parses a request body as agents do, allowing a BOM, UTF-16 and comments. Undefined if it is invalid. */
export function bodyValue(bytes: Uint8Array): unknown {
  try {
    const text = decoder.decode(bytes);
    return parseJson(text) ?? firstValue(text) ?? firstValue(withoutComments(decodeText(bytes, 'body')));
  } catch {
    // The agent that receives the request reports the encoding.
    return undefined;
  }
}
