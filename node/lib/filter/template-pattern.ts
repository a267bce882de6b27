/** The regular expressions of query templates, which capture groups. */

import { RE2JS, RE2JSSyntaxException } from 're2js';
import {
  MAX_INSTRUCTIONS,
  MAX_SOURCE_LENGTH,
  refuseCostlyPattern,
  syntaxError,
  tooLarge,
} from './pattern.ts';

/** In the worst case, each input character copies every group. */
const MAX_GROUPS = 32;
/** Capture groups are only applied to names, so longer inputs never match. */
const MAX_GROUPED_LENGTH = 1024;
/**
 * For an anchored program of under 1,000 instructions, the library builds one-pass tables, which can take 8 MiB. Behind
 * this alternative, which matches nothing, no program is anchored.
 */
const NO_MATCH_OR = '\\b\\B|';

/** Returns the whole match followed by each group ('' for unmatched groups). */
export type Groups = (text: string) => readonly string[] | undefined;

/** Servers call this when they apply the log, so the limits are part of the stored format. @throws PatternError */
export function compileGroups(source: string): Groups {
  if (source.length > MAX_SOURCE_LENGTH) throw tooLarge(source);
  const unanchored = compiled(NO_MATCH_OR + source);
  // The alternative must change no error and count against no limit. Near the size limit, no tables are built.
  const pattern =
    unanchored instanceof RE2JS && unanchored.programSize() < MAX_INSTRUCTIONS / 2
      ? unanchored
      : compiled(source);
  if (!(pattern instanceof RE2JS)) throw syntaxError(pattern, source);
  if (pattern.programSize() > MAX_INSTRUCTIONS || pattern.groupCount() > MAX_GROUPS) throw tooLarge(source);
  return (text) =>
    text.length > MAX_GROUPED_LENGTH
      ? undefined
      : pattern.exec(text)?.map((group: string | undefined) => group ?? '');
}

/** @throws PatternError if `compileGroups` would take too long */
export function refuseCostlyGroups(source: string): void {
  refuseCostlyPattern(source);
  // A pattern at the limit of nesting has no room for the alternative, and would get the tables.
  const unanchored = compiled(NO_MATCH_OR + source);
  if (!(unanchored instanceof RE2JS) && unanchored.error.includes('nests too deeply'))
    throw syntaxError(unanchored, source);
}

function compiled(source: string): RE2JS | RE2JSSyntaxException {
  try {
    return RE2JS.compile(source);
  } catch (error) {
    if (error instanceof RE2JSSyntaxException) return error;
    throw error;
  }
}
