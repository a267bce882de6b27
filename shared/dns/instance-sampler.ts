/** Draws the instances for an answer. Only those drawn are examined, so the cost does not grow with the service. */

import { type Difference, differenceOf, type InstanceSummary } from '../catalog/instance-lists.ts';
import { type Random, randomInt } from '../env.ts';
import { vicinities } from './locality.ts';
import { smallestSize } from './message-writer.ts';
import { TYPE_SRV } from './record-types.ts';
import { type Instance, type Rendering, renderInstance } from './service-instances.ts';

/** Returns the entry as it is to be rendered, or undefined if the lookup does not cover it. */
export type Admit = (entry: InstanceSummary) => InstanceSummary | undefined;

export interface Sample<Found = Instance> {
  /** With distinct keys. */
  readonly instances: readonly Found[];
  /** The entry of each instance. */
  readonly entries: readonly InstanceSummary[];
  /** Whether an instance with another key exists. */
  readonly hasMore: boolean;
}

/** After more removals than this, starting over is cheaper than searching for each. */
const MAX_REMOVALS = 64;
/** Bounds the memory of a pool's records. A larger service has them rendered again. */
const MAX_KEYS = 4096;

export class InstanceSampler {
  #entries: readonly InstanceSummary[];
  /** In order of preference: by distance, and except for SRV, IP addresses before host names. */
  readonly #pools: readonly Pool<Instance>[];
  readonly #admitted: Pool<Keyed>;

  constructor(entries: readonly InstanceSummary[], rendering: Rendering, admit: Admit = (entry) => entry) {
    this.#entries = entries;
    const kinds = rendering.type === TYPE_SRV ? [undefined] : ['address', 'host'];
    this.#pools = vicinities(rendering.config).flatMap((isNear) =>
      kinds.map(
        (kind) =>
          new Pool((entry) => {
            const admitted = isNear(entry) ? admit(entry) : undefined;
            const instance = admitted && renderInstance(admitted, rendering);
            return kind === undefined || instance?.kind === kind ? instance : undefined;
          }),
      ),
    );
    this.#admitted = new Pool((entry) => admit(entry) && ANY_INSTANCE);
  }

  /** Moves to another version of the same sorted list, and keeps what is known about the entries that both have. */
  update(entries: readonly InstanceSummary[]): this {
    if (entries === this.#entries) return this;
    const difference = differenceOf(this.#entries, entries);
    for (const pool of [...this.#pools, this.#admitted]) pool.update(difference);
    this.#entries = entries;
    return this;
  }

  /**
   * Samples the preferred instances without replacement. Every instance is equally likely.
   *
   * @param maxBytes ends the draw once the answer records cannot fit
   * @param random undefined preserves the list's order, unless an earlier draw was random
   * @returns undefined if no instance has a record of the queried type
   */
  draw(count: number, maxBytes: number, random: Random | undefined): Sample | undefined {
    for (const pool of this.#pools) {
      const sample = pool.draw(this.#entries, count, maxBytes, random);
      if (sample.hasMore || sample.instances.length > 0) return sample;
    }
    return undefined;
  }

  /** Whether the list has more than `count` instances of the most preferred kind, so that further entries would not matter. */
  isSufficient(count: number): boolean {
    return this.#pools[0]?.draw(this.#entries, count, Number.POSITIVE_INFINITY, undefined).hasMore === true;
  }

  /** Whether the lookup covers any instance, even one without a record of the queried type. */
  hasInstances(): boolean {
    return this.#admitted.draw(this.#entries, 0, 0, undefined).hasMore;
  }
}

type Keyed = Pick<Instance, 'key' | 'answer'>;

const ANY_INSTANCE: Keyed = { key: '', answer: undefined };

/** The examined entries that have one key. */
interface Group {
  size: number;
  /** The number of the last draw that returned one of them. */
  drawnAt: number;
}

interface Slot<Found> {
  readonly found: Found;
  readonly group: Group;
}

/**
 * Shuffles lazily (Fisher–Yates), and forgets the entries that turn out to have no record.
 *
 * Invariant: `#slots[i]` describes `#entries[i]`, or is undefined for one of the `#unexamined`. `#groups` has the keys of all
 * slots. `#entries` is undefined before the first draw.
 */
class Pool<Found extends Keyed> {
  readonly #examine: (entry: InstanceSummary) => Found | undefined;
  readonly #groups = new Map<string, Group>();
  #entries: InstanceSummary[] | undefined;
  #slots: (Slot<Found> | undefined)[] = [];
  #unexamined = 0;
  #draws = 0;

  constructor(examine: (entry: InstanceSummary) => Found | undefined) {
    this.#examine = examine;
  }

  update({ added, removed }: Difference<InstanceSummary>): void {
    if (removed.length > MAX_REMOVALS) this.#entries = undefined;
    const entries = this.#entries;
    if (entries === undefined) return;
    for (const entry of removed) {
      const at = entries.indexOf(entry);
      if (at !== -1) this.#remove(entries, at);
    }
    for (const entry of added) {
      entries.push(entry);
      this.#slots.push(undefined);
    }
    this.#unexamined += added.length;
  }

  draw(
    all: readonly InstanceSummary[],
    count: number,
    maxBytes: number,
    random: Random | undefined,
  ): Sample<Found> {
    if (this.#entries === undefined || this.#groups.size > MAX_KEYS)
      this.#forget((this.#entries ?? all).length);
    this.#entries ??= all.slice();
    const entries = this.#entries;
    const draw = ++this.#draws;
    const sample = { instances: [] as Found[], entries: [] as InstanceSummary[], hasMore: false };
    const { instances } = sample;
    let bytes = 0;
    /** The entries before `at` are drawn, and the `skipped` ones among them have no record. */
    let [at, skipped] = [0, 0];
    while (at < entries.length && (this.#unexamined > skipped || this.#groups.size > instances.length)) {
      const isFull = instances.length >= count || bytes > maxBytes;
      sample.hasMore = isFull && this.#groups.size > instances.length;
      if (sample.hasMore) break;
      if (random !== undefined) this.#swap(entries, at, at + randomInt(random, entries.length - at));
      const slot = this.#slots[at] ?? this.#fill(entries, at);
      if (slot === undefined) {
        if (random !== undefined) this.#remove(entries, at);
        else [at, skipped] = [at + 1, skipped + 1];
        continue;
      }
      if (slot.group.drawnAt !== draw) {
        sample.hasMore = isFull;
        if (isFull) break;
        slot.group.drawnAt = draw;
        instances.push(slot.found);
        sample.entries.push(entries[at] as InstanceSummary);
        if (slot.found.answer !== undefined) bytes += smallestSize(slot.found.answer);
      }
      at++;
    }
    if (skipped > 0) this.#dropSkipped(entries, at, skipped);
    return sample;
  }

  #forget(length: number): void {
    this.#groups.clear();
    this.#slots = new Array(length).fill(undefined);
    this.#unexamined = length;
  }

  #fill(entries: readonly InstanceSummary[], at: number): Slot<Found> | undefined {
    const found = this.#examine(entries[at] as InstanceSummary);
    if (found === undefined) return undefined;
    const group = this.#groups.get(found.key) ?? { size: 0, drawnAt: 0 };
    if (group.size++ === 0) this.#groups.set(found.key, group);
    this.#unexamined--;
    this.#slots[at] = { found, group };
    return this.#slots[at];
  }

  #remove(entries: InstanceSummary[], at: number): void {
    this.#swap(entries, at, entries.length - 1);
    entries.pop();
    const slot = this.#slots.pop();
    if (slot === undefined) this.#unexamined--;
    else if (--slot.group.size === 0) this.#groups.delete(slot.found.key);
  }

  /** Removes the entries before `end` that got no slot, and keeps the order. */
  #dropSkipped(entries: readonly InstanceSummary[], end: number, skipped: number): void {
    const isKept = (_: unknown, at: number) => at >= end || this.#slots[at] !== undefined;
    this.#entries = entries.filter(isKept);
    this.#slots = this.#slots.filter(isKept);
    this.#unexamined -= skipped;
  }

  #swap(entries: InstanceSummary[], i: number, j: number): void {
    const entry = entries[i] as InstanceSummary;
    const slot = this.#slots[i];
    entries[i] = entries[j] as InstanceSummary;
    this.#slots[i] = this.#slots[j];
    entries[j] = entry;
    this.#slots[j] = slot;
  }
}
