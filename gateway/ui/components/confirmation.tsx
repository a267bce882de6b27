/** Asks before an irreversible action. The page renders the dialog, so its words and its action follow live data. */

import type { ComponentChildren } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { Dialog } from './dialogs.tsx';

export interface ConfirmationProps {
  readonly title: string;
  readonly text: string;
  readonly warnings?: readonly string[] | undefined;
  /** The label of the confirming button. */
  readonly verb: string;
  /** The words still depend on a read. Until it ends, they are not shown and nothing can be confirmed. */
  readonly isLoading?: boolean;
  /** Identifies what the user has reviewed outside the dialog. */
  readonly version?: string | number;
  /** Inputs that the action needs. With them, Enter confirms. */
  readonly fields?: ComponentChildren;
  readonly isInvalid?: boolean;
  readonly act: () => void;
}

/** `disarmed`: cancelled after the dialog had changed. */
export type Decision = 'confirmed' | 'cancelled' | 'disarmed';

/** Open while mounted. Any change of its words or version disarms it, so that nobody confirms what they have not read. */
export function Confirmation(props: ConfirmationProps & { readonly close: (decision: Decision) => void }) {
  const { title, text, warnings = [], verb, isLoading, version, fields, isInvalid, act, close } = props;
  const effect = JSON.stringify([title, text, warnings, verb, version]);
  const reviewed = useRef<string>(undefined);
  if (!isLoading) reviewed.current ??= effect;
  const isArmed = !isLoading && effect === reviewed.current;
  const hasChanged = !isLoading && !isArmed;
  const buttons = [
    <button key="cancel" type="submit" value="cancel" formNoValidate autofocus={!fields}>
      Cancel
    </button>,
    <button
      key="yes"
      class={fields ? 'primary' : 'danger'}
      type="submit"
      value="yes"
      disabled={!isArmed || isInvalid}
    >
      {verb}
    </button>,
  ];
  return (
    <Dialog
      title={title}
      onClose={(choice) => {
        if (choice !== 'yes' || !isArmed) return close(hasChanged ? 'disarmed' : 'cancelled');
        close('confirmed');
        act();
      }}
    >
      <p role="status">{isLoading ? 'Checking the effect…' : text}</p>
      {[...warnings, ...(hasChanged ? [CHANGED] : [])].map((warning) => (
        <p key={warning} class="note warning" role="alert">
          {warning}
        </p>
      ))}
      {fields}
      <div class="actions">{fields ? buttons.reverse() : buttons}</div>
    </Dialog>
  );
}

const CHANGED = 'This has changed since the dialog opened. Cancel, and review it first.';

interface ConfirmButtonProps extends ConfirmationProps {
  /** Defaults to the verb. */
  readonly label?: string;
  readonly class?: string;
  readonly disabled?: boolean;
}

/** A button that opens a `Confirmation`. It must not be inside a form. */
export function ConfirmButton({ label, class: look = 'danger', disabled, ...dialog }: ConfirmButtonProps) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button class={look} type="button" disabled={disabled} onClick={() => setOpen(true)}>
        {label ?? dialog.verb}
      </button>
      {isOpen && <Confirmation {...dialog} close={() => setOpen(false)} />}
    </>
  );
}
