/** Keeps token validations across restarts, without which a restarted gateway could serve no stored response. */

import type { Clock } from '../../shared/env.ts';
import type { PermissionEpoch } from '../../shared/http/permission-epoch.ts';
import { isRecord, parseJson } from '../http/message.ts';
import { hashed } from '../http/secrets.ts';
import type { SharedState } from './store.ts';

/** A server's last verdict on a token. Times are monotonic, except for `expiresMs`. */
export interface Validation {
  readonly epoch: PermissionEpoch;
  /**
   * No other permissions are known to have applied since this time. Each process starts an epoch when it first sees the
   * permissions, so another may have stored responses under the same ones before `epoch.startMs`.
   */
  readonly unchangedSinceMs: number;
  /** When the validation request was sent. */
  readonly sentMs: number;
  /** Wall-clock expiry of the token; `Infinity` if it has none. */
  readonly expiresMs: number;
  /** Whether the token could read the gateway's metrics when that was last checked in this epoch. */
  isOperator?: boolean | undefined;
  /** When a later validation last failed. */
  failedMs?: number;
  /** When a validation with the same verdict was last saved. */
  savedMs?: number | undefined;
}

export interface SavedValidations {
  /** Never rejects. */
  load(token: string): Promise<Validation | undefined>;
  /** Saves a valid token in the background. */
  save(token: string, validation: Validation): void;
  /** Takes effect without delay, so that a crash cannot bring back old permissions. */
  remove(token: string): void;
}

const TTL_MS = 7 * 86_400_000;
const REWRITE_MS = 10_000;

/** The store receives only hashes of the token, and wall-clock times. */
export function createSavedValidations(store: SharedState, clock: Clock): SavedValidations {
  const keyOf = (token: string) => `token:${hashed(token)}`;
  const wallOffsetMs = () => clock.nowMs() - clock.monotonicMs();
  return {
    load: async (token) => {
      const saved = parseJson(new TextDecoder().decode(await store.get(keyOf(token))));
      if (!isRecord(saved)) return undefined;
      const { fingerprint, startMs, unchangedSinceMs, sentMs, expiresMs, isOperator } = saved;
      if (typeof fingerprint !== 'string' || typeof startMs !== 'number' || typeof sentMs !== 'number')
        return undefined;
      // After the clock has been set back, the validation's age is unknown.
      if (sentMs > clock.nowMs()) return undefined;
      return {
        epoch: { fingerprint, startMs: startMs - wallOffsetMs() },
        unchangedSinceMs:
          (typeof unchangedSinceMs === 'number' ? unchangedSinceMs : startMs) - wallOffsetMs(),
        sentMs: sentMs - wallOffsetMs(),
        expiresMs: typeof expiresMs === 'number' ? expiresMs : Number.POSITIVE_INFINITY,
        isOperator: typeof isOperator === 'boolean' ? isOperator : undefined,
      };
    },
    remove: (token) => void store.delete(keyOf(token)),
    save: (token, validation) => {
      const { epoch, sentMs, expiresMs, isOperator, savedMs = Number.NEGATIVE_INFINITY } = validation;
      if (clock.monotonicMs() - savedMs < REWRITE_MS) return;
      validation.savedMs = clock.monotonicMs();
      const { fingerprint, startMs } = epoch;
      if (fingerprint === undefined) return;
      const times = {
        startMs: startMs + wallOffsetMs(),
        unchangedSinceMs: validation.unchangedSinceMs + wallOffsetMs(),
        sentMs: Math.floor(sentMs + wallOffsetMs()),
        expiresMs,
      };
      const text = JSON.stringify({ fingerprint, ...times, isOperator });
      void store.set(keyOf(token), new TextEncoder().encode(text), TTL_MS);
    },
  };
}
