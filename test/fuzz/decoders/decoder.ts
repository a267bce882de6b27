/** A decoder of outside input, and what the fuzzer needs to grow inputs for it. */

import type { Dice } from '../dice.ts';

export interface Decoder {
  readonly name: string;
  /** May throw. What it returns counts as its memory. */
  readonly decode: (input: Buffer) => unknown;
  /** Valid inputs, of which the fuzzer repeats random parts. Text is read as Latin-1. */
  readonly samples: readonly (string | Uint8Array)[];
  /** Further fragments to repeat. `§` becomes the number of the repetition. */
  readonly fragments?: readonly string[];
  /** Inputs of about `size` bytes that repetition would not find, for example because they contain lengths. */
  readonly shapes?: readonly ((dice: Dice, size: number) => string | Uint8Array)[];
  /** Wraps a grown input, for example to compress it. The result's size counts. */
  readonly encode?: (input: Buffer) => Uint8Array | Promise<Uint8Array>;
  /** The largest input that can reach it, if that is less than 512 KiB. */
  readonly maxBytes?: number;
  /** The size to which it may expand any input. It is allowed the cost of that much input. */
  readonly expandsToBytes?: number;
}

export function bytesOf(input: string | Uint8Array): Buffer {
  return typeof input === 'string' ? Buffer.from(input, 'latin1') : Buffer.from(input);
}

/** Repeats a fragment up to `size` characters, and replaces each `§` with the number of its repetition. */
export function repeat(fragment: string, size: number): string {
  const count = Math.ceil(size / Math.max(1, fragment.replaceAll('§', '00000').length));
  if (!fragment.includes('§')) return fragment.repeat(count);
  return Array.from({ length: count }, (_, i) => fragment.replaceAll('§', String(i))).join('');
}
