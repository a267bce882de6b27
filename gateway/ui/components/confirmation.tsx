/** Asks before an irreversible action. The page renders the dialog, so its words and its action follow live data. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { Dialog } from './dialogs.tsx';

export interface ConfirmationProps {
  readonly title: string;
  readonly text: string;
  /** Follows the text. */
  readonly children?: ComponentChildren;
  /** The label of the confirming button. */
  readonly verb: string;
  /** Identifies what the user has reviewed outside the dialog. If it changes, the action is withdrawn. */
  readonly version?: string | number;
  readonly act: () => void;
}

/** Open while mounted. */
export function Confirmation(props: ConfirmationProps & { readonly close: (isConfirmed: boolean) => void }) {
  const { title, text, children, verb, version, act, close } = props;
  const effect = [title, text, verb].join('\n');
  const [first] = useState({ effect, version });
  const isWithdrawn = version !== first.version;
  return (
    <Dialog
      title={title}
      onClose={(choice) => {
        const isConfirmed = choice === 'yes' && !isWithdrawn;
        close(isConfirmed);
        if (isConfirmed) act();
      }}
    >
      <p>{text}</p>
      {(effect !== first.effect || isWithdrawn) && (
        <p class="note warning" role="alert">
          This has changed since the dialog opened.{isWithdrawn && ' Cancel, and review it first.'}
        </p>
      )}
      {children}
      <div class="actions">
        <button type="submit" value="cancel" autofocus>
          Cancel
        </button>
        <button class="danger" type="submit" value="yes" disabled={isWithdrawn}>
          {verb}
        </button>
      </div>
    </Dialog>
  );
}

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
