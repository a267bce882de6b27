/**
 * User-supplied regular expressions in RE2 syntax, as in Go and Consul. Matching takes linear time, but that and compiling
 * can still take seconds. A request handler runs both `withinDeadline`, unless `isQuickMatch`.
 */

import { RE2JSCompileException, RE2JSSyntaxException, RE2Set } from 're2js';
import { compileNameList } from './name-list.ts';

/** `message` is Go's: ``error parsing regexp: missing closing ]: `[` ``. */
export class PatternError extends Error {
  override readonly name = 'PatternError';
}

/** Limits on one pattern. A literal or `|` takes one instruction, so every alternation of literals fits. */
export const MAX_SOURCE_LENGTH = 16_384;
const MAX_INSTRUCTIONS = 20_000;
/** The library compiles a shorter list of names well within the deadline, and matches it faster. */
const LONG_LIST_LENGTH = 4096;
/** For the states that matching caches. The library's default is 8 MiB for each of a filter's patterns. */
const CACHE_BYTES = { base: 16 * 1024, perCharacter: 1024 };

/** Tests for a match anywhere in a text, unless the pattern is anchored. */
export interface Pattern {
  (text: string): boolean;
  readonly instructions: number;
}

/** @throws PatternError */
export function compilePattern(source: string): Pattern {
  if (source.length > MAX_SOURCE_LENGTH) throw tooLarge(source);
  const list = source.length > LONG_LIST_LENGTH && compileNameList(source);
  if (list) return Object.assign(list, { instructions: source.length });
  const set = compiledSet(source);
  const matches = interruptible(
    set,
    () => compiledSet(source),
    (each, text) => each.match(text).length > 0,
  );
  return Object.assign(matches, { instructions: set.prog.numInst() });
}

/** No counted repetition, flags or Unicode classes, so that each character compiles to at most two instructions. */
const PLAIN_SOURCE = /^(?:[\w .*+?|^$:/[\])-]|\((?!\?)|\\[.d-]){0,64}$/;
/** The length of the patterns times that of the texts. The slowest patterns take a few milliseconds for this. */
const MAX_QUICK_WORK = 100_000;
/** The fixed cost per character of text, also for an empty pattern. */
const FIXED_WORK = 2;

/**
 * Whether compiling these patterns and matching them is bounded by its input, and so needs no deadline.
 *
 * @param textLength of all texts together, with one more character for each
 */
export function isQuickMatch(sources: readonly string[], textLength: number): boolean {
  const sourceLength = sources.reduce((sum, { length }) => sum + length, 0);
  return (
    (sourceLength + FIXED_WORK) * textLength <= MAX_QUICK_WORK &&
    sources.every((source) => PLAIN_SOURCE.test(source))
  );
}

/** A match that is interrupted may leave the library's caches half updated, so the next one compiles anew. */
export function interruptible<Program, Result>(
  first: Program,
  compile: () => Program,
  match: (program: Program, text: string) => Result,
): (text: string) => Result {
  let idle: Program | undefined = first;
  return (text) => {
    const program = idle ?? compile();
    idle = undefined;
    const result = match(program, text);
    idle = program;
    return result;
  };
}

/** Go's error for one of the library. Other errors are returned unchanged. */
export function patternError(error: unknown, source: string): unknown {
  if (error instanceof RE2JSCompileException) return tooLarge(source);
  if (!(error instanceof RE2JSSyntaxException)) return error;
  // If the library reports no fragment, Go reports the whole expression, or '' for a trailing backslash.
  const place = error.input ?? (error.error.startsWith('trailing') ? '' : source);
  return new PatternError(`error parsing regexp: ${error.error}: \`${place}\``);
}

/** Go's error for an oversized pattern. */
export function tooLarge(source: string): PatternError {
  return new PatternError(`error parsing regexp: expression too large: \`${source.slice(0, 64)}\``);
}

function compiledSet(source: string): RE2Set {
  // Unlike `RE2JS.compile`, a set builds no one-pass tables for an anchored pattern. They can take 8 MiB and 70 ms.
  const set = new RE2Set(RE2Set.UNANCHORED, 0, CACHE_BYTES.base + CACHE_BYTES.perCharacter * source.length);
  try {
    set.add(source);
    set.compile();
  } catch (error) {
    throw patternError(error, source);
  }
  if (set.prog.numInst() > MAX_INSTRUCTIONS) throw tooLarge(source);
  return set;
}
