/** Describes a key's value, or its change, for the plan. */

import { isUtf8 } from 'node:buffer';
import { structuredPatch } from 'diff';
import type { Step } from '../../../../shared/apply/plan.ts';
import { hideSecrets } from '../../../../shared/instances/passwords.ts';

const MAX_DIFF_LINES = 200;
const MAX_LINE_LENGTH = 1000;

/** An undefined side means that the key is added or removed. */
export function valueChange(
  before: Buffer | undefined,
  after: Buffer | undefined,
  isHidden: boolean,
): Pick<Step, 'details' | 'diff'> {
  const sides = [before, after].filter((side) => side !== undefined);
  const summary = after ? [`new value of ${after.length} bytes`] : [];
  if (isHidden) return { details: summary };
  if (!sides.every((side) => isUtf8(side)) || !sides.some((side) => side.subarray(0, -1).includes('\n')))
    return { details: [sides.map(inline).join(' -> ')] };
  return { details: summary, diff: diffOf(before?.toString() ?? '', after?.toString() ?? '') };
}

function inline(value: Buffer): string {
  if (!isUtf8(value)) return `${value.length} binary bytes, base64 ${shortened(value.toString('base64'))}`;
  return JSON.stringify(shortened(value.toString()));
}

function diffOf(before: string, after: string): string[] {
  const signed = (sign: string, text: string): string[] =>
    text === ''
      ? []
      : text
          .replace(/\n$/, '')
          .split('\n')
          .map((line) => sign + line);
  const patch =
    before && after
      ? structuredPatch('', '', before, after, '', '', { context: 2, maxEditLength: MAX_DIFF_LINES })
      : undefined;
  const lines = patch?.hunks.flatMap((hunk) => [`@@ line ${hunk.newStart}`, ...hunk.lines]) ?? [
    ...signed('-', before),
    ...signed('+', after),
  ];
  const omitted = lines.length - MAX_DIFF_LINES;
  const shown = lines.slice(0, MAX_DIFF_LINES).map((line) => shortened(line).replaceAll('\r', '\\r'));
  return omitted > 0 ? [...shown, `... and ${omitted} more lines`] : shown;
}

function shortened(text: string): string {
  const shown = hideSecrets(text.slice(0, 2 * MAX_LINE_LENGTH));
  return shown.length > MAX_LINE_LENGTH
    ? `${shown.slice(0, MAX_LINE_LENGTH)}… (${text.length} characters)`
    : shown;
}
