/** The sign-in form: a button for each `oidc` auth method, and a field for a token. */

import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { messageOf } from '../../../shared/errors.ts';
import { type CallApi, parseJson } from '../api.ts';
import { records, text } from '../model.ts';
import { isUnknownToken } from './account.ts';
import { followsSignOut } from './oidc.ts';
import type { SignIn } from './use-session.ts';

interface Method {
  readonly name: string;
  readonly label: string;
}

interface SignInFormProps {
  readonly signIn: SignIn;
  readonly onSignedIn?: () => void;
  readonly keepsDrafts?: boolean;
  /** Precedes the buttons. */
  readonly children: ComponentChildren;
}

export function SignInForm({ signIn, onSignedIn, keepsDrafts, children }: SignInFormProps) {
  const { state } = signIn.session;
  const hasExpired = state.kind === 'expired' || (state.kind === 'anonymous' && state.hasExpired);
  const problem = signIn.failure || (hasExpired ? 'Your sign-in has expired.' : '');
  // The account that the provider remembers is signed in, was refused or has signed out, so every login asks for another.
  const isSwitching = signIn.failure !== '' || state.kind === 'signed-in' || followsSignOut();
  const [methods, setMethods] = useState<readonly Method[] | Error>();
  const [failure, setFailure] = useState<string>();
  const [token, setToken] = useState('');
  const [isKept, setKept] = useState(() => hasExpired && signIn.wasKept());
  const [isBusy, setBusy] = useState(false);
  const loadMethods = () => void readMethods(signIn.call).then(setMethods, setMethods);
  useEffect(loadMethods, [signIn.call]);
  const attempt = (action: Promise<void>) => {
    setBusy(true);
    setFailure('');
    action
      .catch((error: unknown) =>
        setFailure(
          isUnknownToken(error) && token !== ''
            ? 'Token not found. It may be mistyped, expired or deleted.'
            : messageOf(error),
        ),
      )
      .finally(() => setBusy(false));
  };
  const signInWith = (AuthMethod: string, asksForAccount: boolean) =>
    isBusy || attempt(signIn.withMethod({ AuthMethod, isKept, asksForAccount }));
  const shownFailure = failure ?? problem;
  return (
    <form
      class="sign-in-form"
      onSubmit={(event) => {
        event.preventDefault();
        if (!isBusy)
          attempt(signIn.withToken(token.trim(), isKept, keepsDrafts).then(onSignedIn).then(focusContent));
      }}
    >
      {shownFailure !== '' && (
        <p class="note critical" role="alert">
          {shownFailure.replace('rpc error making call: ', '').slice(0, 500)}
        </p>
      )}
      {children}
      {methods === undefined && <p class="quiet loading">Loading single sign-on methods…</p>}
      {methods instanceof Error ? (
        <p class="quiet">
          The single sign-on methods could not be listed: {methods.message.slice(0, 200)}{' '}
          <button class="plain" type="button" onClick={loadMethods}>
            Retry
          </button>
        </p>
      ) : (
        methods?.map(({ name, label }) => (
          <div key={name} class="method">
            <button class="primary" type="button" onClick={() => signInWith(name, isSwitching)}>
              Sign in with {label}
            </button>
            {!isSwitching && (
              <button class="plain" type="button" onClick={() => signInWith(name, true)}>
                Use another {label} account
              </button>
            )}
          </div>
        ))
      )}
      <div class="field">
        <label for="token">ACL token</label>
        <div class="with-button">
          <input
            id="token"
            type="password"
            autocomplete="off"
            placeholder="Secret ID"
            required
            value={token}
            onInput={({ currentTarget }) => setToken(currentTarget.value)}
          />
          <button type="submit">Use token</button>
        </div>
      </div>
      {/* The command works only on the machine that runs Compose. */}
      {['127.0.0.1', 'localhost'].includes(location.hostname) && (
        <p class="quiet">
          With Docker Compose, get the token with{' '}
          <code>docker compose exec server1 cat /consul/cluster/management.token</code>
        </p>
      )}
      <label class="choice">
        <input
          type="checkbox"
          checked={isKept}
          onChange={({ currentTarget }) => setKept(currentTarget.checked)}
        />
        Stay signed in after the browser closes
      </label>
    </form>
  );
}

/** The focused field disappears with the next render. */
function focusContent(): void {
  requestAnimationFrame(() => {
    if (document.activeElement === document.body)
      document.getElementById('main')?.focus({ preventScroll: true });
  });
}

async function readMethods(call: CallApi): Promise<Method[]> {
  // Not a stale read, which a gateway may send to a client agent that has yet to be upgraded.
  const response = await call({ path: '/v1/internal/ui/oidc-auth-methods' });
  return records(parseJson(response)).map(({ DisplayName, Name }) => ({
    name: text(Name),
    label: text(DisplayName) || text(Name),
  }));
}
