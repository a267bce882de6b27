/** A bounded table in which a flood of new keys cannot evict the keys that recur: a segmented LRU cache. */

import { LruCache } from '../lru-cache.ts';

const STEADY_SHARE = 3 / 4;

/** Invariant: a key is in at most one segment, and only recent entries are evicted. */
export class SteadyTable<V extends object> {
  readonly #steady = new Map<string, V>();
  readonly #recent: LruCache<string, V>;
  readonly #capacity: number;

  constructor(capacity: number) {
    this.#capacity = capacity;
    this.#recent = new LruCache(capacity);
  }

  get(key: string): V | undefined {
    return this.#steady.get(key) ?? this.#recent.get(key);
  }

  /**
   * Adds a new key.
   * @param isNeeded selects entries to protect instead of evicting them
   * @returns the entry that it evicts
   */
  add(key: string, value: V, isNeeded?: (value: V) => boolean): V | undefined {
    let evicted: V | undefined;
    while (this.#steady.size + this.#recent.size >= this.#capacity) {
      const [oldestKey, oldest] = this.#recent.rentries().next().value as [string, V];
      if (isNeeded?.(oldest) !== true || !this.protect(oldestKey)) evicted = this.#recent.pop();
    }
    this.#recent.set(key, value);
    return evicted;
  }

  /** Protects a recent entry from eviction. @returns false if there is no such entry, or no room */
  protect(key: string): boolean {
    const value = this.#recent.peek(key);
    if (value === undefined || this.#steady.size + 1 > STEADY_SHARE * this.#capacity) return false;
    this.#recent.delete(key);
    this.#steady.set(key, value);
    return true;
  }

  unprotect(key: string): void {
    const value = this.#steady.get(key);
    if (this.#steady.delete(key)) this.#recent.set(key, value);
  }

  delete(key: string): void {
    if (!this.#steady.delete(key)) this.#recent.delete(key);
  }

  /** A copy, with the steady entries first. */
  values(): V[] {
    return [...this.#steady.values(), ...this.#recent.values()];
  }
}
