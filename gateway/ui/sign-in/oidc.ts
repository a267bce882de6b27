/** The browser's part of an OIDC login: leaving for the identity provider, and the return to `oidc/callback`. */

import { type Random, randomUuid } from '../../../shared/env.ts';
import { type CallApi, postJson } from '../api.ts';
import { record, text } from '../model.ts';
import { readStorage, writeStorage } from '../storage.ts';

const CALLBACK = 'oidc/callback';
const PENDING_KEY = 'proconsul.oidc';

/** Marks the second window of a login, in which a retry needs no third one. */
const POPUP_KEY = 'proconsul.popup';
const SIGNED_OUT_KEY = 'proconsul.signed-out';

/** The provider's session outlasts a sign-out, and would sign the next person in as the last one. */
export const rememberSignOut = (): void => writeStorage('localStorage', SIGNED_OUT_KEY, 'true');
export const followsSignOut = (): boolean => readStorage('localStorage', SIGNED_OUT_KEY) !== '';

export interface LoginChoice {
  readonly AuthMethod: string;
  readonly isKept: boolean;
  /** Makes the provider ask for an account, instead of returning the one that it remembers. */
  readonly asksForAccount: boolean;
}

/** Kept in `sessionStorage`, so that only the tab that began a login can complete it. */
interface PendingLogin extends LoginChoice {
  readonly ClientNonce: string;
  readonly returnTo: string;
  /** Signs in through a second window, which leaves the page and its unsaved input as they are. */
  readonly isPopup: boolean;
}

/**
 * Call this directly from a click, or the browser blocks the window.
 *
 * @param call makes requests without a token
 */
export async function beginOidc(
  call: CallApi,
  root: string,
  random: Random,
  choice: LoginChoice & Pick<PendingLogin, 'isPopup'>,
): Promise<void> {
  const login = { AuthMethod: choice.AuthMethod, ClientNonce: randomUuid(random) };
  const pending: PendingLogin = { ...choice, ...login, returnTo: location.pathname + location.search };
  // A new window starts with a copy of this storage.
  writeStorage('sessionStorage', PENDING_KEY, JSON.stringify(pending));
  const target = choice.isPopup ? open('', '_blank', 'popup,width=560,height=720') : window;
  if (target === null)
    throw new Error('The browser blocked the sign-in window. Allow pop-ups for this site.');
  try {
    const RedirectURI = location.origin + root + CALLBACK;
    const { AuthURL } = record(await postJson(call, '/v1/acl/oidc/auth-url', { ...login, RedirectURI }));
    if (!/^https?:/.test(text(AuthURL))) throw new Error('The agent returned no sign-in URL.');
    const url = new URL(text(AuthURL));
    // OpenID Connect Core 1.0, §3.1.2.1.
    if (choice.asksForAccount) url.searchParams.set('prompt', 'login');
    if (choice.isPopup) target.opener = null;
    target.location.assign(url);
  } catch (error) {
    if (choice.isPopup) target.close();
    throw error;
  }
}

export type OidcResult = Pick<PendingLogin, 'isKept' | 'isPopup'> & {
  readonly token: string;
  readonly subject: string;
};

/**
 * Completes a login if this page is the provider's redirect. The address changes synchronously, to the page that the
 * visitor asked for, which also removes the code from the browser's history.
 */
export function completeOidc(call: CallApi, root: string): Promise<OidcResult> | undefined {
  if (location.pathname !== root + CALLBACK) return undefined;
  const query = new URLSearchParams(location.search);
  const pending = JSON.parse(readStorage('sessionStorage', PENDING_KEY) || 'null') as PendingLogin | null;
  writeStorage('sessionStorage', PENDING_KEY, '');
  if (pending?.isPopup) writeStorage('sessionStorage', POPUP_KEY, 'true');
  history.replaceState(
    null,
    '',
    location.origin + (pending?.returnTo.startsWith(root) ? pending.returnTo : root),
  );
  return redeem(call, query, pending);
}

async function redeem(
  call: CallApi,
  query: URLSearchParams,
  pending: PendingLogin | null,
): Promise<OidcResult> {
  if (pending === null) throw new Error('This sign-in did not begin in this tab.');
  const refusal = ['error', 'error_description'].flatMap((name) => query.get(name) ?? []).join(': ');
  if (refusal !== '') throw new Error(`The identity provider responded with ${refusal}`);
  const { AuthMethod, ClientNonce } = pending;
  const body = { AuthMethod, ClientNonce, State: query.get('state'), Code: query.get('code') };
  const { SecretID, Subject } = record(await postJson(call, '/v1/acl/oidc/callback', body));
  writeStorage('localStorage', SIGNED_OUT_KEY, '');
  const isPopup = readStorage('sessionStorage', POPUP_KEY) !== '';
  return { ...pending, isPopup, token: text(SecretID), subject: text(Subject) };
}
