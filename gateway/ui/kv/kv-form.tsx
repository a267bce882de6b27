/** The form for a key's value and flags, with validation messages. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { CodeField } from '../components/code-field.tsx';
import { Scroll } from '../components/scroll.tsx';
import { byteSize } from '../format.ts';
import { checkDraft, convertDraft, type Draft, draftOf } from './kv-editing.ts';
import { hexDump, jsonProblem, type ValueFormat } from './kv-value.ts';

const DUMP_BYTES = 4096;
const FORMS: Readonly<Record<ValueFormat, string>> = {
  json: 'Minified JSON',
  text: 'Text',
  crlf: 'Text with CRLF',
  base64: 'Base64',
};

export interface KvFormProps {
  readonly draft: Draft;
  readonly change: (draft: Draft) => void;
  readonly save: () => void;
  /** Whether the value is expected to be JSON. If so, syntax errors show a warning. */
  readonly isJson: boolean;
  readonly isReadOnly?: boolean;
  /** Fields before the value. */
  readonly above?: ComponentChildren;
  /** The buttons. */
  readonly actions: ComponentChildren;
  /** A preview of the effect of saving. */
  readonly children?: ComponentChildren;
}

export function KvForm({
  draft,
  change,
  save,
  isJson,
  isReadOnly = false,
  above,
  actions,
  children,
}: KvFormProps) {
  const checked = checkDraft(draft);
  const forms = (['json', 'text', 'crlf', 'base64'] as const).filter((form) => convertDraft(draft, form));
  /** The format that has altered pasted text. */
  const [alteredBy, setAlteredBy] = useState<ValueFormat>();
  const onPaste = (event: ClipboardEvent) => {
    const pasted = event.clipboardData?.getData('text') ?? '';
    if (isReadOnly || pasted === '' || draft.form === 'base64') return;
    const { selectionEnd, selectionStart } = event.target as HTMLTextAreaElement;
    const isWhole = selectionEnd - selectionStart === draft.text.length;
    if (isKept(pasted, draft.form) && !(isWhole && draft.form === 'json')) return;
    setAlteredBy(isWhole ? undefined : draft.form);
    if (!isWhole) return;
    event.preventDefault();
    change(draftOf(new TextEncoder().encode(pasted), draft.flags));
  };
  const problem =
    isJson && (draft.form === 'text' || draft.form === 'crlf') ? jsonProblem(draft.text) : undefined;
  return (
    <form
      class="kv-form"
      onSubmit={(event) => {
        event.preventDefault();
        save();
      }}
      onKeyDown={(event) => {
        if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return;
        event.preventDefault();
        save();
      }}
    >
      {above}
      {draft.form === 'base64' && 'bytes' in checked && <Bytes bytes={checked.bytes} />}
      <div class="field" onPaste={onPaste}>
        <label class="unseen" for="value">
          Value
        </label>
        <CodeField
          id="value"
          text={draft.text}
          isReadOnly={isReadOnly}
          change={(text) => change({ ...draft, text })}
        />
      </div>
      <div class="kv-about">
        {actions}
        <span class="quiet size">{'bytes' in checked && byteSize(checked.bytes.length)}</span>
        {problem !== undefined && (
          <span class="warning" role="status">
            Invalid JSON: {problem}
          </span>
        )}
        <label>
          <span class="quiet">as</span>
          <select
            id="form"
            value={draft.form}
            onChange={({ currentTarget: { value } }) => {
              const form = forms.find((each) => each === value);
              change((form && convertDraft(draft, form)) ?? draft);
            }}
          >
            {forms.map((form) => (
              <option key={form} value={form}>
                {FORMS[form]}
              </option>
            ))}
          </select>
        </label>
        <label>
          <span class="quiet">Flags</span>
          <input
            id="flags"
            readOnly={isReadOnly}
            inputMode="numeric"
            size={Math.max(4, draft.flags.length + 1)}
            autocomplete="off"
            value={draft.flags}
            onInput={(event) => change({ ...draft, flags: event.currentTarget.value.trim() })}
          />
        </label>
      </div>
      {alteredBy === draft.form && (
        <p class="note warning" role="status">
          The pasted text takes the format of the rest, “{FORMS[draft.form]}”. To store text as it is, paste
          it over the whole value.
        </p>
      )}
      {'problem' in checked && (
        <p class="problem" role="alert">
          {checked.problem}
        </p>
      )}
      {children}
    </form>
  );
}

/** Whether the format stores pasted text as it is. A text area turns every line ending into LF. */
function isKept(pasted: string, form: ValueFormat): boolean {
  if (form === 'json') return !/\s/.test(pasted);
  return !(form === 'crlf' ? /\r(?!\n)|(?<!\r)\n/ : /\r/).test(pasted);
}

/** A hex dump of a binary value. */
function Bytes({ bytes }: { bytes: Uint8Array }) {
  return (
    <div>
      <p class="quiet">
        The value is binary, or has mixed line endings{bytes.length > DUMP_BYTES && ' (preview truncated)'}.
        Edit it as base64 below.
      </p>
      <Scroll label="Value in hexadecimal">
        <pre class="dump">{hexDump(bytes, DUMP_BYTES)}</pre>
      </Scroll>
    </div>
  );
}
