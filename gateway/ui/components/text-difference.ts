/** Line diffs and three-way merges. */

import { diffLines, structuredPatch } from 'diff';

const CONTEXT_LINES = 2;
/** The diff gives up beyond this edit distance. */
const MAX_EDITS = 400;
const SIGNS = ['+', '-', ' '] as const;

export interface Line {
  readonly sign: (typeof SIGNS)[number];
  /** The line number in the old text for a removed line, otherwise in the new text. */
  readonly number: number;
  readonly text: string;
  /** The character range that differs from the corresponding line. */
  readonly from: number;
  readonly to: number;
}

/** Returns hunks with context lines, or undefined if the texts differ too much. */
export function hunksBetween(before: string, after: string): Line[][] | undefined {
  const options = { context: CONTEXT_LINES, maxEditLength: MAX_EDITS };
  return structuredPatch('', '', before, after, '', '', options)?.hunks.map(
    ({ oldStart, newStart, lines }) => {
      let [old, now] = [oldStart, newStart];
      // A `\` line marks a missing final newline. It is a change only if exactly one side has it.
      const isFinalNewlineChanged = lines.filter((line) => line[0] === '\\').length === 1;
      const numbered = lines.flatMap((line, i): Line[] => {
        const sign = SIGNS.find((each) => each === line[0]);
        if (sign === undefined) return [];
        const number = sign === '-' ? old : now;
        if (sign !== '+') old++;
        if (sign !== '-') now++;
        const isCut = isFinalNewlineChanged && sign !== ' ' && lines[i + 1]?.[0] === '\\';
        return [{ sign, number, text: line.slice(1) + (isCut ? ' (no final newline)' : ''), from: 0, to: 0 }];
      });
      return withMarks(numbered);
    },
  );
}

/** Highlights the changed characters in lines that were replaced one for one. */
function withMarks(lines: readonly Line[]): Line[] {
  const marked = [...lines];
  for (let start = 0; start < lines.length;) {
    const old = runLength(lines, start, '-');
    const now = runLength(lines, start + old, '+');
    for (let i = start; old === now && i < start + old; i++) {
      const [a, b] = [lines[i], lines[i + old]];
      if (a === undefined || b === undefined) break;
      const from = commonStart(a.text, b.text);
      const same = commonStart(reversed(a.text.slice(from)), reversed(b.text.slice(from)));
      marked[i] = { ...a, from, to: a.text.length - same };
      marked[i + old] = { ...b, from, to: b.text.length - same };
    }
    start += old + now || 1;
  }
  return marked;
}

function runLength(lines: readonly Line[], start: number, sign: Line['sign']): number {
  const end = lines.findIndex((line, i) => i >= start && line.sign !== sign);
  return (end === -1 ? lines.length : end) - start;
}

function commonStart(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return length;
}

function reversed(text: string): string {
  return text.split('').reverse().join('');
}

/** The replacement for a range of lines. */
interface Edit {
  /** The zero-based line range in the old text. `to` is exclusive. */
  readonly from: number;
  readonly to: number;
  readonly text: string;
}

/** A three-way merge. Returns undefined if the changes conflict or the texts differ too much. */
export function mergeTexts(base: string, theirs: string, mine: string): string | undefined {
  const [theirEdits, own] = [editsOf(base, theirs), editsOf(base, mine)];
  if (theirEdits === undefined || own === undefined) return undefined;
  const lines = base.match(/[^\n]*\n|[^\n]+$/g) ?? [];
  let text = '';
  let end = -1;
  for (const edit of [...theirEdits, ...own].sort((a, b) => a.from - b.from)) {
    // Adjacent edits also conflict, because one may depend on the lines that the other changes.
    if (edit.from <= end) return undefined;
    text += lines.slice(Math.max(0, end), edit.from).join('') + edit.text;
    end = edit.to;
  }
  return text + lines.slice(Math.max(0, end)).join('');
}

function editsOf(before: string, after: string): Edit[] | undefined {
  const parts = diffLines(before, after, { maxEditLength: MAX_EDITS });
  const edits: Edit[] = [];
  let at = 0;
  for (const { added, removed, count = 0, value } of parts ?? []) {
    const last = edits.at(-1);
    if (added && last?.to === at) edits[edits.length - 1] = { ...last, text: value };
    else if (added) edits.push({ from: at, to: at, text: value });
    else if (removed) edits.push({ from: at, to: at + count, text: '' });
    if (!added) at += count;
  }
  return parts && edits;
}
