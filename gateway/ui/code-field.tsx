/** A text area with line numbers and syntax highlighting. */

import { partsOf } from './highlight.ts';

/** Longer texts are not highlighted, because every keystroke renders the whole text again. */
const MOST_CHARACTERS = 100_000;
const MOST_LINES = 1500;

export interface CodeFieldProps {
  readonly id: string;
  readonly text: string;
  readonly change: (text: string) => void;
}

/**
 * A text area with transparent text lies on top of a highlighted copy. Both wrap lines identically, and the
 * copy determines their size.
 */
export function CodeField({ id, text, change }: CodeFieldProps) {
  const lines = text.length > MOST_CHARACTERS ? [] : text.split('\n');
  const isDrawn = lines.length > 0 && lines.length <= MOST_LINES;
  return (
    <div class={isDrawn ? 'code' : 'code long'}>
      {isDrawn && (
        <pre aria-hidden="true">
          {lines.map((line, i) => (
            <span key={i} class="code-line">
              {partsOf(line).map(({ kind, text: part }) =>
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
        value={text}
        onInput={(event) => change(event.currentTarget.value)}
      />
    </div>
  );
}
