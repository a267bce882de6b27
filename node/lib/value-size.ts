/** Estimates the memory that plain data takes. */

export const HEADER_BYTES = 24;
export const SLOT_BYTES = 8;

export function valueSize(value: unknown): number {
  if (typeof value === 'string') return value === '' ? 0 : HEADER_BYTES + value.length;
  if (typeof value !== 'object' || value === null) return 0;
  if (value instanceof Uint8Array) return HEADER_BYTES + value.length;
  let bytes = HEADER_BYTES;
  if (Array.isArray(value)) for (const item of value) bytes += SLOT_BYTES + valueSize(item);
  // Property names count because users choose those of maps such as `Meta`.
  else
    for (const name in value)
      bytes += Math.max(SLOT_BYTES, name.length) + valueSize((value as Record<string, unknown>)[name]);
  return bytes;
}
