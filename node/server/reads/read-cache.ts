/**
 * The server's read cache. It holds query results and their rendered bodies until a dependency changes, and
 * coalesces identical blocking queries, so that each change is evaluated and rendered once for all waiters.
 */

import { chain, type MaybePromise } from '../../../shared/async/maybe-promise.ts';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import type { Clock, Env, Random, Timer } from '../../../shared/env.ts';
import { ConsulError, toConsulError } from '../../../shared/errors.ts';
import { boundedWaitMs } from '../../../shared/http/foreign-index.ts';
import type { Scheduler } from '../../../shared/load/scheduler.ts';
import { heapLimit } from '../../../shared/node/memory-limit.ts';
import { materialize } from '../../lib/lazy-list.ts';
import type { AclView } from '../../rpc/access.ts';
import type { Requester } from '../../rpc/backend.ts';
import type { QueryResult } from '../../state/query-result.ts';
import type { Store } from '../../state/store.ts';
import type { ChangeKind } from '../../state/watch-registry.ts';
import type { AnyReadHandler } from '../handlers.ts';
import { BlockingQueries, type BlockOptions, type Waiter } from './blocking-queries.ts';
import { CachedResult, type CacheHooks } from './cached-result.ts';
import { IdleEntries, type IdleLimits } from './idle-entries.ts';
import {
  indexAt,
  keyOf,
  type PointInTimeView,
  QueryRunner,
  type Reader,
  type StateQuery,
  type TimedResult,
} from './query-runner.ts';
import { TimeSlicer } from './time-slicer.ts';

export interface ReadCacheLimits extends IdleLimits {
  readonly maxWaiters: number;
}

const DEFAULT_LIMITS: ReadCacheLimits = {
  maxEntries: 16_384,
  maxBytes: Math.min(128 * 1024 * 1024, Math.floor(heapLimit() / 4)),
  maxWaiters: 262_144,
};

/** The time slice for waking waiters. It is short because sending their responses takes longer still. */
const RELEASE_MS = 2;

/** All results expire at this interval, which bounds the effect of a missed invalidation. */
const MAX_AGE_MS = 30_000;

/** Few services are large enough for their results to have a `basis`. */
const MAX_EARLIER = 16;

/** The size assumed for a result without `weightBytes`. */
const DEFAULT_WEIGHT_BYTES = 512;

/** A body up to this size costs no more than the blocking query that keeps it. */
const SMALL_BODY_BYTES = 4096;

interface Entry extends StateQuery {
  readonly key: string;
  readonly hooks: CacheHooks;
  result: CachedResult;
  /** The store version at which the cached result was last known to be valid. */
  version: number;
  /** Whether a dependency has changed. Only entries with waiters stay cached in this state. */
  isOutdated: boolean;
  stopWatching: () => void;
  readonly waiters: Set<Waiter<Entry>>;
  /** Whether the entry was used since `#idle` last considered evicting it. */
  isUsed: boolean;
  bytes: number;
}

/**
 * Invariants: an entry without waiters is up to date and is also in `#idle`. Every entry watches its result's
 * topics. `#dirty` holds the entries to re-evaluate after this turn's changes, and whether to wake their
 * waiters unconditionally.
 */
export class ReadCache {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #entries = new Map<string, Entry>();
  readonly #idle: IdleEntries<Entry>;
  /** The size of the rendered bodies of entries with waiters. Eviction drops only the bodies. */
  readonly #watchedBodies: LruCache<Entry, number>;
  readonly #waits: BlockingQueries<Entry>;
  readonly #slices: TimeSlicer;
  readonly #runner: QueryRunner;
  readonly #dirty = new Map<Entry, boolean>();
  /** The last results that have a `basis`. They expire with the others, so that no derivation is older. */
  readonly #earlier = new LruCache<string, QueryResult<unknown>>(MAX_EARLIER);
  #expiry: Timer | undefined;

  constructor(store: Store, env: Env, limits: ReadCacheLimits = DEFAULT_LIMITS, scheduler?: Scheduler) {
    this.#store = store;
    this.#clock = env.clock;
    this.#random = env.random;
    this.#idle = new IdleEntries(limits, (entry) => this.#evict(entry));
    this.#watchedBodies = new LruCache(Number.POSITIVE_INFINITY, {
      maxBytes: limits.maxBytes,
      bytesOf: (bytes) => bytes,
      dispose: (_, entry, reason) => reason === 'evict' && dropBodies(entry),
    });
    this.#waits = new BlockingQueries<Entry>(env, limits.maxWaiters, {
      timedOut: (waiter) => this.#onTimeout(waiter),
      aborted: (waiter, reason) => this.#settle(waiter)?.reject(reason),
    });
    this.#slices = new TimeSlicer(env.clock, scheduler);
    this.#runner = new QueryRunner(store, this.#slices, {
      earlier: (key) => this.#earlier.get(key),
      cachedAt: (moment, key) => this.#cachedAt(moment, key),
      store: (query, key, found) => {
        if (!this.#entries.has(key)) this.#cache(query, key, found);
      },
    });
  }

  /** The number of waiting blocking queries. */
  get waiting(): number {
    return this.#waits.count;
  }

  /** The number of cached results. */
  get size(): number {
    return this.#entries.size;
  }

  /** Estimated size of the cached results without waiters. */
  get idleBytes(): number {
    return this.#idle.bytes;
  }

  /**
   * Returns the current result.
   *
   * @throws ConsulError, synchronously or as a rejection
   */
  current(
    handler: AnyReadHandler,
    args: unknown,
    view?: AclView,
    requester?: Requester,
  ): MaybePromise<CachedResult> {
    // The endpoint's name fixes the type of its arguments.
    const sampling = handler.sample?.(args as never);
    if (sampling !== undefined)
      return chain(this.current(handler, sampling.args, view, requester), ({ found, index }) => {
        const value = sampling.draw(found.value, this.#random);
        return new CachedResult({ ...found, value }, index, {
          slices: this.#slices,
          rendered: () => undefined,
        });
      });
    return chain(this.#entryOf({ handler, args, view }, requester), ({ result }) => result);
  }

  /**
   * Evaluates a query synchronously, for the server's internal use.
   *
   * @throws ConsulError
   */
  value(handler: AnyReadHandler, args: unknown): unknown {
    return materialize(this.#runner.findNow({ handler, args, view: undefined }).value);
  }

  /** Wraps a value that does not depend on the state. */
  constant(value: unknown): CachedResult {
    const found = { value, indexOf: () => 1, topics: [] };
    return new CachedResult(found, 1, { slices: this.#slices, rendered: () => undefined });
  }

  /**
   * Runs a blocking query: resolves when the index exceeds `minIndex`, or with the current result on timeout.
   * Rejects with the signal's reason, `not-leader` or the handler's error.
   */
  block(
    handler: AnyReadHandler,
    args: unknown,
    options: BlockOptions,
    view?: AclView,
  ): Promise<CachedResult> {
    if (options.signal?.aborted) return Promise.reject(options.signal.reason);
    const query = { handler, args, view };
    try {
      const entry = this.#entryOf(query, options);
      return entry instanceof Promise
        ? this.#blockAfter(entry, query, options)
        : (this.#settled(entry, options) ?? this.#wait(entry, options));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** `block` for an incremental query, whose result may be outdated by the time it completes. */
  async #blockAfter(
    pending: Promise<Entry>,
    query: StateQuery,
    { waitMs, ...options }: BlockOptions,
  ): Promise<CachedResult> {
    const endMs = this.#clock.monotonicMs() + waitMs;
    let entry = await pending;
    for (;;) {
      options.signal?.throwIfAborted();
      const left = { ...options, waitMs: endMs - this.#clock.monotonicMs() };
      const settled = this.#settled(entry, left);
      if (settled !== undefined) return settled;
      if (this.#entries.get(entry.key) === entry) return this.#wait(entry, left);
      entry = await this.#entryOf(query, options);
    }
  }

  /** Returns undefined if the caller must wait. */
  #settled({ result }: Entry, { minIndex, waitMs }: BlockOptions): Promise<CachedResult> | undefined {
    // Without topics nothing could ever wake the caller.
    const isFinal = result.found.topics.length === 0;
    return isFinal || result.index > minIndex || waitMs <= 0 ? Promise.resolve(result) : undefined;
  }

  /** Rejects the blocking queries that require the leader. */
  leadershipLost(): void {
    this.#endWaits(new ConsulError('not-leader', 500, 'leadership lost'), (waiter) => waiter.needsLeader);
  }

  /** Rejects all blocking queries with `not-leader`, so that they move to the leader. */
  stateUnfit(): void {
    this.#endWaits(new ConsulError('not-leader', 500, 'node is not the leader'), () => true);
  }

  /** Rejects all blocking queries and clears the cache. */
  close(): void {
    this.#endWaits(new ConsulError('shutting-down', 500, 'agent is shutting down'), () => true);
    for (const entry of this.#entries.values()) this.#evict(entry);
    this.#expiry?.cancel();
  }

  /**
   * Returns an up-to-date entry, which is cached unless it has no topics.
   *
   * @throws ConsulError, synchronously or as a rejection
   */
  #entryOf(query: StateQuery, reader: Reader | undefined): MaybePromise<Entry> {
    const key = keyOf(query);
    const cached = this.#entries.get(key);
    if (cached === undefined)
      return chain(this.#runner.find(query, key, reader), (found) => this.#cache(query, key, found));
    cached.isUsed = true;
    return this.#refresh(cached);
  }

  #cache(query: StateQuery, key: string, found: TimedResult): Entry {
    const cached = this.#entries.get(key);
    if (cached?.result.found === found.result) return cached;
    if (found.result.basis !== undefined && query.view === undefined) {
      this.#earlier.set(key, found.result);
      this.#expiry ??= this.#clock.setTimer(MAX_AGE_MS, () => this.#expireAll());
    }
    const keeper: CacheHooks = {
      slices: this.#slices,
      rendered: (bytes) => {
        this.#idle.grow(entry, bytes);
        this.#countBodies(entry);
      },
    };
    const entry: Entry = {
      handler: query.handler,
      args: query.args,
      view: query.view,
      key,
      hooks: keeper,
      result: new CachedResult(found.result, found.index, keeper),
      version: found.moment.version,
      isOutdated: false,
      stopWatching: () => {},
      waiters: new Set(),
      isUsed: true,
      bytes: weightOf(key, found.result),
    };
    if (
      cached === undefined &&
      found.result.topics.length > 0 &&
      this.#isUnchangedSince(found.moment, found.result)
    ) {
      this.#entries.set(key, entry);
      this.#watch(entry);
      this.#idle.add(entry);
      this.#expiry ??= this.#clock.setTimer(MAX_AGE_MS, () => this.#expireAll());
    }
    return entry;
  }

  /** All at once, because a filtered result is as old as the one it derives from. Waiters keep waiting. */
  #expireAll(): void {
    this.#earlier.clear();
    for (const entry of this.#entries.values()) {
      entry.version = -1;
      this.#touched(entry, 'forgotten');
    }
    this.#expiry =
      this.#entries.size === 0 ? undefined : this.#clock.setTimer(MAX_AGE_MS, () => this.#expireAll());
  }

  /** Returns the cached result if it is unchanged since `moment`, and therefore valid for it. */
  #cachedAt(moment: PointInTimeView, key: string): QueryResult<unknown> | undefined {
    const cached = this.#entries.get(key);
    if (cached === undefined || cached.isOutdated || !this.#isUnchangedSince(moment, cached.result.found))
      return undefined;
    cached.isUsed = true;
    return cached.result.found;
  }

  /** Whether the result is unchanged since the given moment, apart from its index. */
  #isUnchangedSince(
    { touches }: TimedResult['moment'],
    { topics, unwatched = [] }: QueryResult<unknown>,
  ): boolean {
    const { watches } = this.#store;
    return !watches.touchedSince(touches, topics) && !watches.touchedSince(touches, unwatched);
  }

  /** @throws ConsulError, synchronously or as a rejection */
  #refresh(entry: Entry): MaybePromise<Entry> {
    const { version } = this.#store;
    if (entry.version === version) return entry;
    if (entry.isOutdated)
      return chain(this.#runner.find(entry, entry.key), (found) => this.#renew(entry, found));
    const index = indexAt(this.#store, entry.result.found);
    if (index !== entry.result.index) entry.result = entry.result.at(index);
    entry.version = version;
    return entry;
  }

  #renew(entry: Entry, found: TimedResult): Entry {
    if (entry.result.found === found.result) return entry;
    entry.result = new CachedResult(found.result, found.index, entry.hooks);
    entry.bytes = weightOf(entry.key, found.result);
    this.#watchedBodies.delete(entry);
    entry.version = found.moment.version;
    if (this.#entries.get(entry.key) !== entry) return entry;
    entry.isOutdated = false;
    this.#watch(entry);
    if (!this.#isUnchangedSince(found.moment, found.result)) this.#touched(entry, 'changed');
    return entry;
  }

  #watch(entry: Entry): void {
    const { topics, unwatched } = entry.result.found;
    const { watches } = this.#store;
    entry.stopWatching();
    const stop = watches.watch(topics, (kind) => this.#touched(entry, kind));
    if (unwatched === undefined) entry.stopWatching = stop;
    else {
      const stopSilent = watches.watch(unwatched, () => this.#touched(entry, 'forgotten'));
      entry.stopWatching = () => {
        stop();
        stopSilent();
      };
    }
  }

  /** Called in the middle of a change, so re-evaluation is deferred until the turn's changes are complete. */
  #touched(entry: Entry, kind: ChangeKind): void {
    if (entry.waiters.size === 0) {
      this.#evict(entry);
      return;
    }
    entry.isOutdated = true;
    if (kind === 'forgotten') return;
    if (this.#dirty.size === 0) queueMicrotask(() => this.#wakeDirty());
    this.#dirty.set(entry, kind === 'replaced' || this.#dirty.get(entry) === true);
  }

  /** Re-evaluates changed entries for one time slice, then yields to the event loop. */
  #wakeDirty(): void {
    const endMs = this.#clock.monotonicMs() + RELEASE_MS;
    for (const [entry, endsAll] of this.#dirty) {
      if (this.#clock.monotonicMs() > endMs) {
        setImmediate(() => this.#wakeDirty());
        return;
      }
      this.#dirty.delete(entry);
      if (entry.waiters.size > 0) this.#release(entry, endsAll);
    }
  }

  /** Resolves the waiters that the entry's current result satisfies. */
  #release(entry: Entry, endsAll: boolean): void {
    // Waiters that arrive during re-evaluation may already have seen the restore, so they are not woken
    // unconditionally.
    const ended = new Set(endsAll ? entry.waiters : []);
    this.#whenFresh(
      entry,
      ({ result, waiters }) => {
        for (const waiter of waiters)
          if (ended.has(waiter) || result.index > waiter.minIndex) this.#settle(waiter)?.resolve(result);
      },
      (failure) => {
        for (const waiter of entry.waiters) this.#settle(waiter)?.reject(failure);
      },
    );
  }

  #whenFresh(entry: Entry, fresh: (entry: Entry) => void, failed: (error: ConsulError) => void): void {
    const onError = (error: unknown) => failed(toConsulError(error));
    try {
      const refreshed = this.#refresh(entry);
      if (refreshed instanceof Promise) refreshed.then(fresh, onError);
      else fresh(refreshed);
    } catch (error) {
      onError(error);
    }
  }

  #wait(entry: Entry, options: BlockOptions): Promise<CachedResult> {
    const waitMs = boundedWaitMs(options.waitMs, options.minIndex, entry.result.index);
    const bounded = waitMs === options.waitMs ? options : { ...options, waitMs };
    const pendingResult = this.#waits.begin(entry, bounded);
    if (entry.waiters.size > 0) this.#idle.delete(entry);
    this.#countBodies(entry);
    return pendingResult;
  }

  #countBodies(entry: Entry): void {
    const bytes = entry.bytes - weightOf(entry.key, entry.result.found);
    if (entry.waiters.size > 0 && bytes > SMALL_BODY_BYTES) this.#watchedBodies.set(entry, bytes);
  }

  #onTimeout(waiter: Waiter<Entry>): void {
    this.#whenFresh(
      waiter.watched,
      ({ result }) => this.#settle(waiter)?.resolve(result),
      (failure) => this.#settle(waiter)?.reject(failure),
    );
  }

  #endWaits(error: ConsulError, matches: (waiter: Waiter<Entry>) => boolean): void {
    for (const entry of this.#entries.values())
      for (const waiter of entry.waiters) if (matches(waiter)) this.#settle(waiter)?.reject(error);
  }

  #settle(waiter: Waiter<Entry>): Waiter<Entry> | undefined {
    if (!this.#waits.end(waiter)) return undefined;
    const entry = waiter.watched;
    if (entry.waiters.size === 0) {
      this.#watchedBodies.delete(entry);
      if (entry.isOutdated) this.#evict(entry);
      else this.#idle.add(entry);
    }
    return waiter;
  }

  #evict(entry: Entry): void {
    entry.stopWatching();
    this.#entries.delete(entry.key);
    this.#idle.delete(entry);
  }
}

function dropBodies(entry: Entry): void {
  const { found, index } = entry.result;
  entry.result = new CachedResult(found, index, entry.hooks);
  entry.bytes = weightOf(entry.key, found);
}

/** A long key stands for arguments of many small parts, which the entry keeps too. */
function weightOf(key: string, found: QueryResult<unknown>): number {
  return (key.length > 1024 ? 12 : 2) * key.length + (found.weightBytes ?? DEFAULT_WEIGHT_BYTES);
}
