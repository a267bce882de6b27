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
  for (const pair of query.split('&')) {
    const at = pair.indexOf('=');
    if (decodeField(at === -1 ? pair : pair.slice(0, at)) === key)
      return at === -1 ? '' : (decodeField(pair.slice(at + 1)) ?? '');
  }
  return undefined;
}

/** Removes all occurrences of the named parameters. */
export function withoutQuery(target: string, ...names: readonly string[]): string {
  const at = target.indexOf('?');
  if (at === -1) return target;
  const remaining = target
    .slice(at + 1)
    .split('&')
    .filter((pair) => pair !== '' && !names.includes(decodeField(pair.split('=', 1)[0] ?? '') ?? ''));
  return remaining.length === 0 ? target.slice(0, at) : `${target.slice(0, at)}?${remaining.join('&')}`;
}

/** Replaces a parameter, appending it at the end. The name and value must not need encoding. */
export function withQuery(target: string, name: string, value: string): string {
  const rest = withoutQuery(target, name);
  return `${rest}${rest.includes('?') ? '&' : '?'}${name}=${value}`;
}

/** Decodes a query key or value. Returns undefined if it is malformed. */
export function decodeField(text: string): string | undefined {
  if (!/[%+]/.test(text)) return text;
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
