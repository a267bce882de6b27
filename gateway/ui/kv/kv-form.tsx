/** The form for a key's value and flags, with validation messages. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { CodeField } from '../components/code-field.tsx';
import { Scroll } from '../components/scroll.tsx';
import { byteSize } from '../format.ts';
import { checkDraft, convertDraft, type Draft } from './kv-editing.ts';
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
  const [hasPastedCrlf, setPastedCrlf] = useState(false);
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
      <div
        class="field"
        onPaste={({ clipboardData }) =>
          clipboardData?.getData('text').includes('\r\n') && setPastedCrlf(true)
        }
      >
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
      {hasPastedCrlf && draft.form === 'text' && (
        <p class="note warning" role="status">
          The pasted text had Windows line endings. To store those, choose “{FORMS.crlf}”.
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

/** A hex dump of a binary value. */
function Bytes({ bytes }: { bytes: Uint8Array }) {
  return (
    <div>
      <p class="quiet">
        Binary value{bytes.length > DUMP_BYTES && ' (preview truncated)'}. Edit it as base64 below.
      </p>
      <Scroll label="Value in hexadecimal">
        <pre class="dump">{hexDump(bytes, DUMP_BYTES)}</pre>
      </Scroll>
    </div>
  );
}
