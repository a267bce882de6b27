/** Deduplicates response bodies in a worker, so that many clients share one copy. */

import { crc32 } from 'node:zlib';
import { Newest } from '../../rpc/newest.ts';

/** Smaller bodies are written together with their headers. */
const SHARED_FROM_BYTES = 4096;
const MAX_KNOWN = 4096;

interface Known {
  /** The body is weakly referenced and does not count toward the size limit. */
  readonly bytes: 0;
  readonly body: WeakRef<Uint8Array>;
}

/** @returns a function that interns a body in a buffer of its own */
export function sharedBodies(): (body: Uint8Array) => Uint8Array {
  const known = new Newest<Known>(MAX_KNOWN, Number.POSITIVE_INFINITY);
  return (body) => {
    if (body.length < SHARED_FROM_BYTES) return body;
    const key = `${body.length} ${crc32(body)}`;
    const same = known.get(key)?.body.deref();
    if (same !== undefined && Buffer.compare(same, body) === 0) return same;
    const own = new Uint8Array(body);
    known.set(key, { bytes: 0, body: new WeakRef(own) });
    return own;
  };
}
