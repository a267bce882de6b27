/**
 * The server's read cache. It holds query results and their rendered bodies until a dependency changes, and
 * coalesces identical blocking queries, so that each change is evaluated and rendered once for all waiters.
 */

import type { Clock, Env } from '../../../shared/env.ts';
import { ConsulError, toConsulError } from '../../../shared/errors.ts';
import { materialize } from '../../../shared/lazy-list.ts';
import { chain, type MaybePromise } from '../../../shared/maybe-promise.ts';
import type { View } from '../../rpc/access.ts';
import type { Standing } from '../../rpc/standing.ts';
import type { QueryResult } from '../../state/answer.ts';
import type { Store } from '../../state/store.ts';
import type { Topic } from '../../state/topics.ts';
import type { ChangeKind } from '../../state/watch-registry.ts';
import type { AnyReadHandler } from '../handlers.ts';
import { IdleEntries, type IdleLimits } from './idle-entries.ts';
import { type Found, indexAt, keyOf, type Moment, type Question, Searches } from './searches.ts';
import { type Keeper, SharedAnswer, type SharedPart } from './shared-answer.ts';
import { Slices } from './slices.ts';
import { type BlockOptions, type Waiter, Waits } from './waits.ts';

export interface AnswerLimits extends IdleLimits {
  readonly maxWaiters: number;
}

const DEFAULT_LIMITS: AnswerLimits = {
  maxEntries: 16_384,
  maxBytes: 128 * 1024 * 1024,
  maxWaiters: 262_144,
};

/** The time slice for waking waiters. It is short because sending their responses takes longer still. */
const RELEASE_MS = 2;

/** The size assumed for a result without `weightBytes`. */
const USUAL_WEIGHT_BYTES = 512;

interface Shared {
  readonly terms: string;
  readonly end: () => void;
}

interface Entry extends Question {
  readonly key: string;
  readonly keeper: Keeper;
  answer: SharedAnswer;
  /** The store version at which the cached result was last known to be valid. */
  version: number;
  /** Whether a dependency has changed. Only entries with waiters stay cached in this state. */
  isOutdated: boolean;
  stopWatching: () => void;
  /** The validity stamps under which worker threads cache this result, if they do. */
  readonly shared: { [part in SharedPart]?: Shared | undefined };
  readonly waiters: Set<Waiter>;
  /** Whether the entry was used since the last sweep of `#idle`. */
  isUsed: boolean;
  bytes: number;
}

/**
 * Invariants: an entry without waiters is up to date and is also in `#idle`. Every entry watches its result's
 * topics. `#moved` holds the entries to re-evaluate after this turn's changes, and whether to wake their
 * waiters unconditionally.
 */
export class Answers {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #entries = new Map<string, Entry>();
  readonly #idle: IdleEntries<Entry>;
  readonly #waits: Waits;
  readonly #slices: Slices;
  readonly #searches: Searches;
  readonly #standing: Standing | undefined;
  readonly #moved = new Map<Entry, boolean>();

  /** @param standing shared memory through which worker threads validate their caches */
  constructor(store: Store, env: Env, limits: AnswerLimits = DEFAULT_LIMITS, standing?: Standing) {
    this.#store = store;
    this.#standing = standing;
    this.#clock = env.clock;
    this.#idle = new IdleEntries(limits, env.clock, (entry) => this.#forget(entry));
    this.#waits = new Waits(env, limits.maxWaiters);
    this.#slices = new Slices(env.clock);
    this.#searches = new Searches(store, this.#slices, {
      knownAt: (moment, key) => this.#knownAt(moment, key),
      learn: (question, key, found) => {
        if (!this.#entries.has(key)) this.#keep(question, key, found);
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
  current(handler: AnyReadHandler, args: unknown, view?: View): MaybePromise<SharedAnswer> {
    return chain(this.#entryOf({ handler, args, view }), ({ answer }) => answer);
  }

  /**
   * Evaluates a query synchronously, for the server's internal use.
   *
   * @throws ConsulError
   */
  value(handler: AnyReadHandler, args: unknown): unknown {
    return materialize(this.#searches.findNow({ handler, args, view: undefined }).value);
  }

  /** Wraps a value that does not depend on the state. */
  told(value: unknown): SharedAnswer {
    const found = { value, indexOf: () => 1, topics: [] };
    return new SharedAnswer(found, 1, { slices: this.#slices, rendered: () => undefined });
  }

  /**
   * Runs a blocking query: resolves when the index exceeds `minIndex`, or with the current result on timeout.
   * Rejects with the signal's reason, `not-leader` or the handler's error.
   */
  block(handler: AnyReadHandler, args: unknown, options: BlockOptions, view?: View): Promise<SharedAnswer> {
    if (options.signal?.aborted) return Promise.reject(options.signal.reason);
    const question = { handler, args, view };
    try {
      const entry = this.#entryOf(question);
      return entry instanceof Promise
        ? this.#blockAfter(entry, question, options)
        : (this.#settled(entry, options) ?? this.#wait(entry, options));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** `block` for an incremental query, whose result may be outdated by the time it completes. */
  async #blockAfter(
    asked: Promise<Entry>,
    question: Question,
    { waitMs, ...options }: BlockOptions,
  ): Promise<SharedAnswer> {
    const endMs = this.#clock.monotonicMs() + waitMs;
    let entry = await asked;
    for (;;) {
      options.signal?.throwIfAborted();
      const left = { ...options, waitMs: endMs - this.#clock.monotonicMs() };
      const settled = this.#settled(entry, left);
      if (settled !== undefined) return settled;
      if (this.#entries.get(entry.key) === entry) return this.#wait(entry, left);
      entry = await this.#entryOf(question);
    }
  }

  /** Returns undefined if the caller must wait. */
  #settled({ answer }: Entry, { minIndex, waitMs }: BlockOptions): Promise<SharedAnswer> | undefined {
    // Without topics nothing could ever wake the caller.
    const isFinal = answer.found.topics.length === 0;
    return isFinal || answer.index > minIndex || waitMs <= 0 ? Promise.resolve(answer) : undefined;
  }

  /** Rejects the blocking queries that require the leader. */
  leadershipLost(): void {
    this.#endWaits(new ConsulError('not-leader', 500, 'leadership lost'), (waiter) => waiter.needsLeader);
  }

  /** Rejects all blocking queries and clears the cache. */
  close(): void {
    this.#endWaits(new ConsulError('shutting-down', 500, 'agent is shutting down'), () => true);
    for (const entry of this.#entries.values()) this.#forget(entry);
  }

  /**
   * Returns an up-to-date entry, which is cached unless it has no topics.
   *
   * @throws ConsulError, synchronously or as a rejection
   */
  #entryOf(question: Question): MaybePromise<Entry> {
    const key = keyOf(question);
    const known = this.#entries.get(key);
    if (known === undefined)
      return chain(this.#searches.find(question, key), (found) => this.#keep(question, key, found));
    known.isUsed = true;
    return this.#refresh(known);
  }

  #keep(question: Question, key: string, found: Found): Entry {
    const known = this.#entries.get(key);
    if (known?.answer.found === found.answer) return known;
    const keeper: Keeper = {
      slices: this.#slices,
      rendered: (bytes) => this.#idle.grow(entry, bytes),
      terms: (answer, part) => this.#termsOf(entry, answer, part),
    };
    const entry: Entry = {
      ...question,
      key,
      keeper,
      answer: new SharedAnswer(found.answer, found.index, keeper),
      version: found.moment.version,
      isOutdated: false,
      stopWatching: () => {},
      shared: {},
      waiters: new Set(),
      isUsed: true,
      bytes: weightOf(key, found.answer),
    };
    if (
      known === undefined &&
      found.answer.topics.length > 0 &&
      this.#holdsSince(found.moment, found.answer)
    ) {
      this.#entries.set(key, entry);
      this.#watch(entry);
      this.#idle.add(entry);
    }
    return entry;
  }

  /** Returns the cached result if it is unchanged since `moment`, and therefore valid for it. */
  #knownAt(moment: Moment, key: string): QueryResult<unknown> | undefined {
    const known = this.#entries.get(key);
    if (known === undefined || known.isOutdated || !this.#holdsSince(moment, known.answer.found))
      return undefined;
    known.isUsed = true;
    return known.answer.found;
  }

  /** Whether the result is unchanged since the given moment, apart from its index. */
  #holdsSince({ touches }: Found['moment'], { topics, unwatched = [] }: QueryResult<unknown>): boolean {
    const { watches } = this.#store;
    return !watches.touchedSince(touches, topics) && !watches.touchedSince(touches, unwatched);
  }

  /** @throws ConsulError, synchronously or as a rejection */
  #refresh(entry: Entry): MaybePromise<Entry> {
    const { version } = this.#store;
    if (entry.version === version) return entry;
    if (entry.isOutdated)
      return chain(this.#searches.find(entry, entry.key), (found) => this.#renew(entry, found));
    const index = indexAt(this.#store, entry.answer.found);
    if (index !== entry.answer.index) entry.answer = entry.answer.at(index);
    entry.version = version;
    return entry;
  }

  #renew(entry: Entry, found: Found): Entry {
    if (entry.answer.found === found.answer) return entry;
    entry.answer = new SharedAnswer(found.answer, found.index, entry.keeper);
    entry.bytes = weightOf(entry.key, found.answer);
    entry.version = found.moment.version;
    if (this.#entries.get(entry.key) !== entry) return entry;
    entry.isOutdated = false;
    this.#watch(entry);
    if (!this.#holdsSince(found.moment, found.answer)) this.#touched(entry, 'changed');
    return entry;
  }

  #watch(entry: Entry): void {
    const { topics, unwatched } = entry.answer.found;
    const { watches } = this.#store;
    entry.stopWatching();
    const stop = watches.watch(topics, (news) => this.#touched(entry, news));
    const stopSilent =
      unwatched === undefined ? undefined : watches.watch(unwatched, () => this.#touched(entry, 'forgotten'));
    entry.stopWatching = () => {
      stop();
      stopSilent?.();
    };
  }

  /**
   * Returns a validity stamp that lets worker threads cache the response, or only its value, until it may
   * have changed.
   */
  #termsOf(entry: Entry, answer: SharedAnswer, part: SharedPart): string | undefined {
    const topics = part === 'value' ? [] : answer.found.indexTopics;
    const isCurrent = entry.answer === answer && !entry.isOutdated && entry.version === this.#store.version;
    if (this.#standing === undefined || topics === undefined || !isCurrent) return undefined;
    if (this.#entries.get(entry.key) !== entry) return undefined;
    entry.shared[part] ??= this.#share(entry, part, topics, this.#standing);
    return entry.shared[part]?.terms;
  }

  #share(entry: Entry, part: SharedPart, topics: readonly Topic[], standing: Standing): Shared | undefined {
    const mark = standing.begin();
    if (mark === undefined) return undefined;
    const end = () => {
      entry.shared[part] = undefined;
      stop();
      standing.end(mark);
    };
    const stop = this.#store.watches.watch(topics, end);
    return { terms: standing.terms(mark), end };
  }

  /** Called in the middle of a change, so re-evaluation is deferred until the turn's changes are complete. */
  #touched(entry: Entry, news: ChangeKind): void {
    endShared(entry);
    if (entry.waiters.size === 0) {
      this.#forget(entry);
      return;
    }
    entry.isOutdated = true;
    if (news === 'forgotten') return;
    if (this.#moved.size === 0) queueMicrotask(() => this.#releaseMoved());
    this.#moved.set(entry, news === 'replaced' || this.#moved.get(entry) === true);
  }

  /** Re-evaluates changed entries for one time slice, then yields to the event loop. */
  #releaseMoved(): void {
    const endMs = this.#clock.monotonicMs() + RELEASE_MS;
    for (const [entry, endsAll] of this.#moved) {
      if (this.#clock.monotonicMs() > endMs) {
        setImmediate(() => this.#releaseMoved());
        return;
      }
      this.#moved.delete(entry);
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
      ({ answer, waiters }) => {
        for (const waiter of waiters)
          if (ended.has(waiter) || answer.index > waiter.minIndex)
            this.#settle(entry, waiter)?.resolve(answer);
      },
      (failure) => {
        for (const waiter of entry.waiters) this.#settle(entry, waiter)?.reject(failure);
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

  #wait(entry: Entry, options: BlockOptions): Promise<SharedAnswer> {
    const answered = this.#waits.begin(entry.waiters, options, {
      timedOut: (waiter) => this.#onTimeout(entry, waiter),
      left: (waiter, reason) => this.#settle(entry, waiter)?.reject(reason),
    });
    if (entry.waiters.size > 0) this.#idle.delete(entry);
    return answered;
  }

  #onTimeout(entry: Entry, waiter: Waiter): void {
    this.#whenFresh(
      entry,
      ({ answer }) => this.#settle(entry, waiter)?.resolve(answer),
      (failure) => this.#settle(entry, waiter)?.reject(failure),
    );
  }

  #endWaits(error: ConsulError, isMeant: (waiter: Waiter) => boolean): void {
    for (const entry of this.#entries.values())
      for (const waiter of entry.waiters) if (isMeant(waiter)) this.#settle(entry, waiter)?.reject(error);
  }

  #settle(entry: Entry, waiter: Waiter): Waiter | undefined {
    if (!this.#waits.end(entry.waiters, waiter)) return undefined;
    if (entry.waiters.size === 0) {
      if (entry.isOutdated) this.#forget(entry);
      else this.#idle.add(entry);
    }
    return waiter;
  }

  #forget(entry: Entry): void {
    endShared(entry);
    entry.stopWatching();
    this.#entries.delete(entry.key);
    this.#idle.delete(entry);
  }
}

function endShared({ shared }: Entry): void {
  shared.answer?.end();
  shared.value?.end();
}

function weightOf(key: string, found: QueryResult<unknown>): number {
  return 2 * key.length + (found.weightBytes ?? USUAL_WEIGHT_BYTES);
}
