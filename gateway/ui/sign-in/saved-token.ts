/**
 * Keeps the token for all tabs. Web Storage has no scope that tabs share and that ends with the browser, and a cookie
 * would be sent to every port of the host. The token is therefore stored encrypted in `localStorage`, with its one-time
 * pad in a session cookie. Neither is of use alone.
 */

import type { Env } from '../../../shared/env.ts';
import { base64FromBytes, bytesFromBase64 } from '../kv/kv-value.ts';
import { readStorage, writeStorage } from '../storage.ts';

export interface SavedToken {
  /** '' if there is none. */
  read(): string;
  /** Whether a login in this browser created the token. Other programs may be using a pasted one. */
  isOwn(): boolean;
  /** Whether it outlasts the browser. */
  isKept(): boolean;
  /** The subject of that login, if the servers named one. */
  subject(): string | undefined;
  /** @param token '' removes it @param options `isKept`: whether it outlasts the browser */
  write(
    token: string,
    options?: { readonly isKept: boolean; readonly isOwn?: boolean; readonly subject?: string },
  ): void;
  /** Calls `changed` when another tab may have written. */
  watch(changed: () => void): void;
}

/** A token for one tab, as earlier releases stored it. */
const TAB_KEY = 'proconsul.token';
/** Begins the ID of a token that `isOwn`, before its subject and a colon. Base64 has no hyphen. */
const OWN = 'own-';
/** A cookie can reach another tab later than the storage event. */
const COOKIE_WAIT_MS = 250;
const MAX_COOKIE_WAITS = 120;

/** @param root the UI's base path, which separates the clusters behind one origin */
export function savedToken(root: string, { clock, random }: Env): SavedToken {
  const key = `proconsul.sign-in ${root}`;
  const cookie = `proconsul-${location.port}`;
  const attributes = `; Path=${root}; SameSite=Lax${location.protocol === 'https:' ? '; Secure' : ''}`;
  const unsealed = (): string | undefined => {
    const [id, sealed, keptPad] = readStorage('localStorage', key).split('.');
    const pad = keptPad ?? cookieStartingWith(`${cookie}=${id}.`);
    if (sealed === undefined || pad === undefined) return undefined;
    return new TextDecoder().decode(xor(bytesFromBase64(sealed), bytesFromBase64(pad)));
  };
  return {
    read: () => unsealed() ?? readStorage('sessionStorage', TAB_KEY),
    isOwn: () => readStorage('localStorage', key).startsWith(OWN) && unsealed() !== undefined,
    isKept: () => readStorage('localStorage', key).split('.').length === 3,
    subject: () => /^own-([\w-]+):/.exec(readStorage('localStorage', key))?.[1],
    write(token, { isKept, isOwn, subject = '' } = { isKept: false }) {
      const bytes = new TextEncoder().encode(token);
      const pad = random.bytes(bytes.length);
      const id = (isOwn ? `${OWN}${subject}:` : '') + base64FromBytes(random.bytes(6));
      const [sealed, padText] = [xor(bytes, pad), pad].map(base64FromBytes);
      const value = token === '' || isKept ? '; Max-Age=0' : `${id}.${padText}`;
      // biome-ignore lint/suspicious/noDocumentCookie: the Cookie Store API needs HTTPS.
      document.cookie = `${cookie}=${value}${attributes}`;
      writeStorage('sessionStorage', TAB_KEY, '');
      writeStorage('localStorage', key, token && [id, sealed, ...(isKept ? [padText] : [])].join('.'));
    },
    watch(changed) {
      const onceReadable = (waits: number): void => {
        if (this.read() !== '') changed();
        else if (waits > 0) clock.setTimer(COOKIE_WAIT_MS, () => onceReadable(waits - 1));
      };
      addEventListener('storage', (event) => {
        if (event.key !== key && event.key !== null) return;
        writeStorage('sessionStorage', TAB_KEY, '');
        if (event.newValue) onceReadable(MAX_COOKIE_WAITS);
        else changed();
      });
      // A page in the back/forward cache receives no events.
      addEventListener('pageshow', ({ persisted }) => persisted && changed());
    },
  };
}

function cookieStartingWith(prefix: string): string | undefined {
  return document.cookie
    .split('; ')
    .find((each) => each.startsWith(prefix))
    ?.slice(prefix.length);
}

function xor(bytes: Uint8Array, pad: Uint8Array): Uint8Array {
  return bytes.map((byte, i) => byte ^ (pad[i] ?? 0));
}
