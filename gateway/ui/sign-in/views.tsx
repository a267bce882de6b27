/** The sign-in page, the account dialog, and the header's button for it. */

import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import type { Account } from './account.ts';
import { type SignInActions, SignInForm } from './form.tsx';
import type { SessionState } from './session.ts';

interface SignInPageProps {
  readonly root: string;
  readonly actions: SignInActions;
  readonly problem: string;
  /** The last single sign-on failed. */
  readonly wasRefused: boolean;
}

/** Replaces every page, at that page's own address. */
export function SignInPage({ root, actions, problem, wasRefused }: SignInPageProps) {
  useEffect(() => {
    document.title = 'Sign in · Proconsul';
  }, []);
  return (
    <main class="sign-in">
      <h1>
        <img src={`${root}favicon.svg`} alt="" width="28" height="28" />
        Sign in to Proconsul
      </h1>
      <SignInForm actions={actions} problem={problem} isSwitching={wasRefused} />
    </main>
  );
}

interface AccountDialogProps extends Omit<SignInPageProps, 'root'> {
  readonly state: SessionState;
  readonly signOut: () => void;
  readonly onClose: () => void;
}

/** Closes itself when the user or their token changes. */
export function AccountDialog({ state, actions, problem, wasRefused, signOut, onClose }: AccountDialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  const close = () => element.current?.close();
  const opened = useRef(state);
  useLayoutEffect(() => element.current?.showModal(), []);
  useLayoutEffect(() => {
    if (state !== opened.current && state.kind === 'signed-in' && state.account !== undefined) close();
  }, [state]);
  const account = 'account' in state ? state.account : undefined;
  const title = {
    loading: 'Sign in',
    anonymous: 'Sign in',
    expired: 'Your sign-in has expired',
    'signed-in': 'Signed in',
  };
  return (
    <dialog ref={element} class="account" aria-labelledby="account-title" onClose={onClose}>
      <h2 id="account-title">{title[state.kind]}</h2>
      {state.kind === 'expired' && (
        <p>Sign in again to continue. The page and your unsaved changes are kept.</p>
      )}
      {state.kind === 'signed-in' && account !== undefined && (
        <p>
          <strong>{nameOf(account)}</strong>
          {account.endsMs !== undefined && `, until ${new Date(account.endsMs).toLocaleString()}`}
        </p>
      )}
      {state.kind === 'signed-in' && <p class="quiet">To change the account, sign in again.</p>}
      <SignInForm
        actions={actions}
        problem={problem}
        isSwitching={wasRefused || state.kind === 'signed-in'}
      />
      <div class="actions">
        <button type="button" onClick={close}>
          Close
        </button>
        {'account' in state && (
          <button
            class="danger"
            type="button"
            onClick={() => {
              close();
              signOut();
            }}
          >
            Sign out
          </button>
        )}
      </div>
    </dialog>
  );
}

export function AccountButton({ state, open }: { state: SessionState; open: () => void }) {
  const label =
    state.kind === 'signed-in' ? (state.account ? nameOf(state.account) : 'Signed in') : 'Sign in';
  return (
    <button
      class={`who ${state.kind === 'expired' ? 'primary' : ''}`}
      type="button"
      title={label}
      onClick={open}
    >
      <span>{label}</span>
    </button>
  );
}

function nameOf({ description, user }: Account): string {
  return user || description || 'Unnamed token';
}
