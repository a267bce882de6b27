/** The regular expressions of query templates, which capture groups. */

import { RE2JS } from 're2js';
import { withinDeadline } from '../deadline.ts';
import { interruptible, MAX_SOURCE_LENGTH, PatternError, patternError, tooLarge } from './pattern.ts';

/** Lower than a filter's, because a template is compiled without a deadline. */
const MAX_INSTRUCTIONS = 5000;
/** In the worst case, each input character copies every group. */
const MAX_GROUPS = 32;
/** Capture groups are only applied to names, so longer inputs never match. */
const MAX_GROUPED_LENGTH = 1024;
/** Up to these sizes a match needs no deadline, which would cost more than the rest of a DNS query. */
const SMALL = { instructions: 200, nameLength: 128 };
/**
 * For an anchored program of under 1,000 instructions, the library builds one-pass tables, which can take 8 MiB. Behind
 * this alternative, which matches nothing, no program is anchored.
 */
const NO_MATCH_OR = '\\b\\B|';

/**
 * Returns the whole match followed by each group ('' for unmatched groups).
 *
 * @throws PatternError at the deadline
 */
export type Groups = (text: string) => readonly string[] | undefined;

/**
 * Servers call this when they apply the log, so the limits are part of the stored format, and it has no deadline.
 *
 * @throws PatternError
 */
export function compileGroups(source: string): Groups {
  const program = programOf(source);
  const isSmall = program.programSize() <= SMALL.instructions;
  const groupsOf = interruptible(
    program,
    () => programOf(source),
    (each, text) => each.exec(text)?.map((group: string | undefined) => group ?? ''),
  );
  /** One request renders its name several times, for authorization too. */
  let last: { readonly text: string; readonly groups: ReturnType<Groups> } | undefined;
  const tooSlow = () => new PatternError('matching takes too long');
  return (text) => {
    if (text.length > MAX_GROUPED_LENGTH) return undefined;
    if (isSmall && text.length <= SMALL.nameLength) return groupsOf(text);
    if (last?.text !== text) last = { text, groups: withinDeadline(() => groupsOf(text), tooSlow) };
    return last.groups;
  };
}

function programOf(source: string): RE2JS {
  if (source.length > MAX_SOURCE_LENGTH) throw tooLarge(source);
  const unanchored = compiled(NO_MATCH_OR + source);
  // The alternative must change no error and count against no limit. Near the size limit, no tables are built.
  const program =
    unanchored instanceof RE2JS && unanchored.programSize() < MAX_INSTRUCTIONS / 2
      ? unanchored
      : compiled(source);
  if (!(program instanceof RE2JS)) throw program;
  if (program.programSize() > MAX_INSTRUCTIONS || program.groupCount() > MAX_GROUPS) throw tooLarge(source);
  return program;
}

function compiled(source: string): RE2JS | PatternError {
  try {
    return RE2JS.compile(source);
  } catch (thrown) {
    const error = patternError(thrown, source);
    if (error instanceof PatternError) return error;
    throw error;
  }
}
