/** The sign-in page, the account dialog, and the header's button for it. */

import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useNow, useScope, useVisit } from '../scope.ts';
import type { Account } from './account.ts';
import { SignInForm } from './form.tsx';
import type { SessionState } from './session.ts';
import type { SignIn } from './use-session.ts';

/** Replaces every page, at that page's own address. */
export function SignInPage({ root, signIn }: { root: string; signIn: SignIn }) {
  const { state, visit } = signIn.session;
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => {
    document.title = 'Sign in · Proconsul';
    heading.current?.focus();
  }, [state.kind]);
  if (state.kind === 'loading')
    return (
      <main class="sign-in">
        <p class="quiet loading" role="status">
          {signIn.isRedeeming ? 'Waiting for the identity provider…' : 'Loading…'}
        </p>
      </main>
    );
  return (
    <main class="sign-in">
      <h1 ref={heading} tabIndex={-1}>
        <img src={`${root}favicon.svg`} alt="" width="28" height="28" />
        Sign in to Proconsul
      </h1>
      <SignInForm signIn={signIn}>
        {state.kind === 'expired' && visit.hasUnsavedWork && (
          <p>
            {state.account.subject === undefined
              ? 'Signing in with another token discards the unsaved changes.'
              : `Unsaved changes are kept for ${nameOf(state.account)}. Any other sign-in discards them.`}
          </p>
        )}
      </SignInForm>
      {state.kind === 'expired' && (
        <button class="plain" type="button" onClick={signIn.signOut}>
          Sign out
        </button>
      )}
    </main>
  );
}

export function AccountDialog({ signIn, onClose }: { signIn: SignIn; onClose: () => void }) {
  const { state, visit } = signIn.session;
  const element = useRef<HTMLDialogElement>(null);
  const [keepsDrafts, setKeepsDrafts] = useState(false);
  const close = () => element.current?.close();
  useLayoutEffect(() => element.current?.showModal(), []);
  const account = 'account' in state ? state.account : undefined;
  return (
    <dialog ref={element} class="account" aria-labelledby="account-title" onClose={onClose}>
      <h2 id="account-title">{state.kind === 'signed-in' ? 'Signed in' : 'Sign in'}</h2>
      {account !== undefined && (
        <p>
          <strong>{nameOf(account)}</strong>
          {account.endsMs !== undefined && `, until ${new Date(account.endsMs).toLocaleString()}`}
        </p>
      )}
      {state.kind === 'signed-in' && <p class="quiet">To change the account, sign in again.</p>}
      <SignInForm signIn={signIn} onSignedIn={close} keepsDrafts={keepsDrafts}>
        {visit.hasUnsavedWork && (
          <div class="note warning">
            <p>Changing the sign-in discards your unsaved changes, and stops those in progress.</p>
            <label class="choice">
              <input
                type="checkbox"
                name="drafts"
                checked={keepsDrafts}
                onChange={() => setKeepsDrafts(!keepsDrafts)}
              />
              Keep the unsaved changes with the token below
            </label>
          </div>
        )}
      </SignInForm>
      <div class="actions">
        <button type="button" onClick={close}>
          Close
        </button>
        {state.kind === 'signed-in' && (
          <button class="danger" type="button" onClick={signIn.signOut}>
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
    <button class="who" type="button" title={label} onClick={open}>
      <span>{label}</span>
    </button>
  );
}

const WARNING_MS = 300_000;

/** No other token continues the visit of a pasted one, so its drafts have to be saved or handed over in time. */
export function ExpiryWarning({ account: { endsMs, subject } }: { account: Account }) {
  const { visit } = useScope();
  const hasUnsavedWork = useVisit(visit, () => visit.hasUnsavedWork);
  const leftMs = (endsMs ?? Number.POSITIVE_INFINITY) - useNow();
  if (!hasUnsavedWork || subject !== undefined || leftMs > WARNING_MS) return null;
  return (
    <p class="note warning" role="alert">
      Your token expires within five minutes. Save your changes, or sign in with another token and keep them.
    </p>
  );
}

function nameOf({ description, user }: Account): string {
  return user || description || 'Unnamed token';
}
