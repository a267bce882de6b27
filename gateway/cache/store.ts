/** A bounded, expiring key-value store that gateways may share. Correctness never depends on its contents. */

import { LruCache } from '../../shared/collections/lru-cache.ts';
export interface SharedState {
  /** Never rejects; an unavailable store reports a miss. */
  get(key: string): Promise<Uint8Array | undefined>;
  /** Never rejects. `ttlMs` > 0. */
  set(key: string, value: Uint8Array, ttlMs: number): Promise<void>;
  /** Never rejects. */
  delete(key: string): Promise<void>;
  close(): Promise<void>;
}

/** How long a value from the second store is kept in the first, and so may outlive its expiry. */
const PROMOTED_MS = 10_000;

/** Writes to both stores, and reads `second` on a miss. Closing is left to their owner. */
export function layeredState(first: SharedState, second: SharedState): SharedState {
  return {
    get: async (key) => {
      const cached = await first.get(key);
      const value = cached ?? (await second.get(key));
      if (cached === undefined && value !== undefined) void first.set(key, value, PROMOTED_MS);
      return value;
    },
    set: async (...entry) => void (await Promise.all([first.set(...entry), second.set(...entry)])),
    delete: async (key) => void (await Promise.all([first.delete(key), second.delete(key)])),
    close: async () => undefined,
  };
}

/** Writes to both stores, and reads `local` only if `shared` misses or is unavailable. */
export function withLocalCopy(shared: SharedState, local: SharedState): SharedState {
  return {
    ...layeredState(local, shared),
    get: async (key) => (await shared.get(key)) ?? local.get(key),
    close: async () => void (await Promise.all([local.close(), shared.close()])),
  };
}

/**
 * A process-local LRU store.
 *
 * @param maxBytes total size of the values
 * @param nowMs a monotonic clock
 */
export function createMemoryState(maxBytes: number, nowMs: () => number): SharedState {
  const entries = new LruCache<string, { readonly value: Uint8Array; readonly expiresMs: number }>(
    Number.POSITIVE_INFINITY,
    {
      maxBytes,
      bytesOf: ({ value }) => value.length,
    },
  );
  return {
    get: async (key) => {
      const entry = entries.get(key);
      if (entry === undefined || entry.expiresMs > nowMs()) return entry?.value;
      entries.delete(key);
      return undefined;
    },
    set: async (key, value, ttlMs) => {
      entries.set(key, { value, expiresMs: nowMs() + ttlMs });
    },
    delete: async (key) => void entries.delete(key),
    close: async () => entries.clear(),
  };
}
