/** Which reads are the same question, and which of them a kept-fresh view can answer. Pure. */

import { type HeaderList, headerOf } from '../http/message.ts';
import { hashed } from '../http/secrets.ts';
import { queryValue, splitTarget, withoutQuery } from '../http/target.ts';
import { LruCache } from '../lru-cache.ts';
import type { PoolRequest } from '../upstream/request.ts';

/** Headers that change what an agent answers. The client's address does too, but only for answers that aren't shared. */
const VARY_HEADERS: ReadonlySet<string> = new Set([
  'accept',
  'accept-encoding',
  'authorization',
  'cache-control',
  'x-consul-namespace',
  'x-consul-token',
]);

/** By the identity of the list, which repeats with the header block that it was made of. */
const varyingParts = new WeakMap<HeaderList, string>();

/** Equal for requests that get the same answer. Holds tokens: not to leave the process. */
export function coalescingKey(target: string, headers: HeaderList): string {
  let part = varyingParts.get(headers);
  if (part === undefined) {
    part = '';
    for (let i = 0; i < headers.length; i += 2) {
      const name = (headers[i] as string).toLowerCase();
      if (VARY_HEADERS.has(name)) part += `\n${name}:${headers[i + 1]}`;
    }
    varyingParts.set(headers, part);
  }
  return target + part;
}

export interface ViewQuery {
  /** Equal for reads that get the same answer. Credentials stand in it as a hash. */
  readonly key: string;
  /** What is asked of agents, with the caller's credentials, without `max_stale`. */
  readonly target: string;
  readonly headers: HeaderList;
  /** Answered from the agents' cache, as `?cached` asks; otherwise any server's state does. */
  readonly isCached: boolean;
}

/** What blocks at an agent and depends on nothing but the catalog, health or keys (reference §2.3). */
const BLOCKABLE =
  /^\/v1\/(?:catalog\/(?:nodes|services|service\/.+|connect\/.+|node\/.+|node-services\/.+)|health\/(?:node|checks|state|service|connect|ingress)\/.+|kv\/.*)$/;

/** What agents keep in their own cache; elsewhere they ignore `?cached` (reference §2.5). */
const CACHEABLE =
  /^\/v1\/(?:catalog\/(?:services|service\/.+|connect\/.+)|health\/(?:service|connect|ingress)\/.+)$/;

/** What an agent might refuse, or what depends on the agent that answers. */
const UNVIEWABLE = ['near', 'index', 'wait', 'consistent', 'leader'];

/** Keys are kept for what is only counted, too; a longer question is asked of agents. Characters. */
const MAX_KEY = 4096;

/** By the identity of the headers, which repeat, and the target. */
const queries = new WeakMap<HeaderList, LruCache<string, { readonly query: ViewQuery | undefined }>>();
const MAX_TARGETS = 1000;

/** @returns undefined when the read has to go to an agent each time */
export function viewQuery(request: PoolRequest): ViewQuery | undefined {
  const { headers, kind, target } = request;
  if (!kind.isShareable || kind.blocking !== undefined) return undefined;
  // `?cached` prefers one agent for each question.
  if (kind.maxStaleMs === undefined && kind.prefer.kind !== 'stable') return undefined;
  const known = queries.get(headers) ?? new LruCache(MAX_TARGETS);
  let found = known.get(target);
  if (found === undefined) {
    found = { query: viewQueryOf(request) };
    known.set(target, found);
    queries.set(headers, known);
  }
  return found.query;
}

function viewQueryOf({ kind, target, headers }: PoolRequest): ViewQuery | undefined {
  const { path = '', query } = splitTarget(target);
  const isCached = queryValue(query, 'cached') !== undefined && CACHEABLE.test(path);
  if (!BLOCKABLE.test(path) || (!isCached && kind.maxStaleMs === undefined)) return undefined;
  if (UNVIEWABLE.some((name) => queryValue(query, name) !== undefined)) return undefined;
  // Other encodings than gzip are never sent by agents, and a weighted gzip may mean its refusal.
  if (/gzip\s*;/i.test(headerOf(headers, 'accept-encoding') ?? '')) return undefined;

  const pairs = query.split('&').filter((pair) => pair !== '' && !isNamed(pair, 'max_stale'));
  if (!isCached && queryValue(query, 'stale') === undefined) pairs.push('stale');
  const sent = sentHeaders(headers);
  const formats = ['accept', 'accept-encoding', 'x-consul-namespace'].map((name) => headerOf(sent, name));
  const rawPath = target.split('?', 1)[0] ?? '';
  const key = [
    rawPath,
    ...pairs.filter((pair) => !isNamed(pair, 'token')),
    ...formats,
    credentialHash(pairs, sent),
  ].join('\n');
  if (key.length > MAX_KEY) return undefined;
  return { key, target: [rawPath, pairs.join('&')].filter(Boolean).join('?'), headers: sent, isCached };
}

/** Who asks, so that only equals share; '' for nobody. Credentials can't be read from it. */
export function credentialHash(pairs: readonly string[], headers: HeaderList): string {
  const inQuery = pairs.filter((pair) => isNamed(pair, 'token'));
  const secrets = [...inQuery, headerOf(headers, 'x-consul-token'), headerOf(headers, 'authorization')];
  return secrets.some(Boolean) ? hashed(secrets.join('\n')) : '';
}

function isNamed(pair: string, name: string): boolean {
  return pair.startsWith(name) && (pair.length === name.length || pair[name.length] === '=');
}

/** Only what changes the answer; `Accept-Encoding` in one spelling, so that all who take gzip share a view. */
function sentHeaders(headers: HeaderList): string[] {
  const sent: string[] = [];
  for (let i = 0; i < headers.length; i += 2) {
    const name = (headers[i] as string).toLowerCase();
    const value = headers[i + 1] as string;
    if (name === 'accept-encoding') {
      if (value.toLowerCase().includes('gzip')) sent.push('Accept-Encoding', 'gzip');
    } else if (name !== 'cache-control' && VARY_HEADERS.has(name)) sent.push(headers[i] as string, value);
  }
  return sent;
}

/**
 * What `Cache-Control` lets a view answer: undefined when only an agent may, otherwise the largest age in milliseconds.
 * Agents refuse malformed numbers, so these are left to them.
 */
export function allowedAgeMs(headers: HeaderList): number | undefined {
  let allowed = Number.POSITIVE_INFINITY;
  for (const part of (headerOf(headers, 'cache-control') ?? '').toLowerCase().split(',')) {
    const directive = part.trim();
    if (/^(?:must-revalidate|no-cache|no-store)/.test(directive)) return undefined;
    if (!/^(?:max-age|stale-if-error)/.test(directive)) continue;
    const seconds = /^(?:max-age|stale-if-error)=(\d{1,9})$/.exec(directive)?.[1];
    if (seconds === undefined) return undefined;
    if (directive.startsWith('max-age')) allowed = Math.min(allowed, Number(seconds) * 1000);
  }
  return allowed;
}

/** The same read answered by the leader. */
export function leaderTarget(target: string): string {
  return withoutQuery(target, 'stale', 'max_stale', 'cached', 'index', 'wait');
}

/** Whether another server than the leader may answer, which may be behind. */
export function mayBeStale(target: string): boolean {
  return /[?&](?:stale|max_stale|cached)(?:=|&|$)/.test(target);
}
