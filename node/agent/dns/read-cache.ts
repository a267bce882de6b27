/** A DNS worker's cache of state reads. Misses and invalidated entries are fetched from the main thread. */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { DelegatedQuery } from '../../../shared/dns/lookups.ts';
import type { Clock } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import type { CacheValidityView, ValidityCheck } from '../../cache/cache-validity.ts';
import type { Backend, ReadMeta, ReadOptions, ReadReply } from '../../rpc/backend.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import { isEmptyList } from '../../rpc/service-query-metrics.ts';
import type { Failure, ReadHits, ReadRequest, ReadResult, TooLong } from './messages.ts';

const MAX_VALUES = 8192;
/** Limit on serialized size. Parsed values use several times as much memory. */
const MAX_BYTES = 8 << 20;
/** How long an oversized read is delegated to the main thread before it is tried again. */
const TOO_LONG_MS = 10_000;
/** Bounds the effect of a missed invalidation. The main thread confirms an unchanged value without resending it. */
const MAX_AGE_MS = 10_000;

interface CacheEntry {
  readonly request: ReadRequest;
  readonly value: unknown;
  readonly meta: ReadMeta;
  readonly version: number;
  readonly bytes: number;
  /** Undefined if the value is not cacheable. */
  readonly isValid: ValidityCheck | undefined;
  readonly expiresAtMs: number;
}

type ReadFromMain = (request: ReadRequest, version: number) => Promise<ReadResult | Failure | TooLong>;

/** The part of `Backend` that DNS needs. Throws `DelegatedQuery` if a result is too large to cache. */
export class ReadCache implements Pick<Backend, 'read' | 'readLocal'> {
  readonly #validity: CacheValidityView;
  readonly #clock: Clock;
  readonly #readFromMain: ReadFromMain;
  readonly #values = new LruCache<string, CacheEntry>(MAX_VALUES, {
    maxBytes: MAX_BYTES,
    bytesOf: ({ bytes }, key) => key.length + bytes,
  });
  /** Oversized reads, with the time until which each is delegated. */
  readonly #tooLong = new LruCache<string, { readonly bytes: number; readonly untilMs: number }>(MAX_VALUES, {
    maxBytes: MAX_BYTES,
    bytesOf: ({ bytes }, key) => key.length + bytes,
  });
  readonly #inFlight = new Map<string, Promise<CacheEntry>>();
  readonly #hits = new Map<CacheEntry, number>();

  /** @param readFromMain reads from the main thread; `version` is that of the cached value, or 0 */
  constructor(validity: CacheValidityView, clock: Clock, readFromMain: ReadFromMain) {
    this.#validity = validity;
    this.#clock = clock;
    this.#readFromMain = readFromMain;
  }

  readLocal<Args, Result>({ name }: ReadEndpoint<Args, Result>, args: Args): ReadReply<Result> | undefined {
    const key = keyOf({ name, args, datacenter: '', consistency: 'stale' });
    this.#throwIfDelegated(key);
    const entry = this.#values.get(key);
    const reply = entry && this.#replyIfValid<Result>(entry);
    if (entry !== undefined && reply !== undefined) this.#countHit(entry);
    return reply;
  }

  async read<Args, Result>(
    { name }: ReadEndpoint<Args, Result>,
    args: Args,
    { consistency, datacenter, maxStaleMs }: ReadOptions,
  ): Promise<ReadReply<Result>> {
    const request = { name, args, datacenter, consistency, maxStaleMs };
    const key = keyOf(request);
    // A read already in flight may predate this call, so its result is usable only if it is still valid.
    const earlier = await this.#inFlight.get(key)?.catch(() => undefined);
    const reply = earlier && this.#replyIfValid<Result>(earlier);
    if (earlier && reply && reply.meta.lastContactMs <= (maxStaleMs ?? Number.POSITIVE_INFINITY)) {
      this.#countHit(earlier);
      return reply;
    }
    this.#throwIfDelegated(key);
    // Any read in flight now started after this call, so it is fresh enough to share.
    const shared = this.#inFlight.get(key);
    const entry = await (shared ?? this.#begin(key, request));
    if (shared !== undefined) this.#countHit(entry);
    return { meta: entry.meta, value: entry.value as Result };
  }

  /** Returns and resets the counts of the reads that the main thread did not see. */
  takeHits(): ReadHits[] {
    const hits = [...this.#hits].map(([{ request, value }, times]) => ({
      name: request.name,
      args: request.args,
      isEmpty: isEmptyList(value),
      times,
    }));
    this.#hits.clear();
    return hits;
  }

  #countHit(entry: CacheEntry): void {
    this.#hits.set(entry, (this.#hits.get(entry) ?? 0) + 1);
  }

  #throwIfDelegated(key: string): void {
    const found = this.#tooLong.get(key);
    if (found !== undefined && this.#clock.monotonicMs() < found.untilMs) throw new DelegatedQuery();
  }

  #begin(key: string, request: ReadRequest): Promise<CacheEntry> {
    const pending = this.#fetch(key, request).finally(() => this.#inFlight.delete(key));
    this.#inFlight.set(key, pending);
    return pending;
  }

  #replyIfValid<Result>({ expiresAtMs, meta, isValid, value }: CacheEntry): ReadReply<Result> | undefined {
    if (isValid?.() !== true || this.#clock.monotonicMs() >= expiresAtMs) return undefined;
    // The key includes the endpoint name, which determines the result type.
    return { meta: { ...meta, lastContactMs: this.#validity.lastContactMs() }, value: value as Result };
  }

  /** Rejects with a ConsulError. */
  async #fetch(key: string, request: ReadRequest): Promise<CacheEntry> {
    const taken = this.#validity.capture(true);
    const expiresAtMs = this.#clock.monotonicMs() + MAX_AGE_MS;
    const cached = this.#values.get(key);
    const found = await this.#readFromMain(request, cached?.version ?? 0);
    if ('isTooLong' in found) {
      this.#values.delete(key);
      this.#tooLong.set(key, { bytes: 0, untilMs: this.#clock.monotonicMs() + TOO_LONG_MS });
      throw new DelegatedQuery();
    }
    if ('code' in found) throw new ConsulError(found.code, found.status, found.message);
    const { meta, stamp, text, version } = found;
    const isValid = stamp === undefined ? undefined : taken(stamp);
    const entry: CacheEntry =
      text === undefined && cached !== undefined
        ? { ...cached, meta, isValid, expiresAtMs }
        : { request, value: parse(text), meta, version, bytes: text?.length ?? 0, isValid, expiresAtMs };
    this.#values.set(key, entry);
    return entry;
  }
}

function keyOf({ args, consistency, datacenter, name }: Omit<ReadRequest, 'maxStaleMs'>): string {
  return `${name} ${consistency} ${datacenter} ${JSON.stringify(args)}`;
}

function parse(text: Uint8Array | undefined): unknown {
  if (text === undefined) return undefined;
  return JSON.parse(Buffer.from(text.buffer, text.byteOffset, text.length).toString());
}
