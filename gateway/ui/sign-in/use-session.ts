/** Connects the tab's `Session` to the browser and to rendering. */

import { useMemo, useReducer, useState } from 'preact/hooks';
import type { Env } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { createApi } from '../api.ts';
import type { SignInActions } from './form.tsx';
import { beginOidc, completeOidc } from './oidc.ts';
import { savedToken } from './saved-token.ts';
import { Session } from './session.ts';

export interface SignIn {
  readonly session: Session;
  readonly actions: SignInActions;
  /** Why the OIDC login that loaded this page failed, or ''. */
  readonly failure: string;
}

/** Call this before reading `location`, which the end of an OIDC login changes. */
export function useSession(
  root: string,
  apiPrefix: string,
  env: Env,
  announce: (text: string) => void,
): SignIn {
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  const [failure, setFailure] = useState('');
  const parts = useMemo(() => {
    const callWith = (token: string) => createApi(() => token, env.clock, apiPrefix);
    const call = callWith('');
    const session = new Session({
      callWith,
      saved: savedToken(root, env),
      clock: env.clock,
      onChange: () => redraw(undefined),
      onLeftover: (error) => announce(`The previous token stays valid until it expires: ${messageOf(error)}`),
    });
    const login = completeOidc(call, root)?.then(
      ({ isKept, isPopup, token }) => {
        void session.save(token, { isKept, isOwn: true }).then(() => isPopup && window.close());
      },
      (error: unknown) => setFailure(messageOf(error)),
    );
    void Promise.resolve(login).then(() => session.start());
    const actions: SignInActions = {
      call,
      withToken: (token, isKept) => session.signIn(token, isKept).then(() => setFailure('')),
      withMethod: (choice) =>
        beginOidc(call, root, env.random, { ...choice, isPopup: session.state.kind === 'expired' }),
    };
    return { session, actions };
  }, [root, apiPrefix, env, announce]);
  return { ...parts, failure };
}
