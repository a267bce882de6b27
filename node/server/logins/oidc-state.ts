/**
 * The `state` parameter of an OIDC login. It carries the login, encrypted, from the first call to the second, so that
 * servers store nothing for anonymous callers and any leader can finish what another began.
 */

import { createCipheriv, createDecipheriv, hkdfSync } from 'node:crypto';
import type { Random } from '../../../shared/env.ts';

export interface PendingLogin {
  readonly redirectUri: string;
  readonly clientNonceHash: string;
  readonly meta: Readonly<Record<string, string>>;
  /** Unix milliseconds. */
  readonly expiresMs: number;
}

/** The values that a state is bound to. */
export interface StateKey {
  readonly method: string;
  readonly clientSecret: string;
}

/** The random values of one login. They derive from the state's salt, which keeps the state short. */
export interface LoginSecrets {
  readonly nonce: string;
  /** RFC 7636 §4.1. */
  readonly codeVerifier: string;
}

const CIPHER = 'aes-256-gcm';
const SALT_BYTES = 24;
const TAG_BYTES = 16;
/** Every state has a key of its own, so the IV need not vary. */
const IV = new Uint8Array(12);

export function sealState(
  login: PendingLogin,
  stateKey: StateKey,
  random: Random,
): LoginSecrets & { readonly state: string } {
  const salt = random.bytes(SALT_BYTES);
  const { key, ...secrets } = derive(stateKey, salt);
  const cipher = createCipheriv(CIPHER, key, IV);
  const sealed = [salt, cipher.update(JSON.stringify(login)), cipher.final(), cipher.getAuthTag()];
  return { ...secrets, state: Buffer.concat(sealed).toString('base64url') };
}

/** @returns undefined unless `sealState` made exactly this state with the same key */
export function openState(state: string, stateKey: StateKey): (LoginSecrets & PendingLogin) | undefined {
  const bytes = Buffer.from(state, 'base64url');
  // The decoder skips foreign characters and unused bits.
  if (bytes.length < SALT_BYTES + TAG_BYTES || bytes.toString('base64url') !== state) return undefined;
  const { key, ...secrets } = derive(stateKey, bytes.subarray(0, SALT_BYTES));
  const decipher = createDecipheriv(CIPHER, key, IV).setAuthTag(bytes.subarray(-TAG_BYTES));
  try {
    const text = Buffer.concat([decipher.update(bytes.subarray(SALT_BYTES, -TAG_BYTES)), decipher.final()]);
    return { ...(JSON.parse(text.toString()) as PendingLogin), ...secrets };
  } catch {
    // The authentication tag does not match.
    return undefined;
  }
}

function derive(
  { clientSecret, method }: StateKey,
  salt: Uint8Array,
): LoginSecrets & { readonly key: Buffer } {
  const part = (use: string) => Buffer.from(hkdfSync('sha256', clientSecret, salt, `${use} ${method}`, 32));
  return {
    key: part('state'),
    nonce: part('nonce').toString('base64url'),
    codeVerifier: part('verifier').toString('base64url'),
  };
}
