/** The bytes of a KV entry's value. A large one is not converted to base64 and back within one process. */

import { LARGE_RESPONSE_BYTES } from '../../shared/load/limits.ts';
import type { KvEntry } from '../../shared/model/kv.ts';

const storedValues = new WeakMap<KvEntry, Uint8Array>();
const decodedValues = new WeakMap<KvEntry, WeakRef<Uint8Array>>();

/** Gives the entry a `Value` that is encoded when it is first read. @param bytes must not change */
export function withLazyValue(entry: KvEntry, bytes: Uint8Array): KvEntry {
  let text: string | undefined;
  const lazy = Object.defineProperty({ ...entry }, 'Value', {
    get: () => (text ??= Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64')),
  });
  storedValues.set(lazy, bytes);
  return lazy;
}

/** The result is shared: a change wakes all watchers of a key at once, and a copy for each would outrun garbage collection. */
export function valueBytes(entry: KvEntry): Uint8Array {
  const known = storedValues.get(entry) ?? decodedValues.get(entry)?.deref();
  if (known !== undefined) return known;
  const value = Buffer.from(entry.Value ?? '', 'base64');
  if (value.length > LARGE_RESPONSE_BYTES) decodedValues.set(entry, new WeakRef(value));
  return value;
}
