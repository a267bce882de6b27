/** Compares versions of a key in one format, so that a diff shows what differs and not how it is displayed. */

import type { ConflictField } from '../components/conflict.tsx';
import { Difference } from '../components/difference.tsx';
import { capitalized } from '../components/unread.tsx';
import { convertDraft, type Draft, plainFlags } from './kv-editing.ts';

/** The value, its line endings and its flags. @param mine decides the format if the others fit it */
export function comparedFields(base: Draft, theirs: Draft, mine: Draft): ConflictField[] {
  const drafts = [base, theirs, mine];
  const forms = [mine.form, 'text', 'base64'] as const;
  const common = forms.find((each) => drafts.every((draft) => convertDraft(draft, each))) ?? mine.form;
  const field = (name: string, textOf: (draft: Draft) => string): ConflictField => ({
    name,
    base: textOf(base),
    theirs: textOf(theirs),
    mine: textOf(mine),
  });
  return [
    field(
      common === 'base64' ? 'value (base64)' : 'value',
      (draft) => (convertDraft(draft, common) ?? draft).text,
    ),
    field('line endings', ({ form }) => (form === 'crlf' ? 'CRLF' : 'LF')),
    field('flags', plainFlags),
  ];
}

export function KeyDifference({ label, before, after }: { label: string; before: Draft; after: Draft }) {
  return comparedFields(before, before, after).map(({ name, base, mine }, at) =>
    at === 0 ? (
      <Difference key={name} label={label} before={base} after={mine} />
    ) : (
      base !== mine && (
        <p key={name}>
          {capitalized(name)} {base} → {mine}
        </p>
      )
    ),
  );
}
