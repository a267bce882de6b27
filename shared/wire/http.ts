/**
 * HTTP over the multiplexed protocol. A gateway connects to an agent's HTTP port and sends an HTTP/1.1 `GET`
 * for `UPGRADE_PATH` with `Connection: Upgrade` and `Upgrade: proconsul/1`. Framing starts after the 101
 * response.
 *
 * A request head has one item per line: method, target, then alternating header names and values. A response
 * head has only names and values.
 */

import { violation, WireError } from './frames.ts';

export const UPGRADE_PATH = '/v1/internal/proconsul/mux';
export const UPGRADE_PROTOCOL = 'proconsul/1';
/**
 * In a request, names the response that the gateway holds. The agent sends an empty 304 if its own is the same, and
 * otherwise adds the header to it.
 */
export const DIGEST_HEADER = 'X-Proconsul-Digest';

const TAB = 0x09;
const LINE_FEED = 0x0a;
const DELETE = 0x7f;
const FORBIDDEN = /[^\t\x20-\x7e\x80-\xff]/;

/** Holds a head of the usual size while it is assembled. Workers import this file but have no `Buffer`. */
let scratch: Buffer | undefined;
/** The items that `scratch` holds. Consecutive heads mostly repeat them, and those in place are not written again. */
const written: string[] = [];
let writtenCount = 0;

/**
 * Joins the items of a head with line feeds.
 *
 * @throws WireError `not-sent` if an item contains a line feed or another character that HTTP forbids
 */
export function headText(parts: readonly string[]): string {
  let size = parts.length;
  for (const part of parts) size += part.length;
  scratch ??= Buffer.allocUnsafeSlow(4096);
  const bytes = size <= scratch.length ? scratch : Buffer.allocUnsafe(size);
  let intact = bytes === scratch ? writtenCount : 0;
  writtenCount = 0;
  for (let i = 0, at = 0; i < parts.length; i++) {
    const part = parts[i] ?? '';
    if (i >= intact || written[i] !== part) {
      if (!writeFieldText(part, bytes, at)) throw forbiddenCharacter();
      bytes[at + part.length] = LINE_FEED;
      if (i < intact && written[i]?.length !== part.length) intact = 0;
      written[i] = part;
    }
    at += part.length + 1;
  }
  if (bytes === scratch) writtenCount = parts.length;
  else written.length = 0;
  return bytes.toString('latin1', 0, Math.max(0, size - 1));
}

/** The same as `headText([method, target])`, without a copy. */
export function requestLine(method: string, target: string): string {
  if (FORBIDDEN.test(method) || FORBIDDEN.test(target)) throw forbiddenCharacter();
  return `${method}\n${target}`;
}

function forbiddenCharacter(): WireError {
  return new WireError('not-sent', 'a header or target holds a character that HTTP does not allow');
}

/**
 * Validates a header name or value and copies it as Latin-1, in one pass.
 *
 * @returns false if it contains a character that HTTP forbids, which could allow header injection
 */
export function writeFieldText(text: string, bytes: Uint8Array, at: number): boolean {
  for (let i = 0, { length } = text; i < length; i++) {
    const code = text.charCodeAt(i);
    if (code < 0x20 ? code !== TAB : code === DELETE || code > 0xff) return false;
    bytes[at + i] = code;
  }
  return true;
}

/**
 * Splits a head into alternating names and values.
 *
 * @throws WireError when a name has no value
 */
export function parseHeaders(text: string): string[] {
  const list = text === '' ? [] : text.split('\n');
  if (list.length % 2 !== 0) throw violation('a header without a value');
  return list;
}

/**
 * Like `parseHeaders`, for a series of heads that mostly differ in one value, such as an index. It reuses the strings of
 * the previous head, which later steps can then recognize by identity.
 */
export function headerParser(): (text: string) => readonly string[] {
  let lastText = '';
  let last: readonly string[] = [];
  return (text) => {
    if (text === '') return [];
    if (text !== lastText) last = withOneChange(last, lastText, text) ?? parseHeaders(text);
    lastText = text;
    return last;
  };
}

/** @returns the items of `text`, or undefined if it differs from `lastText` in more than one item */
function withOneChange(last: readonly string[], lastText: string, text: string): string[] | undefined {
  const shortest = Math.min(text.length, lastText.length);
  let same = 0;
  while (same < shortest && text.charCodeAt(same) === lastText.charCodeAt(same)) same++;
  for (let i = 0, start = 0; i < last.length; i++) {
    const lastEnd = start + (last[i]?.length ?? 0);
    if (lastEnd < same) {
      start = lastEnd + 1;
      continue;
    }
    const end = lastEnd + text.length - lastText.length;
    const item = text.slice(start, end);
    const isOnly = end >= start && !item.includes('\n') && text.slice(end) === lastText.slice(lastEnd);
    return isOnly ? last.with(i, item) : undefined;
  }
  return undefined;
}
