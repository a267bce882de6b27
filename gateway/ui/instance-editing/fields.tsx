/** Form fields of the instance pages. */

import { useId } from 'preact/hooks';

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

export type Pairs = readonly (readonly [key: string, value: string])[];

/** Ignores pairs that were left blank. */
export function metaOf(pairs: Pairs): Record<string, string> {
  return Object.fromEntries(
    pairs.filter((pair) => pair.join('') !== '').map(([key, value]) => [key.trim(), value]),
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
          <input
            aria-label={`Value of ${key || `key ${at + 1}`}`}
            placeholder="value"
            value={value}
            spellcheck={false}
            onInput={(event) => change(pairs.with(at, [key, event.currentTarget.value]))}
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
