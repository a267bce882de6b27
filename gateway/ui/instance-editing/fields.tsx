/** Form fields of the instance pages. */

import { useId, useRef } from 'preact/hooks';
import type { Pairs } from './edits.ts';

interface TextFieldProps {
  readonly label: string;
  readonly name: string;
  readonly value: string;
  readonly change: (value: string) => void;
  readonly placeholder?: string;
  readonly problem?: string | undefined;
  readonly isReadOnly?: boolean;
}

export function TextField({ label, change, problem, isReadOnly = false, ...input }: TextFieldProps) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input
        {...input}
        id={id}
        type="text"
        readOnly={isReadOnly}
        autocomplete="off"
        spellcheck={false}
        aria-invalid={problem !== undefined}
        aria-describedby={problem && `${id}-problem`}
        onInput={(event) => change(event.currentTarget.value)}
      />
      {problem !== undefined && (
        <p class="problem" id={`${id}-problem`} role="alert">
          {problem}
        </p>
      )}
    </div>
  );
}

interface SelectFieldProps extends Pick<TextFieldProps, 'label' | 'name' | 'value' | 'change'> {
  readonly options: readonly (readonly [value: string, label: string])[];
}

export function SelectField({ label, change, options, ...select }: SelectFieldProps) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select {...select} id={id} onChange={(event) => change(event.currentTarget.value)}>
        {options.map(([value, text]) => (
          <option key={value} value={value}>
            {text}
          </option>
        ))}
      </select>
    </div>
  );
}

export function MetaFields({
  legend,
  pairs,
  change,
}: {
  legend: string;
  pairs: Pairs;
  change: (pairs: Pairs) => void;
}) {
  return (
    <fieldset class="meta-fields">
      <legend>{legend}</legend>
      {pairs.map(([key, value], at) => (
        <div key={at}>
          <input
            aria-label={`Key ${at + 1}`}
            placeholder="key"
            value={key}
            spellcheck={false}
            onInput={(event) => change(pairs.with(at, [event.currentTarget.value, value]))}
          />
          <MetaValue
            label={`Value of ${key || `key ${at + 1}`}`}
            value={value}
            change={(text) => change(pairs.with(at, [key, text]))}
          />
          <button
            type="button"
            aria-label={`Remove ${key || `key ${at + 1}`}`}
            onClick={() => change(pairs.toSpliced(at, 1))}
          >
            Remove
          </button>
        </div>
      ))}
      <button type="button" onClick={() => change([...pairs, ['', '']])}>
        Add key
      </button>
    </fieldset>
  );
}

/** An input would remove line breaks, and a text area turns CRLF into LF. */
function MetaValue({ label, value, change }: Pick<TextFieldProps, 'label' | 'value' | 'change'>) {
  const lineBreak = useRef<string>(undefined);
  lineBreak.current = /\r\n?|\n/.exec(value)?.[0] ?? lineBreak.current;
  const props = {
    'aria-label': label,
    placeholder: 'value',
    value: value.replace(/\r\n?/g, '\n'),
    spellcheck: false,
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) =>
      change(currentTarget.value.replaceAll('\n', lineBreak.current ?? '')),
  };
  return lineBreak.current === undefined ? <input {...props} /> : <textarea rows={3} {...props} />;
}
