/**
 * Compiles the pattern of a template in a log entry or snapshot. Releases up to 0.11.0 use re2js 2.10, and an entry must be
 * stored or refused alike on every server and at every replay. The two differences from that version are undone here.
 */

import { PatternError } from '../../lib/filter/pattern.ts';
import { compileGroups, type Groups } from '../../lib/filter/template-pattern.ts';

/** @returns undefined for a pattern that is stored, but cannot be compiled */
export type CompileStored = (source: string) => Groups | undefined;

/** Quoted text, an escape, a class, flags, and then the start or end of a group. */
const TOKEN =
  /\\Q.*?(?:\\E|$)|\\.|\[\^?\]?(?:\[:\^?[a-z]+:\]|\\.?|[^\]\\])*\]?|\(\?[\w-]*\)|(\((?:\?P?<\w*>|\?[\w-]*:)?)|(\))/gs;
/** The library now refuses more than 250. */
const KEPT_DEPTH = 200;

/** A snapshot's templates were all accepted once. */
export const compileRestored: CompileStored = (source) => {
  const groups = attempt(source);
  return groups instanceof PatternError ? undefined : groups;
};

/** @throws PatternError if the entry is refused */
export const compileLogged: CompileStored = (source) => {
  const groups = attempt(source);
  // 2.10 has no limit on the depth of groups, so only another mistake refuses the entry.
  const isDeep = groups instanceof PatternError && groups.message.includes('nests too deeply');
  const shallow = isDeep ? flattened(source) : source;
  const result = isDeep ? attempt(shallow) : groups;
  if (result instanceof PatternError) throw groups;
  // 2.10 takes `[:]` within a class for an unknown class name, as every version does `[:x:]`.
  if (shallow.includes('[:]') && attempt(shallow.replaceAll('[:]', '[:x:]')) instanceof PatternError)
    throw new PatternError('error parsing regexp: invalid character class range: `[:]`');
  return isDeep ? undefined : result;
};

function attempt(source: string): Groups | PatternError {
  try {
    return compileGroups(source);
  } catch (thrown) {
    if (thrown instanceof PatternError) return thrown;
    throw thrown;
  }
}

/** Moves the contents of deep groups out of them. The meaning changes, but mistakes and the number of captures remain. */
function flattened(source: string): string {
  let depth = 0;
  return source.replace(TOKEN, (token, start?: string, end?: string) => {
    if (start !== undefined) return ++depth > KEPT_DEPTH ? `${start})|` : token;
    return end !== undefined && depth-- > KEPT_DEPTH ? '(?:)' : token;
  });
}
