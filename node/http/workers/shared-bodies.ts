/** Deduplicates response bodies in a worker, so that many clients share one copy. */

import { crc32 } from 'node:zlib';
import { LruCache } from '../../../shared/collections/lru-cache.ts';

/** Smaller bodies are written together with their headers. */
const SHARED_FROM_BYTES = 4096;
const MAX_ENTRIES = 4096;

/** @returns a function that interns a body in a buffer of its own */
export function sharedBodies(): (body: Uint8Array) => Uint8Array {
  const interned = new LruCache<string, WeakRef<Uint8Array>>(MAX_ENTRIES);
  return (body) => {
    if (body.length < SHARED_FROM_BYTES) return body;
    const key = `${body.length} ${crc32(body)}`;
    const same = interned.get(key)?.deref();
    if (same !== undefined && Buffer.compare(same, body) === 0) return same;
    const own = new Uint8Array(body);
    interned.set(key, new WeakRef(own));
    return own;
  };
}
