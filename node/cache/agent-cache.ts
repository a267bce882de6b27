/** The agent's response cache. Entries can be refreshed in the background by one blocking query each. */

import { chain, type MaybePromise } from '../../shared/async/maybe-promise.ts';
import type { Signal } from '../../shared/async/signal.ts';
import { LruCache } from '../../shared/collections/lru-cache.ts';
import { valueSize } from '../../shared/collections/value-size.ts';
import { type Env, until } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { boundedWaitMs } from '../../shared/http/foreign-index.ts';
import { type Blocking, follow } from '../lib/follow.ts';
import type { Metrics } from '../lib/metrics.ts';
import { type CacheCounters, type CacheType, cacheCounters } from './cache-metrics.ts';

/** `refresh` entries are updated by a blocking query; `simple` entries hold the last fetched response. */
export type CacheKind = 'refresh' | 'simple';

interface IndexedReply {
  readonly meta: { readonly index: number };
}

export interface CacheLookup<Reply> {
  /** Must include everything that the response depends on. */
  readonly key: string;
  readonly kind: CacheKind;
  /** Selects the metrics. */
  readonly type?: CacheType | undefined;
  /** Returns the start of the caller's permission epoch. Older entries are evicted. */
  readonly epochStartMs: () => MaybePromise<number>;
  /** Queries the servers. Does not block if called without an argument. */
  readonly fetch: (blocking?: Blocking) => Promise<Reply>;
  /** Blocks until the cached index exceeds this value. 0 does not block. */
  readonly minIndex?: number;
  readonly waitMs?: number;
  readonly signal?: Signal | undefined;
  /** The maximum age of a simple entry. Defaults to `MAX_AGE_MS`, and then an older one is served if the fetch fails. */
  readonly maxAgeMs?: number | undefined;
  /** A simple entry younger than this is served if the fetch fails. Defaults to 0. */
  readonly staleIfErrorMs?: number;
}

export interface CachedReply<Reply> {
  readonly reply: Reply;
  readonly isHit: boolean;
  /** How long the response may have been stale. 0 while the background refresh is healthy. */
  readonly ageMs: number;
}

const MAX_ENTRIES = 1024;
const MAX_BYTES = 128 * 1024 * 1024;
const IDLE_MS = 3 * 24 * 3600_000;
/** A response is fetched again within this time, even if no change is reported. */
const MAX_AGE_MS = 60_000;
/** Leaves room for the server's jitter and the round trip. */
const REFRESH_WAIT_MS = 50_000;
/** Like all blocking queries, these get up to 1/16 of their wait as jitter. */
const JITTER_FRACTION = 16;

interface Entry<Reply> {
  reply: Reply;
  /** Estimated size of the reply. */
  bytes: number;
  /** When the first fetch started. */
  readonly createdMs: number;
  /** The caller's permissions have changed, or a server refused the read. */
  isRevoked: boolean;
  lastUsedMs: number;
  /** When the response starts to age: at its fetch or, for a refresh entry, when its refresh fails or is overdue. */
  agesFromMs: number;
  readonly stop: AbortController;
  readonly waiters: Set<() => void>;
}

/** Invariant: an entry is refreshed only while it is in `#entries`, whose sizes add up to `#bytes`. */
export class AgentCache<Reply extends IndexedReply> {
  readonly #env: Env;
  readonly #idleMs: number;
  readonly #bytesOf: (reply: Reply) => number;
  readonly #entries: LruCache<string, Entry<Reply>>;
  readonly #pending = new Map<string, Promise<Entry<Reply>>>();
  #bytes = 0;
  #isClosed = false;
  #counters: ReadonlyMap<CacheType, CacheCounters> | undefined;

  /** @param idleMs entries unused for this long are evicted */
  constructor(
    env: Env,
    maxEntries = MAX_ENTRIES,
    idleMs = IDLE_MS,
    bytesOf: (reply: Reply) => number = valueSize,
  ) {
    this.#bytesOf = bytesOf;
    this.#env = env;
    this.#entries = new LruCache(maxEntries, {
      dispose: (entry) => {
        this.#bytes -= entry.bytes;
        entry.stop.abort();
        wakeWaiters(entry);
      },
    });
    this.#idleMs = idleMs;
  }

  reportTo(metrics: Metrics): void {
    this.#counters = cacheCounters(metrics, () => this.#entries.size);
  }

  /** @throws the first fetch's error, or the signal's reason */
  async get(lookup: CacheLookup<Reply>): Promise<CachedReply<Reply>> {
    const { clock } = this.#env;
    const { key, minIndex = 0, waitMs = 0 } = lookup;
    const endMs = clock.monotonicMs() + waitMs;
    const epoch = lookup.epochStartMs();
    const epochStartMs = typeof epoch === 'number' ? epoch : await epoch;
    const cached = this.#authorized(key, this.#entries.get(key), epochStartMs);
    const counters = this.#countersOf(lookup);
    if (epochStartMs <= clock.monotonicMs()) {
      const entry = await this.#load(lookup, cached);
      this.#used(key, entry);
      if (minIndex > 0) await this.#waitForChange(entry, lookup);
      // Permissions may have changed during the wait.
      const isAuthorized = this.#authorized(
        key,
        entry,
        minIndex > 0 ? await lookup.epochStartMs() : epochStartMs,
      );
      // An entry that was evicted during the wait is no longer refreshed.
      if (isAuthorized && (entry.reply.meta.index > minIndex || !entry.stop.signal.aborted))
        return { reply: entry.reply, isHit: entry === cached, ageMs: this.#ageMs(entry) };
    }
    counters?.bypassed.add();
    const signal = lookup.signal ?? new AbortController().signal;
    const blocking = { minIndex, waitMs: Math.ceil(endMs - clock.monotonicMs()), signal };
    const reply = await lookup.fetch(minIndex > 0 && blocking.waitMs > 0 ? blocking : undefined);
    return { reply, isHit: false, ageMs: 0 };
  }

  /** Returns the cached response if its blocking query is alive and it belongs to the caller's permission epoch. */
  followed(key: string, epochStartMs: () => MaybePromise<number>): MaybePromise<Reply | undefined> {
    const entry = this.#entries.get(key);
    if (entry === undefined || !this.#isCurrent(entry)) return undefined;
    return chain(epochStartMs(), (startMs) => {
      // The entry may have failed or been evicted while the token was revalidated.
      const isAlive = this.#isCurrent(entry) && !entry.stop.signal.aborted;
      if (!isAlive || !this.#authorized(key, entry, startMs)) return undefined;
      this.#used(key, entry);
      return entry.reply;
    });
  }

  /** Stops all background queries. Later reads are not cached. */
  close(): void {
    this.#isClosed = true;
    this.#entries.clear();
  }

  /** Returns the entry if it may be served; otherwise evicts it. */
  #authorized(key: string, entry: Entry<Reply> | undefined, epochStartMs: number): Entry<Reply> | undefined {
    if (entry !== undefined && entry.createdMs < epochStartMs) this.#revoke(key, entry);
    return entry?.isRevoked ? undefined : entry;
  }

  #revoke(key: string, entry: Entry<Reply>): void {
    entry.isRevoked = true;
    if (this.#entries.get(key) === entry) this.#entries.delete(key);
    wakeWaiters(entry);
  }

  async #load(lookup: CacheLookup<Reply>, cached: Entry<Reply> | undefined): Promise<Entry<Reply>> {
    const { key, kind, maxAgeMs, minIndex = 0, staleIfErrorMs = 0 } = lookup;
    const counters = this.#countersOf(lookup);
    if (cached !== undefined && (kind === 'refresh' || this.#ageMs(cached) < (maxAgeMs ?? MAX_AGE_MS))) {
      counters?.[minIndex > 0 && cached.reply.meta.index <= minIndex ? 'missBlock' : 'hit'].add();
      return cached;
    }
    counters?.missNew.add();
    if (cached === undefined) return this.#fetched(lookup);
    try {
      return await this.#fetched(lookup);
    } catch (error) {
      if (isRefusal(error) || isNotFound(error)) this.#revoke(key, cached);
      if (cached.isRevoked || (maxAgeMs !== undefined && this.#ageMs(cached) >= staleIfErrorMs)) throw error;
      return cached;
    }
  }

  async #waitForChange(
    entry: Entry<Reply>,
    { minIndex = 0, signal, waitMs = 0 }: CacheLookup<Reply>,
  ): Promise<void> {
    const { clock, random } = this.#env;
    const startMs = clock.monotonicMs();
    const jitter = 1 + random.next() / JITTER_FRACTION;
    // A refresh lowers the entry's index when the cluster has been replaced.
    const leftMs = () =>
      startMs + boundedWaitMs(waitMs, minIndex, entry.reply.meta.index) * jitter - clock.monotonicMs();
    const listen = (changed: () => void) => {
      entry.waiters.add(changed);
      return () => entry.waiters.delete(changed);
    };
    while (
      !entry.isRevoked &&
      !entry.stop.signal.aborted &&
      entry.reply.meta.index <= minIndex &&
      leftMs() > 0
    )
      await until(clock, leftMs(), listen, signal);
  }

  #isCurrent({ agesFromMs }: Entry<Reply>): boolean {
    return this.#env.clock.monotonicMs() < agesFromMs;
  }

  #ageMs({ agesFromMs }: Entry<Reply>): number {
    return Math.max(0, this.#env.clock.monotonicMs() - agesFromMs);
  }

  /** Concurrent first callers share one fetch. */
  #fetched(lookup: CacheLookup<Reply>): Promise<Entry<Reply>> {
    const pending = this.#pending.get(lookup.key);
    if (pending !== undefined) return pending;
    const fetching = this.#fetch(lookup).finally(() => this.#pending.delete(lookup.key));
    this.#pending.set(lookup.key, fetching);
    return fetching;
  }

  async #fetch(lookup: CacheLookup<Reply>): Promise<Entry<Reply>> {
    const { fetch, key, kind } = lookup;
    const counters = this.#countersOf(lookup);
    const createdMs = this.#env.clock.monotonicMs();
    let reply: Reply;
    try {
      reply = await fetch();
    } catch (error) {
      counters?.failed.add();
      throw error;
    }
    counters?.fetched.add();
    const nowMs = this.#env.clock.monotonicMs();
    const entry: Entry<Reply> = {
      reply,
      bytes: 0,
      createdMs,
      isRevoked: false,
      lastUsedMs: nowMs,
      agesFromMs: kind === 'simple' ? nowMs : nowMs + MAX_AGE_MS,
      stop: new AbortController(),
      waiters: new Set(),
    };
    if (this.#isClosed) return entry;
    this.#entries.set(key, entry);
    this.#measure(key, entry);
    if (kind === 'refresh') void this.#follow(lookup, entry);
    return entry;
  }

  /** Refreshes the entry until it is evicted. On errors the old response stays cached and ages. */
  #follow({ fetch, key, type }: CacheLookup<Reply>, entry: Entry<Reply>): Promise<void> {
    const counters = this.#countersOf({ type });
    const { clock } = this.#env;
    const dropIdle = () => {
      if (clock.monotonicMs() - entry.lastUsedMs <= this.#idleMs) return;
      this.#entries.delete(key);
      counters?.expired.add();
    };
    return follow(this.#env, entry.stop.signal, {
      waitMs: Math.min(REFRESH_WAIT_MS, this.#idleMs),
      minIndex: entry.reply.meta.index,
      query: fetch,
      onReply: (reply) => {
        counters?.fetched.add();
        entry.agesFromMs = clock.monotonicMs() + MAX_AGE_MS;
        // The body can change without the index, for example by ACL filtering or in its order.
        entry.reply = reply;
        this.#measure(key, entry);
        wakeWaiters(entry);
        dropIdle();
      },
      failed: (error) => {
        counters?.failed.add();
        if (isRefusal(error)) return this.#revoke(key, entry);
        entry.agesFromMs = Math.min(entry.agesFromMs, clock.monotonicMs());
        dropIdle();
      },
    });
  }

  /** A refresh changes an entry's size, which `LruCache` cannot follow. */
  #measure(key: string, entry: Entry<Reply>): void {
    if (entry.stop.signal.aborted) return;
    const bytes = key.length + this.#bytesOf(entry.reply);
    this.#bytes += bytes - entry.bytes;
    entry.bytes = bytes;
    while (this.#bytes > MAX_BYTES && this.#entries.size > 1) this.#entries.pop();
  }

  #countersOf({ type }: Pick<CacheLookup<Reply>, 'type'>): CacheCounters | undefined {
    return type && this.#counters?.get(type);
  }

  #used(key: string, entry: Entry<Reply>): void {
    entry.lastUsedMs = this.#env.clock.monotonicMs();
    // Marks the entry as recently used.
    this.#entries.get(key);
  }
}

function wakeWaiters({ waiters }: Entry<unknown>): void {
  for (const wake of [...waiters]) wake();
}

function isNotFound(error: unknown): boolean {
  return error instanceof ConsulError && error.code === 'not-found';
}

function isRefusal(error: unknown): boolean {
  return error instanceof ConsulError && error.status === 403;
}
