/** curl sends a query as it was typed, without percent-encoding. */

/** Percent-encodes the bytes above 127 in a request target that was decoded as Latin-1. */
export function escapeNonAscii(target: string): string {
  return target.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase()}`);
}
