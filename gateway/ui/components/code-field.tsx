/** A text area with line numbers and syntax highlighting. */

import { tokenizeLine } from './highlight.ts';

/** Longer texts are not highlighted, because every keystroke renders the whole text again. */
const MAX_CHARACTERS = 100_000;
const MAX_LINES = 1500;

export interface CodeFieldProps {
  readonly id: string;
  readonly text: string;
  readonly isReadOnly?: boolean;
  readonly change: (text: string) => void;
}

/**
 * A text area with transparent text lies on top of a highlighted copy. Both wrap lines identically, and the
 * copy determines their size.
 */
export function CodeField({ id, text, isReadOnly = false, change }: CodeFieldProps) {
  const lines = text.length > MAX_CHARACTERS ? [] : text.split('\n');
  const isHighlighted = lines.length > 0 && lines.length <= MAX_LINES;
  return (
    <div class={isHighlighted ? 'code' : 'code long'}>
      {isHighlighted && (
        <pre aria-hidden="true">
          {lines.map((line, i) => (
            <span key={i} class="code-line">
              {tokenizeLine(line).map(({ kind, text: part }) =>
                kind === undefined ? part : <span class={`code-${kind}`}>{part}</span>,
              )}
              {'\n'}
            </span>
          ))}
        </pre>
      )}
      <textarea
        id={id}
        spellcheck={false}
        autocomplete="off"
        autocapitalize="off"
        readOnly={isReadOnly}
        value={text}
        onInput={(event) => change(event.currentTarget.value)}
      />
    </div>
  );
}
