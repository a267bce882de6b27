/**
 * Runs state queries synchronously if they are quick, and otherwise in time slices, coalescing identical
 * ones.
 */

import { refused } from '../../../shared/errors.ts';
import type { MaybePromise } from '../../../shared/maybe-promise.ts';
import { isSteps, runToCompletion, type Steps } from '../../../shared/steps.ts';
import { seen, type View } from '../../rpc/access.ts';
import type { QueryResult } from '../../state/answer.ts';
import { Refusal } from '../../state/change.ts';
import type { Store } from '../../state/store.ts';
import { snapshotOf, type Tables } from '../../state/tables.ts';
import type { AnyReadHandler } from '../handlers.ts';
import type { Slices } from './slices.ts';

/** A query and its ACL view. `view` is undefined for callers that may read everything. */
export interface Question {
  readonly handler: AnyReadHandler;
  readonly args: unknown;
  readonly view: View | undefined;
}

/** A point-in-time view of the state. */
export interface Moment {
  readonly tables: Tables;
  readonly version: number;
  readonly lowestIndex: number;
  /** The watch registry's touch counter. */
  readonly touches: number;
}

export interface Found {
  readonly answer: QueryResult<unknown>;
  readonly index: number;
  /** Identifies the state that was queried. */
  readonly moment: Pick<Moment, 'touches' | 'version'>;
}

/** A cache of unfiltered results, from which the ACL-filtered ones are derived. */
export interface KnownAnswers {
  /** Returns a cached result that was valid at that moment. */
  knownAt(moment: Moment, key: string): QueryResult<unknown> | undefined;
  learn(question: Question, key: string, found: Found): void;
}

/** An incremental query in progress. Requests that arrive after a state change share the next run. */
interface Search {
  readonly version: number;
  readonly found: Promise<Found>;
  next: Promise<Found> | undefined;
}

export class Searches {
  readonly #store: Store;
  readonly #slices: Slices;
  readonly #known: KnownAnswers;
  readonly #running = new Map<string, Search>();

  constructor(store: Store, slices: Slices, known: KnownAnswers) {
    this.#store = store;
    this.#slices = slices;
    this.#known = known;
  }

  /** @throws ConsulError, synchronously or as a rejection */
  find(question: Question, key: string): MaybePromise<Found> {
    const search = this.#running.get(key);
    if (search === undefined) {
      const now = this.#now();
      const brief = this.#slices.brief(this.#ask(question, now));
      return brief === undefined ? this.#search(question, key) : foundAt(now, brief.made);
    }
    if (search.version === this.#store.version) return search.found;
    const begin = () => this.#search(question, key);
    search.next ??= search.found.then(begin, begin);
    return search.next;
  }

  /**
   * Runs a query to completion synchronously.
   *
   * @throws ConsulError
   */
  findNow(question: Question): QueryResult<unknown> {
    return runToCompletion(this.#part(question, this.#now()));
  }

  #now(): Moment {
    const { lowestIndex, tables, version, watches } = this.#store;
    return { tables, version, lowestIndex, touches: watches.touches };
  }

  #search(question: Question, key: string): Promise<Found> {
    const forget = this.#store.watches.trackTouches();
    const moment = { ...this.#now(), tables: snapshotOf(this.#store.tables) };
    const found = this.#slices.run(this.#ask(question, moment)).then((answer) => foundAt(moment, answer));
    const search: Search = { version: moment.version, found, next: undefined };
    this.#running.set(key, search);
    const ended = () => {
      if (this.#running.get(key) === search) this.#running.delete(key);
      // Keep tracking touches until all waiters have checked whether the result is still valid.
      setImmediate(forget);
    };
    found.then(ended, ended);
    return found;
  }

  *#ask({ args, handler, view }: Question, moment: Moment): Steps<QueryResult<unknown>> {
    if (view !== undefined) return yield* this.#askFor(handler, args, view, moment);
    try {
      // The endpoint's name fixes the type of its arguments.
      const asked = handler.ask(moment.tables, args as never);
      return isSteps(asked) ? yield* asked : asked;
    } catch (thrown) {
      throw thrown instanceof Refusal ? refused(thrown.message) : thrown;
    }
  }

  /** Derives a view's filtered result from the shared unfiltered one. */
  *#askFor(handler: AnyReadHandler, args: unknown, view: View, moment: Moment): Steps<QueryResult<unknown>> {
    const parts = handler.parts?.(args as never);
    if (parts !== undefined) {
      const found = yield* this.#part({ ...parts, view }, moment);
      const sum = parts.sum(found.value);
      return { ...found, value: isSteps(sum) ? yield* sum : sum };
    }
    const found = yield* this.#part({ handler, args, view: undefined }, moment);
    return { ...found, ...(yield* seen(handler.endpoint.name, found.value, args, view)) };
  }

  *#part(question: Question, moment: Moment): Steps<QueryResult<unknown>> {
    const key = keyOf(question);
    const known = this.#known.knownAt(moment, key);
    if (known !== undefined) return known;
    const found = yield* this.#ask(question, moment);
    this.#known.learn(question, key, foundAt(moment, found));
    return found;
  }
}

/** Omits the tables, so that the result does not retain them. */
function foundAt(moment: Moment, answer: QueryResult<unknown>): Found {
  const { touches, version } = moment;
  return { answer, index: indexAt(moment, answer), moment: { touches, version } };
}

export function indexAt(
  { lowestIndex, tables }: Pick<Moment, 'lowestIndex' | 'tables'>,
  answer: QueryResult<unknown>,
): number {
  return Math.max(1, lowestIndex, answer.indexOf(tables));
}

/** The cache key. It must include everything that the result depends on, apart from the state. */
export function keyOf({ args, handler, view }: Question): string {
  const key = `${handler.endpoint.name} ${JSON.stringify(args)}`;
  return view === undefined ? key : `${key} ${view.key}`;
}
