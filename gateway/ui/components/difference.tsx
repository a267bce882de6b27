/** Renders a line diff of two texts. */

import { useMemo, useState } from 'preact/hooks';
import { pluralize } from '../format.ts';
import { Scroll } from './scroll.tsx';
import { hunksBetween, type Line } from './text-difference.ts';

const MAX_LINES = 400;
/** Longer lines are truncated to this length, starting shortly before the first difference. */
const MAX_CHARACTERS = 240;
const CHARACTERS_BEFORE = 60;

export function Difference({ label, before, after }: { label: string; before: string; after: string }) {
  const hunks = useMemo(() => hunksBetween(before, after), [before, after]);
  const lines = hunks?.flat();
  if (lines?.length === 0) return null;
  const isCut = !lines || lines.length > MAX_LINES || lines.some(({ text }) => text.length > MAX_CHARACTERS);
  return (
    <>
      {hunks ? <Hunks label={label} hunks={hunks} /> : <p class="quiet">Too many changes to compare.</p>}
      {isCut && before !== '' && <FullText title="Old text in full" label={label} text={before} />}
      {isCut && after !== '' && <FullText title="New text in full" label={label} text={after} />}
    </>
  );
}

function FullText({ title, label, text }: { title: string; label: string; text: string }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <div class="full-text">
      <button class="plain" type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        {title}
      </button>
      {isOpen && <textarea aria-label={`${label}: ${title}`} readOnly rows={12} value={text} />}
    </div>
  );
}

function Hunks({ label, hunks }: { label: string; hunks: readonly Line[][] }) {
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
