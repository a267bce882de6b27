/** Estimates the memory that plain data takes, and the size of its encoding. */

export const HEADER_BYTES = 24;
export const SLOT_BYTES = 8;
/** Exceeds V8's maximum string length. */
const MAX_TEXT_LENGTH = 2 ** 29;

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

/**
 * Roughly the size in MessagePack, and half of that in JSON. A shared part counts each time.
 *
 * @param limit counting stops above it, so that the cost is bounded
 * @param maxTextLength a longer text counts as this much
 */
export function encodedSize(value: unknown, limit: number, maxTextLength = MAX_TEXT_LENGTH): number {
  if (typeof value === 'string') return SLOT_BYTES + Math.min(value.length, maxTextLength);
  return typeof value === 'object' && value !== null
    ? containerSize(value, limit, maxTextLength)
    : SLOT_BYTES;
}

function containerSize(value: object, limit: number, maxTextLength: number): number {
  let bytes = SLOT_BYTES;
  if (Array.isArray(value))
    for (let at = 0; at < value.length && bytes <= limit; at++)
      bytes += encodedSize(value[at], limit - bytes, maxTextLength);
  else if (ArrayBuffer.isView(value)) bytes += value.byteLength;
  else
    for (const name in value) {
      // The names of a schema's fields are short, and MessagePack writes them once. Users choose those of maps.
      bytes +=
        (name.length > 40 ? name.length : 0) +
        encodedSize((value as Record<string, unknown>)[name], limit - bytes, maxTextLength);
      if (bytes > limit) break;
    }
  return bytes;
}
