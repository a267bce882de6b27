/**
 * User-supplied regular expressions in RE2 syntax, as in Go and Consul. Matching takes linear time, which
 * prevents denial of service through catastrophic backtracking.
 */

import { RE2JS, RE2JSSyntaxException } from 're2js';
import { patternCost } from './pattern-cost.ts';

/** `message` is Go's: ``error parsing regexp: missing closing ]: `[` ``. */
export class PatternError extends Error {
  override readonly name = 'PatternError';
}

/**
 * Pattern size limits. In the worst case, each input character visits every instruction and copies every
 * group.
 */
const MAX_SOURCE_LENGTH = 16_384;
const MAX_INSTRUCTIONS = 5000;
const MAX_GROUPS = 32;
/** About 0.1 s. It is far above `MAX_INSTRUCTIONS`, so that an inexact estimate refuses no real pattern. */
export const MAX_PATTERN_COST = 40_000;
/** Capture groups are only applied to names, so longer inputs never match. */
const MAX_GROUPED_LENGTH = 1024;

/**
 * @returns a function that tests for a match anywhere in a text, unless the pattern is anchored
 * @throws PatternError
 */
export function compilePattern(source: string): (text: string) => boolean {
  refuseCostlyPattern(source);
  const pattern = compiled(source);
  return (text) => pattern.test(text);
}

/** @throws PatternError if compiling the pattern would take too long */
export function refuseCostlyPattern(source: string): void {
  if (source.length > MAX_SOURCE_LENGTH || patternCost(source) > MAX_PATTERN_COST) throw tooLarge(source);
}

/**
 * Compiles every pattern that any release has stored. Pass a new one to `refuseCostlyPattern` first.
 *
 * @returns a function that returns the whole match followed by each group ('' for unmatched groups)
 * @throws PatternError
 */
export function compileGroups(source: string): (text: string) => readonly string[] | undefined {
  const pattern = compiled(source);
  if (pattern.groupCount() > MAX_GROUPS) throw tooLarge(source);
  return (text) =>
    text.length > MAX_GROUPED_LENGTH
      ? undefined
      : pattern.exec(text)?.map((group: string | undefined) => group ?? '');
}

function compiled(source: string): RE2JS {
  if (source.length > MAX_SOURCE_LENGTH) throw tooLarge(source);
  try {
    const pattern = RE2JS.compile(source);
    if (pattern.programSize() > MAX_INSTRUCTIONS) throw tooLarge(source);
    return pattern;
  } catch (error) {
    if (!(error instanceof RE2JSSyntaxException)) throw error;
    // If the library reports no fragment, Go reports the whole expression, or '' for a trailing backslash.
    const place = error.input ?? (error.error.startsWith('trailing') ? '' : source);
    throw new PatternError(`error parsing regexp: ${error.error}: \`${place}\``);
  }
}

/** Go's error for an oversized pattern. */
function tooLarge(source: string): PatternError {
  return new PatternError(`error parsing regexp: expression too large: \`${source.slice(0, 64)}\``);
}
