/** Parses and edits request targets without normalizing them. */

import { endsInId } from '../../shared/http/id-paths.ts';
export interface Target {
  /** Decoded path, as an agent matches it; undefined when it isn't decodable or would be redirected by the agent. */
  readonly path: string | undefined;
  /** Raw query without the question mark. */
  readonly query: string;
}

export function splitTarget(target: string): Target {
  const at = target.indexOf('?');
  const rawPath = at === -1 ? target : target.slice(0, at);
  return { path: decodePath(rawPath), query: at === -1 ? '' : target.slice(at + 1) };
}

/** Agents redirect paths with `//`, `.` or `..` segments. */
const UNCLEAN = /\/\/|\/\.{1,2}(?:\/|$)/;

function decodePath(raw: string): string | undefined {
  const decoded = raw.includes('%') ? decodeOrUndefined(raw) : raw;
  return decoded === undefined || (UNCLEAN.test(decoded) && !endsInId(decoded)) ? undefined : decoded;
}

function decodeOrUndefined(raw: string): string | undefined {
  try {
    return decodeURIComponent(raw);
  } catch {
    // The agent reports malformed escapes.
    return undefined;
  }
}

/** Returns the first decoded value of a parameter: '' if it has no value, undefined if it is absent. */
export function queryValue(query: string, key: string): string | undefined {
  if (query === '' || (!query.includes(key) && !query.includes('%'))) return undefined;
  for (let from = 0, to = 0; from < query.length; from = to + 1) {
    to = endOf(query, '&', from, query.length);
    const at = endOf(query, '=', from, to);
    if (decodeField(query.slice(from, at)) === key) return decodeField(query.slice(at + 1, to)) ?? '';
  }
  return undefined;
}

/** Removes all occurrences of the named parameters. */
export function withoutQuery(target: string, ...names: readonly string[]): string {
  const start = target.indexOf('?');
  if (start === -1) return target;
  const kept = [target.slice(0, start)];
  for (let from = start + 1, to = 0; from < target.length; from = to + 1) {
    to = endOf(target, '&', from, target.length);
    const name = decodeField(target.slice(from, endOf(target, '=', from, to))) ?? '';
    if (to > from && !names.includes(name)) kept.push(kept.length === 1 ? '?' : '&', target.slice(from, to));
  }
  return kept.join('');
}

/** The position of the first `separator` in a range, or its end. Splitting a query costs several times as much. */
function endOf(text: string, separator: '&' | '=', from: number, to: number): number {
  let at = from;
  while (at < to && text[at] !== separator) at++;
  return at;
}

/** Replaces a parameter, appending it at the end. The name and value must not need encoding. */
export function withQuery(target: string, name: string, value: string): string {
  const rest = withoutQuery(target, name);
  return `${rest}${rest.includes('?') ? '&' : '?'}${name}=${value}`;
}

/** Decodes a query key or value. Returns undefined if it is malformed. */
export function decodeField(text: string): string | undefined {
  if (!text.includes('%') && !text.includes('+')) return text;
  try {
    return decodeURIComponent(text.replaceAll('+', ' '));
  } catch {
    return undefined;
  }
}

/** The path and query of an absolute URL, without normalizing them; `/` if it has none. */
export function targetOfUrl(url: string): string {
  return /^[^/]*:\/\/[^/]*(\/[^#]*)/.exec(url)?.[1] ?? '/';
}
