/** Compact storage for KV values: a flat string for small ones and a dedicated buffer for large ones. */

/**
 * A `Uint8Array` has about 200 bytes of overhead, and a one-byte string 16. Above a few kilobytes that is
 * negligible, and off-heap bytes need not be copied by the garbage collector.
 */
export type PackedBytes = string | Uint8Array;

export const LARGEST_STRING = 2048;

/** Copies the bytes, so the source may be reused or freed. */
export function packBytes(bytes: Uint8Array): PackedBytes {
  if (bytes.length === 0) return '';
  if (bytes.length > LARGEST_STRING) {
    const copy = new Uint8Array(bytes.length);
    copy.set(bytes);
    return copy;
  }
  return viewOf(bytes).toString('latin1');
}

/** The result may share memory with the state and must not be mutated. */
export function unpackBytes(packed: PackedBytes): Uint8Array {
  return typeof packed === 'string' ? Buffer.from(packed, 'latin1') : packed;
}

export function packedLength(packed: PackedBytes): number {
  return packed.length;
}

/** Standard base64 with padding. */
export function packedToBase64(packed: PackedBytes): string {
  return typeof packed === 'string' ? btoa(packed) : viewOf(packed).toString('base64');
}

export function isSamePacked(a: PackedBytes, b: PackedBytes): boolean {
  if (typeof a === 'string' || typeof b === 'string') return a === b;
  return viewOf(a).equals(b);
}

function viewOf(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
