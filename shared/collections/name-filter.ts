/** A Bloom filter of service names that fits in a gossip tag. With 20 names, it also matches 1 % of all others. */

import { textHash } from './text-hash.ts';

const DIGITS = 96;

/** The filter that matches every name. */
export const EVERY_NAME = '*';

/** @returns hexadecimal digits */
export function nameFilter(names: Iterable<string>): string {
  const bits = new Set([...names].flatMap(bitsOf));
  const digit = (at: number): number =>
    [0, 1, 2, 3].reduce((sum, bit) => sum + (bits.has(4 * at + bit) ? 1 << bit : 0), 0);
  return Array.from({ length: DIGITS }, (_, at) => digit(at).toString(16)).join('');
}

/** Ignores case, like the catalog. */
export function mayHaveName(filter: string, name: string): boolean {
  if (filter === EVERY_NAME) return true;
  return bitsOf(name).every((bit) => (Number.parseInt(filter.charAt(bit >> 2), 16) & (1 << (bit % 4))) !== 0);
}

function bitsOf(name: string): number[] {
  const lower = name.toLowerCase();
  const first = textHash(lower);
  return [first, textHash(lower, first) >> 9].map((hash) => hash % (4 * DIGITS));
}
