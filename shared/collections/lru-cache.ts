/** The bounded cache of agents and gateways. It has no TTLs, because time comes from `Env`. */

import { LRUCache } from 'lru-cache';

type Present = NonNullable<unknown>;

export interface LruCacheOptions<K, V> {
  /** A second bound, on the sum of `bytesOf`. A larger value is not stored. Default: 1 KiB of keys per entry. */
  readonly maxBytes?: number;
  readonly bytesOf?: (value: V, key: K) => number;
  /** Called for each value that is evicted, replaced or deleted. */
  readonly dispose?: LRUCache.Disposer<K, V>;
}

/** Keys often come from requests, where a token or a name can fill a header. */
const KEY_BYTES = 1024;

/** Both bounds are expressed as sizes, because the library's `max` allocates all slots up front. */
export class LruCache<K extends Present, V extends Present> extends LRUCache<K, V> {
  constructor(maxEntries: number, options: LruCacheOptions<K, V> = {}) {
    const { bytesOf, dispose, maxBytes = maxEntries * KEY_BYTES } = options;
    const keyBytes = (key: K) => (typeof key === 'string' ? Math.min(key.length, maxBytes) : 0);
    const minBytes = Math.max(1, Math.ceil(maxBytes / maxEntries));
    super({
      maxSize: Math.max(1, maxBytes),
      sizeCalculation: (value, key) => Math.max(minBytes, bytesOf?.(value, key) ?? keyBytes(key)),
      ...(dispose !== undefined && { dispose }),
    });
  }

  /** Like `set`. @returns the value */
  put(key: K, value: V): V {
    this.set(key, value);
    return value;
  }
}
