/** Reads through the agent cache. */

import type { CacheType } from '../cache/cache-metrics.ts';
import type { JsonReply, ReadOptions, ReadReply } from '../rpc/backend.ts';
import { ChunkedBody, chunksOf } from '../rpc/chunked-body.ts';
import type { ReadEndpoint } from '../rpc/endpoint.ts';
import * as endpoints from '../rpc/endpoints.ts';
import { MAX_REPLY_BYTES, replyTooLarge } from '../rpc/whole-replies.ts';
import { type ParsedReadOptions, readOptions } from './read-options.ts';
import type { HttpRequest } from './request.ts';
import { readWanJson, translatesWan } from './wan-addresses.ts';

type CachedEndpoint = Pick<ReadEndpoint<never, unknown>, 'isFollowable' | 'name'> & {
  /** Overrides the endpoint's type in metrics. */
  readonly cacheType?: CacheType;
};

const TYPE_BY_ENDPOINT = new Map<string, CacheType>([
  [endpoints.catalogListDatacenters.name, 'catalog-datacenters'],
  [endpoints.catalogListServices.name, 'catalog-list-services'],
  [endpoints.catalogServiceNodes.name, 'catalog-services'],
  [endpoints.connectCaRoots.name, 'connect-ca-root'],
  [endpoints.healthServiceNodes.name, 'health-services'],
  [endpoints.intentionMatch.name, 'intention-match'],
  [endpoints.preparedQueryExecute.name, 'prepared-query'],
]);

export function isCachedRequest(request: HttpRequest): boolean {
  return request.rawQuery !== '' && request.query.has('cached') && request.context.config.useCache;
}

export function readCached<Args, Result>(
  request: HttpRequest,
  endpoint: ReadEndpoint<Args, Result>,
  args: Args,
  parsed: ParsedReadOptions,
): Promise<CachedJson> {
  const { config, dependencies } = request.context;
  const { backend } = dependencies;
  // Only catalog and health endpoints are cached here, and both need WAN address translation.
  const isTranslated = translatesWan(config, parsed.options.datacenter);
  return throughCache(request, endpoint, args, parsed, (options) =>
    isTranslated ? readWanJson(backend, endpoint, args, options) : backend.readJson(endpoint, args, options),
  );
}

/** Caches a small JSON value that derives from an endpoint, whether or not the request has `?cached`. */
export async function cachedValue<T>(
  request: HttpRequest,
  endpoint: CachedEndpoint,
  args: unknown,
  fetch: (options: ReadOptions) => Promise<ReadReply<T>>,
): Promise<ReadReply<T> & Pick<CachedJson, 'headers'>> {
  const parsed = readOptions(request, {});
  const compact = { ...parsed, options: { ...parsed.options, pretty: false } };
  const { headers, reply } = await throughCache(request, endpoint, args, compact, async (options) => {
    const { meta, value } = await fetch(options);
    return { meta, body: Buffer.from(JSON.stringify(value)), isEmpty: false };
  });
  return { headers, meta: reply.meta, value: JSON.parse(String(reply.body)) };
}

export interface CachedJson {
  readonly reply: JsonReply;
  /** The `X-Cache` and `Age` headers. */
  readonly headers: readonly string[];
}

/**
 * @param args with the endpoint and the read options, they form the cache key
 * @param staleIfErrorMs maximum age of a cached response that is served when the fetch fails
 */
export async function throughCache(
  request: HttpRequest,
  { cacheType, isFollowable, name }: CachedEndpoint,
  args: unknown,
  parsed: ParsedReadOptions,
  fetch: (options: ParsedReadOptions['options']) => Promise<JsonReply>,
  staleIfErrorMs = 0,
): Promise<CachedJson> {
  const { cache, tokenEpochs } = request.context;
  const { minIndex = 0, waitMs = 0, signal, requester: _, ...plain } = parsed.options;
  const found = await cache.get({
    key: JSON.stringify([name, args, plain]),
    kind: isFollowable ? 'refresh' : 'simple',
    type: cacheType ?? TYPE_BY_ENDPOINT.get(name),
    epochStartMs: () => tokenEpochs(plain.token),
    fetch: async (blocking) => toCacheable(await fetch({ ...plain, ...blocking })),
    minIndex: isFollowable ? minIndex : 0,
    waitMs,
    signal,
    maxAgeMs: maxAgeMs(request),
    staleIfErrorMs,
  });
  const age = String(Math.floor(found.ageMs / 1000));
  if (!found.isHit) return { reply: found.reply, headers: ['X-Cache', 'MISS'] };
  return { reply: withLeaderContact(request, found.reply), headers: ['X-Cache', 'HIT', 'Age', age] };
}

/** A server notices the loss of the leader long before the blocking query that refreshes the response fails. */
function withLeaderContact({ context }: HttpRequest, reply: JsonReply): JsonReply {
  const lastContactMs = context.dependencies.backend.leaderlessMs?.();
  if (lastContactMs === undefined) return reply;
  return { ...reply, meta: { ...reply.meta, knownLeader: false, lastContactMs } };
}

/** Buffers a streamed body, since a cached response has many readers and needs a known size. */
async function toCacheable(reply: JsonReply): Promise<JsonReply> {
  const { body } = reply;
  if (!(body instanceof ChunkedBody)) return reply;
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of chunksOf(body)) {
    bytes += chunk.length;
    if (bytes > MAX_REPLY_BYTES) throw replyTooLarge();
    chunks.push(chunk);
  }
  return { ...reply, body: Buffer.concat(chunks) };
}

/** Reads `must-revalidate` and `max-age` from the already validated Cache-Control header. */
function maxAgeMs(request: HttpRequest): number | undefined {
  return directives(request).includes('must-revalidate') ? 0 : directiveMs(request, 'max-age');
}

/** Reads `stale-if-error` from Cache-Control, or 0 if absent. Consul honors it only for prepared queries. */
export function staleIfErrorMs(request: HttpRequest): number {
  return directiveMs(request, 'stale-if-error') ?? 0;
}

/** Returns a directive's value, converted to milliseconds. */
function directiveMs(request: HttpRequest, name: string): number | undefined {
  const found = directives(request).find((directive) => directive.startsWith(`${name}=`));
  return found === undefined ? undefined : Number(found.slice(name.length + 1)) * 1000;
}

function directives(request: HttpRequest): readonly string[] {
  const header = request.header('cache-control') ?? '';
  return header
    .toLowerCase()
    .split(',')
    .map((directive) => directive.trim());
}
