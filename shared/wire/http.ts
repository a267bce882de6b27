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

/** Characters that HTTP forbids in headers, except the line feed that separates items. */
const FORBIDDEN_CHARACTER = /[^\t\n\x20-\x7e\x80-\xff]/;

/**
 * Joins the items of a head with line feeds.
 *
 * @throws WireError `not-sent` if an item contains a line feed or another character that HTTP forbids
 */
export function headText(parts: readonly string[]): string {
  const text = parts.join('\n');
  let lines = 1;
  for (let at = text.indexOf('\n'); at !== -1; at = text.indexOf('\n', at + 1)) lines++;
  if (FORBIDDEN_CHARACTER.test(text) || lines !== Math.max(1, parts.length))
    throw new WireError('not-sent', 'a header or target holds a character that HTTP does not allow');
  return text;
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
