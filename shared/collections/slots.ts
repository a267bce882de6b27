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

/** A map whose values live in `Slots`, so that its hash tables hold only keys and indexes. */
export class SlotMap<K extends string | number | symbol, V> {
  readonly #places = new Map<K, number>();
  readonly #slots = new Slots<V>();

  get size(): number {
    return this.#slots.size;
  }

  has(key: K): boolean {
    return this.#places.has(key);
  }

  get(key: K): V | undefined {
    const slot = this.#places.get(key);
    return slot === undefined ? undefined : this.#slots.at(slot);
  }

  set(key: K, value: V): void {
    this.delete(key);
    this.#places.set(key, this.#slots.add(value));
  }

  delete(key: K): void {
    const slot = this.#places.get(key);
    if (slot === undefined) return;
    this.#places.delete(key);
    this.#slots.remove(slot);
  }

  all(): V[] {
    return this.#slots.all();
  }
}
