/** Pure functions that compute cache keys and decide which reads a view can serve. */

import { LruCache } from '../../shared/collections/lru-cache.ts';
import { UNWATCHED } from '../../shared/model/api/operation.ts';
import { findOperation } from '../http/find-operation.ts';
import { type HeaderList, headerOf } from '../http/message.ts';
import { isScopeHeader, isUnknownConsulHeader, scopeHeadersKey } from '../http/scope.ts';
import { hashed } from '../http/secrets.ts';
import { queryValue, splitTarget, withoutQuery } from '../http/target.ts';
import type { PoolRequest } from '../upstream/request.ts';

/**
 * The first header of a read whose response the gateway parses itself, and which may therefore get a `ParsedList`. No client
 * can send this name, and no agent receives it.
 */
const OWN_MARK = ':own';

/**
 * Besides those of the scope, the headers that affect an agent's response. The client address affects only responses that are never shared.
 */
const VARY_HEADERS: ReadonlySet<string> = new Set([
  OWN_MARK,
  'accept',
  'accept-encoding',
  'authorization',
  'cache-control',
  // Even an empty one, as in the keys of earlier releases.
  'x-consul-namespace',
  'x-consul-token',
]);

/** Memoized by list identity, because the parser reuses the list for identical header blocks. */
const varyingParts = new WeakMap<HeaderList, string>();

export function withOwnMark(headers: HeaderList): HeaderList {
  return [OWN_MARK, '', ...headers];
}

export function isOwnRead(headers: HeaderList): boolean {
  return headers[0] === OWN_MARK;
}

export function withoutOwnMark(headers: HeaderList): HeaderList {
  return isOwnRead(headers) ? headers.slice(2) : headers;
}

/** Equal for requests that get the same response. Contains tokens, so it must not leave the process. */
export function coalescingKey(target: string, headers: HeaderList): string {
  return target + varyingPart(headers);
}

/** The part of `coalescingKey` that the headers contribute. Stored responses are named by it, so its format is fixed. */
export function varyingPart(headers: HeaderList): string {
  let part = varyingParts.get(headers);
  if (part === undefined) {
    part = '';
    for (let i = 0; i < headers.length; i += 2) {
      const name = (headers[i] as string).toLowerCase();
      if (varies(name, headers[i + 1] as string)) part += `\n${name}:${headers[i + 1]}`;
    }
    varyingParts.set(headers, part);
  }
  return part;
}

/** @param key from `coalescingKey` */
export function hasUnknownHeader(key: string): boolean {
  return key
    .split('\n')
    .slice(1)
    .some((line) => isUnknownConsulHeader(line.slice(0, line.indexOf(':'))));
}

function varies(lowerName: string, value: string): boolean {
  return VARY_HEADERS.has(lowerName) || isScopeHeader(lowerName, value);
}

export interface ViewQuery {
  /** Equal for reads that get the same response. Credentials are hashed. */
  readonly key: string;
  /** The upstream target, with the caller's credentials and without `max_stale`. */
  readonly target: string;
  readonly headers: HeaderList;
  /** True for a `?cached` read from an agent's cache; false for a stale read from any server. */
  readonly isCached: boolean;
  /** The whole catalog, whose view is paced and therefore serves only readers that hold it. */
  readonly isCatalogDump: boolean;
}

/** All nodes with their services and checks. Consul serves it too. */
export const CATALOG_DUMP_PATH = '/v1/internal/ui/nodes';

/** Besides the unwatched ones, parameters that an agent might reject, or whose result depends on `index`. */
const UNVIEWABLE = [...UNWATCHED, 'changes', 'index', 'wait', 'consistent', 'leader'];

/**
 * Maximum key length in characters; longer reads bypass views. Keys are also retained for access counting.
 */
const MAX_KEY = 4096;

/** Memoized by header list identity and target. An `LruCache` costs too much to create per connection. */
const queries = new WeakMap<HeaderList, Map<string, { readonly query: ViewQuery | undefined }>>();
const MAX_TARGETS = 1000;

/** @returns undefined if no view can serve the read */
export function viewQuery(request: PoolRequest): ViewQuery | undefined {
  const { headers, kind, target } = request;
  if (!kind.isShareable || kind.blocking !== undefined) return undefined;
  // `?cached` reads have the `stable` routing preference.
  if (kind.maxStaleMs === undefined && kind.prefer.kind !== 'stable') return undefined;
  const known = queries.get(headers) ?? new Map<string, { readonly query: ViewQuery | undefined }>();
  let found = known.get(target);
  if (found === undefined) {
    found = { query: viewQueryOf(request) };
    if (known.size < MAX_TARGETS) known.set(target, found);
    queries.set(headers, known);
  }
  return found.query;
}

function viewQueryOf({ kind, target, headers }: PoolRequest): ViewQuery | undefined {
  const { path = '', query } = splitTarget(target);
  const operation = findOperation('GET', path);
  if (operation?.isFollowable !== true) return undefined;
  const isCached = queryValue(query, 'cached') !== undefined && operation.query.includes('cached');
  if (!isCached && kind.maxStaleMs === undefined) return undefined;
  if (UNVIEWABLE.some((name) => queryValue(query, name) !== undefined)) return undefined;
  // Agents use only gzip, and a q-value may disable it.
  if (/gzip\s*;/i.test(headerOf(headers, 'accept-encoding') ?? '')) return undefined;

  const pairs = query.split('&').filter((pair) => pair !== '' && !isNamed(pair, 'max_stale'));
  if (!isCached && queryValue(query, 'stale') === undefined) pairs.push('stale');
  const sent = sentHeaders(headers);
  const formats = ['accept', 'accept-encoding'].map((name) => headerOf(sent, name));
  const rawPath = target.split('?', 1)[0] ?? '';
  const key = [
    (isOwnRead(sent) ? OWN_MARK : '') + rawPath,
    ...pairs.filter((pair) => !isNamed(pair, 'token')),
    ...formats,
    scopeHeadersKey(sent),
    credentialHash(pairs, sent),
  ].join('\n');
  if (key.length > MAX_KEY) return undefined;
  return {
    key,
    target: [rawPath, pairs.join('&')].filter(Boolean).join('?'),
    headers: sent,
    isCached,
    isCatalogDump: path === CATALOG_DUMP_PATH,
  };
}

/** Saves hashing the same credentials for each of a caller's thousands of watches. */
const credentialHashes = new LruCache<string, string>(100);

/** Hashes the caller's credentials to partition caches by token. Returns '' for anonymous requests. */
export function credentialHash(pairs: readonly string[], headers: HeaderList): string {
  const inQuery = pairs.filter((pair) => isNamed(pair, 'token'));
  const secrets = [...inQuery, headerOf(headers, 'x-consul-token'), headerOf(headers, 'authorization')];
  if (!secrets.some(Boolean)) return '';
  const text = secrets.join('\n');
  return credentialHashes.get(text) ?? credentialHashes.put(text, hashed(text));
}

function isNamed(pair: string, name: string): boolean {
  return pair.startsWith(name) && (pair.length === name.length || pair[name.length] === '=');
}

/**
 * Keeps only headers that affect the response, and normalizes `Accept-Encoding` so that gzip clients share a
 * view.
 */
function sentHeaders(headers: HeaderList): string[] {
  const sent: string[] = [];
  for (let i = 0; i < headers.length; i += 2) {
    const name = (headers[i] as string).toLowerCase();
    const value = headers[i + 1] as string;
    if (name === 'accept-encoding') {
      if (value.toLowerCase().includes('gzip')) sent.push('Accept-Encoding', 'gzip');
    } else if (name !== 'cache-control' && varies(name, value)) sent.push(headers[i] as string, value);
  }
  return sent;
}

/**
 * Returns the maximum age that `Cache-Control` allows, or undefined if the request must go to an agent.
 * Malformed values are forwarded so that the agent rejects them.
 */
export function allowedAgeMs(headers: HeaderList): number | undefined {
  let allowed = Number.POSITIVE_INFINITY;
  for (const part of headerOf(headers, 'cache-control')?.toLowerCase().split(',') ?? []) {
    const directive = part.trim();
    if (/^(?:must-revalidate|no-cache|no-store)/.test(directive)) return undefined;
    if (!/^(?:max-age|stale-if-error)/.test(directive)) continue;
    const seconds = /^(?:max-age|stale-if-error)=(\d{1,9})$/.exec(directive)?.[1];
    if (seconds === undefined) return undefined;
    if (directive.startsWith('max-age')) allowed = Math.min(allowed, Number(seconds) * 1000);
  }
  return allowed;
}

/** Rewrites a target as a non-blocking read from the leader. */
export function leaderTarget(target: string): string {
  return withoutQuery(target, 'stale', 'max_stale', 'cached', 'index', 'wait');
}

/** Whether the target allows a possibly stale response from a follower or cache. */
export function mayBeStale(target: string): boolean {
  return /[?&](?:stale|max_stale|cached)(?:=|&|$)/.test(target);
}
