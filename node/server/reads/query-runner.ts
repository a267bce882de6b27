/**
 * Runs state queries synchronously if they are quick, and otherwise in time slices, coalescing identical
 * ones.
 */

import type { MaybePromise } from '../../../shared/async/maybe-promise.ts';
import type { Signal } from '../../../shared/async/signal.ts';
import { refused } from '../../../shared/errors.ts';
import { isSteps, runToCompletion, type Steps } from '../../lib/steps.ts';
import { type AclView, filterResult } from '../../rpc/access.ts';
import { Refusal } from '../../state/change.ts';
import type { QueryResult } from '../../state/query-result.ts';
import type { Store } from '../../state/store.ts';
import { snapshotOf, type Tables } from '../../state/tables.ts';
import type { AnyReadHandler } from '../handlers.ts';
import type { TimeSlicer } from './time-slicer.ts';

/** A query and its ACL view. `view` is undefined for callers that may read everything. */
export interface StateQuery {
  readonly handler: AnyReadHandler;
  readonly args: unknown;
  readonly view: AclView | undefined;
}

/** A point-in-time view of the state. */
export interface PointInTimeView {
  readonly tables: Tables;
  readonly version: number;
  readonly lowestIndex: number;
  /** The watch registry's touch counter. */
  readonly touches: number;
}

export interface TimedResult {
  readonly result: QueryResult<unknown>;
  readonly index: number;
  /** Identifies the state that was queried. */
  readonly moment: Pick<PointInTimeView, 'touches' | 'version'>;
}

/** A cache of unfiltered results, from which the ACL-filtered ones are derived. */
export interface UnfilteredCache {
  /** Returns a cached result that was valid at that moment. */
  cachedAt(moment: PointInTimeView, key: string): QueryResult<unknown> | undefined;
  store(query: StateQuery, key: string, found: TimedResult): void;
  /** Returns an outdated result that has a `basis`. */
  earlier?(key: string): QueryResult<unknown> | undefined;
}

/** An incremental query in progress. Requests that arrive after a state change share the next run. */
interface RunningQuery {
  readonly version: number;
  readonly run: SharedRun;
  next: SharedRun | undefined;
}

/** Its signal is read only if the query has to be queued. Without one, the query runs to its end. */
export interface Reader {
  readonly signal: Signal | undefined;
}

export class QueryRunner {
  readonly #store: Store;
  readonly #slices: TimeSlicer;
  readonly #cache: UnfilteredCache;
  readonly #running = new Map<string, RunningQuery>();

  constructor(store: Store, slices: TimeSlicer, known: UnfilteredCache) {
    this.#store = store;
    this.#slices = slices;
    this.#cache = known;
  }

  /** @throws ConsulError, synchronously or as a rejection */
  find(query: StateQuery, key: string, reader?: Reader): MaybePromise<TimedResult> {
    const search = this.#running.get(key);
    if (search === undefined) {
      const now = this.#now();
      const brief = this.#slices.tryOnce(this.#evaluate(query, now));
      if (brief !== undefined) return foundAt(now, brief.made);
      return this.#search(query, key, new SharedRun()).join(reader?.signal);
    }
    if (search.version === this.#store.version && !search.run.signal.aborted)
      return search.run.join(reader?.signal);
    if (search.next === undefined || search.next.signal.aborted) search.next = new SharedRun();
    return search.next.join(reader?.signal);
  }

  /**
   * Runs a query to completion synchronously.
   *
   * @throws ConsulError
   */
  findNow(query: StateQuery): QueryResult<unknown> {
    return runToCompletion(this.#part(query, this.#now()));
  }

  #now(): PointInTimeView {
    const { lowestIndex, tables, version, watches } = this.#store;
    return { tables, version, lowestIndex, touches: watches.touches };
  }

  #search(query: StateQuery, key: string, run: SharedRun): SharedRun {
    const stopTracking = this.#store.watches.trackTouches();
    const moment = { ...this.#now(), tables: snapshotOf(this.#store.tables) };
    const search: RunningQuery = { version: moment.version, run, next: undefined };
    this.#running.set(key, search);
    const ended = () => {
      this.#running.delete(key);
      if (search.next?.signal.aborted === false) this.#search(query, key, search.next);
      // Keep tracking touches until all waiters have checked whether the result is still valid.
      setImmediate(stopTracking);
    };
    const found = this.#slices
      .run(this.#evaluate(query, moment), run.signal)
      .then((result) => foundAt(moment, result));
    found.then(ended, ended);
    run.settleWith(found);
    return run;
  }

  *#evaluate({ args, handler, view }: StateQuery, moment: PointInTimeView): Steps<QueryResult<unknown>> {
    if (view !== undefined) return yield* this.#evaluateFiltered(handler, args, view, moment);
    try {
      const earlier = handler.derive && this.#cache.earlier?.(keyOf({ handler, args, view }));
      // The endpoint's name fixes the type of its arguments.
      const evaluated =
        (earlier && handler.derive?.(moment.tables, args as never, earlier)) ??
        handler.query(moment.tables, args as never);
      return isSteps(evaluated) ? yield* evaluated : evaluated;
    } catch (thrown) {
      throw thrown instanceof Refusal ? refused(thrown.message) : thrown;
    }
  }

  /** Derives a view's filtered result from the shared unfiltered one. */
  *#evaluateFiltered(
    handler: AnyReadHandler,
    args: unknown,
    view: AclView,
    moment: PointInTimeView,
  ): Steps<QueryResult<unknown>> {
    if (handler.queryFiltered) return yield* handler.queryFiltered(moment.tables, args as never, view);
    const parts = handler.parts?.(args as never);
    if (parts !== undefined) {
      const found = yield* this.#part({ ...parts, view }, moment);
      const sum = parts.sum(found.value);
      return { ...found, value: isSteps(sum) ? yield* sum : sum };
    }
    const found = yield* handler.queryVisible?.(moment.tables, args as never, view) ??
      this.#part({ handler, args, view: undefined }, moment);
    const visible = { ...found, ...(yield* filterResult(handler.endpoint.name, found.value, args, view)) };
    if (view.canReadNode || found.isFiltered) return { ...visible, isFiltered: true };
    if (typeof args !== 'object' || args === null || !('filter' in args) || !args.filter) return visible;
    // Whether hidden entries match an expression would disclose them, one guess at a time.
    const { isFiltered = false } = yield* this.#part(
      { handler, args: { ...args, filter: '' }, view },
      moment,
    );
    return { ...visible, isFiltered };
  }

  *#part(query: StateQuery, moment: PointInTimeView): Steps<QueryResult<unknown>> {
    const key = keyOf(query);
    const known = this.#cache.cachedAt(moment, key);
    if (known !== undefined) return known;
    const found = yield* this.#evaluate(query, moment);
    this.#cache.store(query, key, foundAt(moment, found));
    return found;
  }
}

/** One evaluation and its readers. Invariant: `signal` aborts when the last reader leaves before the result. */
class SharedRun {
  readonly #stop = new AbortController();
  readonly #readers = new Set<(found: Promise<TimedResult>) => void>();
  readonly signal = this.#stop.signal;

  /** Rejects with the query's error or the signal's reason. */
  join(signal: Signal | undefined): Promise<TimedResult> {
    return new Promise((resolve, reject) => {
      const deliver = (found: Promise<TimedResult>) => {
        signal?.removeEventListener('abort', leave);
        found.then(resolve, reject);
      };
      const leave = () => {
        this.#readers.delete(deliver);
        reject(signal?.reason);
        if (this.#readers.size === 0) this.#stop.abort(signal?.reason);
      };
      this.#readers.add(deliver);
      if (signal?.aborted) leave();
      else signal?.addEventListener('abort', leave);
    });
  }

  settleWith(found: Promise<TimedResult>): void {
    const deliverAll = () => {
      for (const deliver of this.#readers) deliver(found);
    };
    found.then(deliverAll, deliverAll);
  }
}

/** Omits the tables, so that the result does not retain them. */
function foundAt(moment: PointInTimeView, result: QueryResult<unknown>): TimedResult {
  const { touches, version } = moment;
  return { result, index: indexAt(moment, result), moment: { touches, version } };
}

export function indexAt(
  { lowestIndex, tables }: Pick<PointInTimeView, 'lowestIndex' | 'tables'>,
  result: QueryResult<unknown>,
): number {
  return Math.max(1, lowestIndex, result.indexOf(tables));
}

/** The cache key. It must include everything that the result depends on, apart from the state. */
export function keyOf({ args, handler, view }: StateQuery): string {
  const key = `${handler.endpoint.name} ${JSON.stringify(args)}`;
  return view === undefined ? key : `${key} ${view.key}`;
}
