/** A generic modal dialog, the ACL token dialog and the confirmation dialog. */

import type { ComponentChildren } from 'preact';
import { useId, useLayoutEffect, useRef } from 'preact/hooks';
import type { Confirmation } from './scope.ts';

export interface DialogProps {
  readonly title: string;
  /** Called after the dialog has closed and restored focus, with the button's `value` ('' for Escape). */
  readonly onClose: (choice: string, form: FormData) => void;
  readonly children: ComponentChildren;
}

/** A modal dialog that is open while mounted. Any submit button in its content closes it. */
export function Dialog({ title, onClose, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  const form = useRef<HTMLFormElement>(null);
  const id = useId();
  useLayoutEffect(() => element.current?.showModal(), []);
  return (
    <dialog
      ref={element}
      aria-labelledby={id}
      onClose={({ currentTarget }) =>
        onClose(currentTarget.returnValue, new FormData(form.current ?? undefined))
      }
    >
      <form ref={form} method="dialog">
        <h2 id={id}>{title}</h2>
        {children}
      </form>
    </dialog>
  );
}

export interface TokenDialogProps {
  readonly token: string;
  /** Called with '' to clear the token. */
  readonly save: (token: string) => void;
  readonly close: () => void;
}

export function TokenDialog({ token, save, close }: TokenDialogProps) {
  return (
    <Dialog
      title="ACL token"
      onClose={(choice, form) => {
        close();
        if (choice === 'use') save(String(form.get('token') ?? '').trim());
        if (choice === 'forget') save('');
      }}
    >
      <div class="field">
        <label for="token">Secret ID</label>
        <input
          id="token"
          name="token"
          type="password"
          autocomplete="off"
          spellcheck={false}
          defaultValue={token}
          aria-describedby="token-hint"
        />
        <p class="quiet" id="token-hint">
          Sent as X-Consul-Token with every request. Stored in this tab until it is closed.
        </p>
      </div>
      <div class="actions">
        <button class="primary" type="submit" value="use">
          Use token
        </button>
        {token !== '' && (
          <button type="submit" value="forget">
            Clear token
          </button>
        )}
        <button type="submit" value="cancel">
          Cancel
        </button>
      </div>
    </Dialog>
  );
}

export function ConfirmationDialog({
  title,
  text,
  verb,
  act,
  close,
}: Confirmation & { readonly close: () => void }) {
  return (
    <Dialog
      title={title}
      onClose={(choice) => {
        close();
        if (choice === 'yes') act();
      }}
    >
      <p>{text}</p>
      <div class="actions">
        <button type="submit" value="cancel" autofocus>
          Cancel
        </button>
        <button class="danger" type="submit" value="yes">
          {verb}
        </button>
      </div>
    </Dialog>
  );
}
