/** Connects the tab's `Session` to the browser and to rendering. */

import { useMemo, useReducer, useState } from 'preact/hooks';
import type { Env } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { type CallApi, createApi } from '../api.ts';
import { beginOidc, completeOidc, type LoginChoice, rememberSignOut } from './oidc.ts';
import { savedToken } from './saved-token.ts';
import { Session } from './session.ts';

export interface SignIn {
  readonly session: Session;
  /** Makes requests without a token. */
  readonly call: CallApi;
  /** Whether this page was loaded by the redirect of an identity provider. */
  readonly isRedeeming: boolean;
  /** Why that login failed, or ''. */
  readonly failure: string;
  /** Whether the last sign-in chose to outlast the browser. */
  wasKept(): boolean;
  withToken(...args: Parameters<Session['signIn']>): Promise<void>;
  withMethod(choice: LoginChoice): Promise<void>;
  signOut(): void;
}

/** Call this before reading `location`, which the end of an OIDC login changes. */
export function useSession(root: string, apiPrefix: string, env: Env): SignIn {
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  const [failure, setFailure] = useState('');
  const parts = useMemo((): Omit<SignIn, 'failure'> => {
    const callWith = (token: string) => createApi(() => token, env.clock, apiPrefix);
    const call = callWith('');
    const announce = (text: string) => session.visit.announce(text);
    const saved = savedToken(root, env);
    const session = new Session({
      callWith,
      saved,
      clock: env.clock,
      onChange: () => redraw(undefined),
      onLeftover: (error) => announce(`The previous token stays valid until it expires: ${messageOf(error)}`),
    });
    const login = completeOidc(call, root)?.then(
      ({ isKept, isPopup, subject, token }) => {
        void session.save(token, { isKept, isOwn: true, subject }).then(() => isPopup && window.close());
      },
      (error: unknown) => setFailure(messageOf(error)),
    );
    void Promise.resolve(login).then(() => session.start());
    return {
      session,
      call,
      isRedeeming: login !== undefined,
      wasKept: () => saved.isKept(),
      withToken: (...args) => session.signIn(...args).then(() => setFailure('')),
      withMethod: (choice) =>
        beginOidc(call, root, env.random, { ...choice, isPopup: session.state.kind === 'expired' }),
      signOut() {
        const isSingleSignOn = saved.isOwn();
        if (isSingleSignOn) rememberSignOut();
        session.signOut().then(
          () =>
            announce(
              isSingleSignOn
                ? 'Signed out here. Your session at the identity provider continues.'
                : 'Signed out',
            ),
          (error: unknown) =>
            announce(`Signed out, but the token stays valid until it expires: ${messageOf(error)}`),
        );
      },
    };
  }, [root, apiPrefix, env]);
  return { ...parts, failure };
}
