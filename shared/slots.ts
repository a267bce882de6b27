/**
 * An array with a free list, for short-lived per-request objects.
 *
 * When a Map or Set rehashes, V8 links the old table to the new one. Once one table is promoted to old space,
 * the chain retains all later entries until the next major GC, which makes every minor GC several times
 * slower.
 */

export class Slots<T> {
  readonly #items: (T | undefined)[] = [];
  readonly #free: number[] = [];

  get size(): number {
    return this.#items.length - this.#free.length;
  }

  /** @returns the slot index to pass to `remove` */
  add(item: T): number {
    const slot = this.#free.pop() ?? this.#items.length;
    this.#items[slot] = item;
    return slot;
  }

  at(slot: number): T | undefined {
    return this.#items[slot];
  }

  /** Must be called exactly once per `add`. */
  remove(slot: number): void {
    this.#items[slot] = undefined;
    this.#free.push(slot);
  }

  /** The current items in unspecified order. */
  all(): T[] {
    return this.#items.filter((item) => item !== undefined);
  }
}

/** A map gets its table at this size, so that thousands of quiet connections have none. */
const TABLE_FROM_SIZE = 16;
/** A power of two. */
const TABLE_SIZE = 256;

/**
 * A map whose values live in `Slots`, so that its hash tables hold only keys and indexes. A `Map` is rebuilt after every few
 * deletions, so an integer key goes into a direct-mapped table, unless another key has its entry.
 *
 * Invariant: a key is in `#places` or in `#table`, which alternates keys and slots, but not in both.
 */
export class SlotMap<K extends string | number | symbol, V> {
  readonly #places = new Map<K, number>();
  #table: (number | undefined)[] | undefined;
  readonly #slots = new Slots<V>();

  get size(): number {
    return this.#slots.size;
  }

  has(key: K): boolean {
    return this.#slotOf(key) !== undefined;
  }

  get(key: K): V | undefined {
    const slot = this.#slotOf(key);
    return slot === undefined ? undefined : this.#slots.at(slot);
  }

  set(key: K, value: V): void {
    this.delete(key);
    const slot = this.#slots.add(value);
    if (slot >= TABLE_FROM_SIZE) this.#table ??= Array.from({ length: 2 * TABLE_SIZE });
    const table = this.#table;
    if (typeof key === 'number' && table !== undefined && table[entryOf(key)] === undefined) {
      table[entryOf(key)] = key;
      table[entryOf(key) + 1] = slot;
    } else this.#places.set(key, slot);
  }

  delete(key: K): void {
    const slot = this.#slotOf(key);
    if (slot === undefined) return;
    if (typeof key === 'number' && this.#table?.[entryOf(key)] === key) this.#table[entryOf(key)] = undefined;
    else this.#places.delete(key);
    this.#slots.remove(slot);
  }

  all(): V[] {
    return this.#slots.all();
  }

  #slotOf(key: K): number | undefined {
    if (typeof key === 'number' && this.#table?.[entryOf(key)] === key) return this.#table[entryOf(key) + 1];
    return this.#places.size === 0 ? undefined : this.#places.get(key);
  }
}

function entryOf(key: number): number {
  return 2 * (key & (TABLE_SIZE - 1));
}
