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

/** Holds a head of the usual size while it is assembled. Workers import this file but have no `Buffer`. */
let scratch: Buffer | undefined;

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
  let at = 0;
  for (const part of parts) {
    if (!writeFieldText(part, bytes, at))
      throw new WireError('not-sent', 'a header or target holds a character that HTTP does not allow');
    at += part.length;
    bytes[at++] = LINE_FEED;
  }
  return bytes.toString('latin1', 0, Math.max(0, size - 1));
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
