/**
 * User-supplied regular expressions in RE2 syntax, as in Go and Consul. Matching takes linear time, which
 * prevents denial of service through catastrophic backtracking.
 */

import { RE2JSSyntaxException, RE2Set } from 're2js';
import { patternCost } from './pattern-cost.ts';
import type { WorkMeter } from './work-meter.ts';

/** `message` is Go's: ``error parsing regexp: missing closing ]: `[` ``. */
export class PatternError extends Error {
  override readonly name = 'PatternError';
}

/** Pattern size limits. In the worst case, each input character visits every instruction. */
export const MAX_SOURCE_LENGTH = 16_384;
export const MAX_INSTRUCTIONS = 5000;
/** About 0.1 s. It is far above `MAX_INSTRUCTIONS`, so that an inexact estimate refuses no real pattern. */
export const MAX_PATTERN_COST = 40_000;
/** For the states that matching caches. The library's default is 8 MiB for each of a filter's patterns. */
const CACHE_BYTES_PER_INSTRUCTION = 1024;

/**
 * @param meter is charged for the worst case of each test
 * @returns a function that tests for a match anywhere in a text, unless the pattern is anchored
 * @throws PatternError
 */
export function compilePattern(source: string, meter?: WorkMeter): (text: string) => boolean {
  refuseCostlyPattern(source);
  // Unlike `RE2JS.compile`, a set builds no one-pass tables for an anchored pattern. They can take 8 MiB and 70 ms.
  const set = new RE2Set(RE2Set.UNANCHORED, 0, (patternCost(source) + 2) * CACHE_BYTES_PER_INSTRUCTION);
  try {
    set.add(source);
  } catch (error) {
    throw error instanceof RE2JSSyntaxException ? syntaxError(error, source) : error;
  }
  set.compile();
  const instructions = set.prog.numInst();
  if (instructions > MAX_INSTRUCTIONS) throw tooLarge(source);
  return (text) => {
    meter?.add(instructions * (text.length + 1));
    return set.match(text).length > 0;
  };
}

/** @throws PatternError if compiling the pattern would take too long */
export function refuseCostlyPattern(source: string): void {
  if (source.length > MAX_SOURCE_LENGTH || patternCost(source) > MAX_PATTERN_COST) throw tooLarge(source);
}

/** Go's error for one of the library. */
export function syntaxError(
  { error, input }: Pick<RE2JSSyntaxException, 'error' | 'input'>,
  source: string,
): PatternError {
  // If the library reports no fragment, Go reports the whole expression, or '' for a trailing backslash.
  const place = input ?? (error.startsWith('trailing') ? '' : source);
  return new PatternError(`error parsing regexp: ${error}: \`${place}\``);
}

/** Go's error for an oversized pattern. */
export function tooLarge(source: string): PatternError {
  return new PatternError(`error parsing regexp: expression too large: \`${source.slice(0, 64)}\``);
}
