/** A bounded, expiring key-value store that gateways may share. Correctness never depends on its contents. */

export interface SharedState {
  /** Never rejects; an unavailable store reports a miss. */
  get(key: string): Promise<Uint8Array | undefined>;
  /** Never rejects. `ttlMs` > 0. */
  set(key: string, value: Uint8Array, ttlMs: number): Promise<void>;
  /** Never rejects. */
  delete(key: string): Promise<void>;
  close(): Promise<void>;
}

/**
 * A process-local LRU store.
 *
 * @param maxBytes total size of the values
 * @param nowMs a monotonic clock
 * @param onEvicted called with each key that is evicted or too large to store
 */
export function createMemoryState(
  maxBytes: number,
  nowMs: () => number,
  onForgotten: (key: string) => void = () => undefined,
): SharedState {
  /** From least to most recently used; `size` is the sum of their lengths. */
  const entries = new Map<string, { readonly value: Uint8Array; readonly expiresMs: number }>();
  let size = 0;
  const take = (key: string) => {
    const entry = entries.get(key);
    entries.delete(key);
    size -= entry?.value.length ?? 0;
    return entry;
  };
  const put = (key: string, value: Uint8Array, expiresMs: number) => {
    entries.set(key, { value, expiresMs });
    size += value.length;
  };
  return {
    get: async (key) => {
      const entry = take(key);
      if (entry === undefined || entry.expiresMs <= nowMs()) return undefined;
      put(key, entry.value, entry.expiresMs);
      return entry.value;
    },
    set: async (key, value, ttlMs) => {
      take(key);
      if (value.length > maxBytes) return onForgotten(key);
      put(key, value, nowMs() + ttlMs);
      for (const oldest of entries.keys()) {
        if (size <= maxBytes) break;
        take(oldest);
        onForgotten(oldest);
      }
    },
    delete: async (key) => void take(key),
    close: async () => {
      entries.clear();
      size = 0;
    },
  };
}
