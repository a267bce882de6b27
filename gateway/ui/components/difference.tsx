/** Renders a line diff of two texts. */

import { useMemo } from 'preact/hooks';
import { pluralize } from '../format.ts';
import { Scroll } from './scroll.tsx';
import { hunksBetween, type Line } from './text-difference.ts';

const MAX_LINES = 400;
/** Longer lines are truncated to this length, starting shortly before the first difference. */
const MAX_CHARACTERS = 240;
const CHARACTERS_BEFORE = 60;

export function Difference({ label, before, after }: { label: string; before: string; after: string }) {
  const hunks = useMemo(() => hunksBetween(before, after), [before, after]);
  if (hunks === undefined) return <p class="quiet">Too many changes to show.</p>;
  if (hunks.length === 0) return null;
  const lines = hunks.flat().length;
  let remainingLines = MAX_LINES;
  return (
    <Scroll label={label}>
      <table class="difference">
        {hunks.map((hunk) => {
          const shown = hunk.slice(0, Math.max(0, remainingLines));
          remainingLines -= hunk.length;
          return (
            <tbody key={`${hunk[0]?.sign}${hunk[0]?.number}`}>
              {shown.map((line) => (
                <DifferenceLine key={`${line.sign}${line.number}`} line={line} />
              ))}
            </tbody>
          );
        })}
      </table>
      {lines > MAX_LINES && <p class="quiet">{pluralize(lines - MAX_LINES, 'more line')}</p>}
    </Scroll>
  );
}

const WORDS = { '+': 'new', '-': 'old', ' ': '' } as const;

function DifferenceLine({ line: { sign, number, text, from, to } }: { line: Line }) {
  const start = text.length > MAX_CHARACTERS ? Math.max(0, from - CHARACTERS_BEFORE) : 0;
  const end = start + MAX_CHARACTERS;
  return (
    <tr class={WORDS[sign]}>
      <td class="number">{number}</td>
      <td>
        <span aria-hidden="true">{sign === '-' ? '−' : sign}</span>
        <span class="unseen">{WORDS[sign]}</span>
      </td>
      <td>
        {start > 0 && '…'}
        {text.slice(start, from)}
        {to > from && <mark>{text.slice(from, Math.min(to, end))}</mark>}
        {text.slice(to, Math.max(to, end))}
        {end < text.length && '…'}
      </td>
    </tr>
  );
}
