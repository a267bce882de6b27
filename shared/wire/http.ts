/**
 * HTTP over the multiplexed protocol. A gateway connects to an agent's HTTP port and sends an HTTP/1.1 `GET`
 * for `UPGRADE_PATH` with `Connection: Upgrade` and `Upgrade: proconsul/1`. Framing starts after the 101
 * response.
 *
 * A request head has one item per line: method, target, then alternating header names and values. A response
 * head has only names and values.
 */

import { REQUEST_ID_HEADER } from '../request-id.ts';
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

const NO_HEADERS: readonly string[] = [];
const MAX_CACHED_LENGTH = 1024;
/** Heads with a request ID are unique. Caching them would only evict useful entries. */
const REQUEST_ID_LINE = `\n${REQUEST_ID_HEADER}\n`;

/**
 * Parses heads into name and value lists, and caches them because the same headers recur. Callers must not
 * modify the returned lists.
 */
export class HeaderLists {
  /** A two-generation cache: entries that are unused while the young generation fills are evicted. */
  #young = new Map<string, readonly string[]>();
  #old = this.#young;
  readonly #capacity: number;

  /** @param maxKnown the cache capacity */
  constructor(maxKnown: number) {
    this.#capacity = maxKnown;
  }

  /** @throws WireError when a name has no value */
  parse(text: string): readonly string[] {
    if (text === '') return NO_HEADERS;
    const isCacheable = text.length <= MAX_CACHED_LENGTH && !text.includes(REQUEST_ID_LINE);
    const cached = isCacheable ? this.#young.get(text) : undefined;
    if (cached !== undefined) return cached;
    const list = (isCacheable ? this.#old.get(text) : undefined) ?? text.split('\n');
    if (list.length % 2 !== 0) throw violation('a header without a value');
    if (!isCacheable) return list;
    if (this.#young.size >= this.#capacity / 2) {
      this.#old = this.#young;
      this.#young = new Map();
    }
    this.#young.set(text, list);
    return list;
  }
}
