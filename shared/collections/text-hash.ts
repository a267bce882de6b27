/**
 * Small integer keys for maps that every request consults. V8 looks a new string up in its global table before using it as
 * a map key, which costs several times as much as hashing it here.
 */

/** FNV-1a, cut to 30 bits. Different texts can have the same hash, and a client can construct such texts. */
export function textHash(text: string, seed = 0x811c9dc5): number {
  let hash = seed;
  for (let i = 0, { length } = text; i < length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash >>> 2;
}
