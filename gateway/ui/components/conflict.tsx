/** Shows both sides of a concurrent change, and the ways to resolve it. */

import type { ComponentChildren } from 'preact';
import { Difference } from './difference.tsx';

/** One field of the edited object, as text. '' is an unset field. */
export interface ConflictField {
  readonly name: string;
  /** The value that the form showed. */
  readonly base: string;
  readonly theirs: string;
  readonly mine: string;
}

interface ConflictProps {
  /** `the key was changed` */
  readonly event: string;
  /** Fields that neither side changed are left out. */
  readonly fields: readonly ConflictField[];
  /** The buttons by label. The first one is the recommended one. */
  readonly choices: Readonly<Record<string, (() => void) | undefined>>;
  readonly children?: ComponentChildren;
}

export function Conflict({ event, fields, choices, children }: ConflictProps) {
  const contested = fields.filter(({ base, mine, theirs }) => new Set([base, mine, theirs]).size === 3);
  return (
    <section class="conflict" aria-label="Concurrent change">
      <div class="note warning" role="alert">
        <div>
          <strong>Not saved: {event} while you were editing</strong>
          <p>
            {contested.length > 0 && `Both of you changed ${contested.map(({ name }) => name).join(', ')}. `}
            {children}
          </p>
        </div>
        <div class="actions">
          {Object.entries(choices).map(
            ([label, choose], at) =>
              choose && (
                <button key={label} class={at === 0 ? 'primary' : ''} type="button" onClick={choose}>
                  {label}
                </button>
              ),
          )}
        </div>
      </div>
      <div class="sides">
        <Side title="Their changes" side="theirs" fields={fields} />
        <Side title="Your changes" side="mine" fields={fields} />
      </div>
    </section>
  );
}

function Side({
  title,
  side,
  fields,
}: {
  title: string;
  side: 'theirs' | 'mine';
  fields: readonly ConflictField[];
}) {
  const changed = fields.filter((field) => field[side] !== field.base);
  return (
    <div>
      <strong>{title}</strong>
      {changed.length === 0 && <p class="quiet">None in the fields of this form.</p>}
      {changed.map(({ name, base, [side]: after }) =>
        /\n|.{80}/.test(base + after) ? (
          <div key={name}>
            <p>{name}:</p>
            <Difference label={`${title} to ${name}`} before={base} after={after} />
          </div>
        ) : (
          <p key={name}>
            {name}: <code>{base || '(none)'}</code> → <code>{after || '(none)'}</code>
          </p>
        ),
      )}
    </div>
  );
}
