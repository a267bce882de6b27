/** Keeps copies of large lists, so that the next read of a service transfers only its changes. */

import { valueSize } from '../collections/value-size.ts';
import type { Clock, Timer } from '../env.ts';
import type { InstanceChanges } from '../model/catalog.ts';
import { compareInstances, type Difference, type InstanceSummary, withChanges } from './instance-lists.ts';

export interface ListCopy<Item extends object = InstanceSummary> {
  readonly items: readonly Item[];
  readonly index: number;
  /** See `InstanceChanges`. Undefined if the source sends no changes. */
  readonly visibility: string | undefined;
  /** The monotonic time of the last complete read. */
  readonly loadedMs: number;
}

/** The memory that copies may take. */
export interface CopyBudget {
  add(bytes: number): void;
  isExceeded(): boolean;
}

/** Changes are not applied to a copy beyond this age, which bounds the effect of one that was missed. */
const MAX_AGE_MS = 300_000;
/** A copy that is in use is read again in the background from this age. */
const RELOAD_MS = 240_000;
/** Exceeds the wait of the blocking queries that follow a copy. Evicting such a one would not free it. */
const IN_USE_MS = 70_000;
const SWEEP_MS = 30_000;
/** An entry's place in a list. */
const SLOT_BYTES = 8;

interface Held<Item extends object> {
  readonly group: string;
  /** Shared by all versions of the list. */
  readonly lineage: object;
  copy: ListCopy<Item>;
  usedMs: number;
}

const lineages = new WeakMap<object, object>();

/** Returns the same object for all versions of a copied list, which are sorted. Undefined for any other value. */
export function lineageOf(list: object): object | undefined {
  return lineages.get(list);
}

/** Invariant: `#holders` counts the copies that have each item, and the budget is charged once for each item. */
export class ListCopies<Item extends object = InstanceSummary> {
  readonly #budget: CopyBudget;
  readonly #clock: Clock;
  readonly #hasTimers: boolean;
  readonly #bytesOf: (item: Item) => number;
  readonly #held = new Map<string, Held<Item>>();
  readonly #holders = new Map<Item, number>();
  #sweeper: Timer | undefined;

  /** @param hasTimers false on Workers, where unused copies stay until their memory is needed */
  constructor(
    budget: CopyBudget,
    clock: Clock,
    hasTimers = true,
    bytesOf: (item: Item) => number = valueSize,
  ) {
    this.#budget = budget;
    this.#clock = clock;
    this.#hasTimers = hasTimers;
    this.#bytesOf = bytesOf;
  }

  get size(): number {
    return this.#held.size;
  }

  get(key: string): ListCopy<Item> | undefined {
    const held = this.#held.get(key);
    if (held !== undefined) held.usedMs = this.#clock.monotonicMs();
    return held?.copy;
  }

  /** Whether changes may still be applied to the copy, and whether it is time to replace it. */
  ageOf({ loadedMs }: ListCopy<Item>): 'fresh' | 'due' | 'expired' {
    const ageMs = this.#clock.monotonicMs() - loadedMs;
    if (ageMs >= MAX_AGE_MS) return 'expired';
    return ageMs >= RELOAD_MS ? 'due' : 'fresh';
  }

  /** The lists that may have equal items, such as those of one service. */
  listsOf(group: string): (readonly Item[])[] {
    return [...this.#held.values()].flatMap((held) => (held.group === group ? [held.copy.items] : []));
  }

  /** @returns false if the copy does not fit beside those in use, and is not kept */
  set(key: string, group: string, copy: ListCopy<Item>): boolean {
    const before = this.#held.get(key);
    const held = { group, lineage: before?.lineage ?? {}, copy, usedMs: this.#clock.monotonicMs() };
    this.#held.set(key, held);
    if (this.#hasTimers) this.#sweeper ??= this.#clock.setTimer(SWEEP_MS, () => this.#sweep());
    return this.#account(key, held, { removed: before?.copy.items ?? [], added: copy.items });
  }

  /** Replaces `base` by its successor, unless another read has replaced it meanwhile. */
  advance(key: string, base: ListCopy<Item>, copy: ListCopy<Item>, difference: Difference<Item>): boolean {
    const held = this.#held.get(key);
    if (held === undefined) return false;
    if (held.copy === base) {
      held.copy = copy;
      return this.#account(key, held, difference);
    }
    lineages.set(copy.items, held.lineage);
    return true;
  }

  delete(key: string): void {
    const held = this.#held.get(key);
    this.#held.delete(key);
    if (held !== undefined) this.#count(held.copy.items, -1);
  }

  /** Deletes the copies that have not been used for this long. */
  dropIdle(idleMs = IN_USE_MS): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [key, { usedMs }] of this.#held) if (nowMs - usedMs >= idleMs) this.delete(key);
    if (this.#held.size > 0) return;
    this.#sweeper?.cancel();
    this.#sweeper = undefined;
  }

  #account(key: string, { copy, lineage }: Held<Item>, { added, removed }: Difference<Item>): boolean {
    this.#count(added, 1);
    this.#count(removed, -1);
    if (this.#budget.isExceeded()) this.dropIdle();
    const fits = !this.#budget.isExceeded() && this.#held.has(key);
    if (fits) lineages.set(copy.items, lineage);
    else this.delete(key);
    return fits;
  }

  #count(items: readonly Item[], by: 1 | -1): void {
    let bytes = SLOT_BYTES * items.length;
    for (const item of items) {
      const before = this.#holders.get(item) ?? 0;
      if (before + by === 0) this.#holders.delete(item);
      else this.#holders.set(item, before + by);
      if (before === 0 || before + by === 0) bytes += this.#bytesOf(item);
    }
    this.#budget.add(by * bytes);
  }

  #sweep(): void {
    this.#sweeper = this.#clock.setTimer(SWEEP_MS, () => this.#sweep());
    this.dropIdle(MAX_AGE_MS);
  }
}

/** A complete list of instances as a copy. Sorts `entries`, because the servers' order differs outside ASCII. */
export function instanceCopy(
  entries: InstanceSummary[],
  index: number,
  visibility: string | undefined,
  loadedMs: number,
): ListCopy {
  return { items: entries.sort(compareInstances), index, visibility, loadedMs };
}

/** @returns undefined if the changes refer to another version of the list, or to other permissions */
export function applyChanges(
  base: ListCopy | undefined,
  { Since, Visibility, Changed, Nodes }: InstanceChanges<InstanceSummary>,
  index: number,
): { readonly copy: ListCopy; readonly difference: Difference<InstanceSummary> } | undefined {
  if (base === undefined || Since !== base.index || Visibility !== base.visibility) return undefined;
  const { items, ...difference } = withChanges(base.items, Changed, Nodes);
  return {
    copy: items === base.items && index === base.index ? base : { ...base, items, index },
    difference,
  };
}
