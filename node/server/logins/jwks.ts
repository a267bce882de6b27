/** A JSON Web Key Set that is fetched on demand and stays usable while its issuer is down. */

import type { JSONWebKeySet } from 'jose';
import * as errors from 'jose/errors';
import { createLocalJWKSet } from 'jose/jwks/local';
import { compactVerify } from 'jose/jws/compact/verify';
import type { Clock } from '../../../shared/env.ts';
import { fetchJson } from '../../lib/http-client.ts';

type Keys = ReturnType<typeof createLocalJWKSet>;

/** Age at which keys are fetched again, so that withdrawn ones stop working. */
const MAX_AGE_MS = 600_000;
/** Limits the requests that unauthenticated callers can cause with invalid tokens. */
const COOLDOWN_MS = 1000;

/** @param ca PEM; defaults to the system's CAs */
export async function fetchKeys(url: string, ca: string | undefined): Promise<Keys> {
  const document = await fetchJson(url, { tls: { ca } });
  try {
    return createLocalJWKSet(document as JSONWebKeySet);
  } catch (cause) {
    throw new Error('the response is not a JSON Web Key Set', { cause });
  }
}

/** Invariant: `#cached` holds the last keys that were fetched; a failure never clears it. */
export class RemoteKeySet {
  readonly #fetch: () => Promise<Keys>;
  readonly #clock: Clock;
  #cached: { readonly keys: Keys; readonly fetchedMs: number } | undefined;
  #attempt: Promise<Keys> | undefined;
  #nextAttemptMs = 0;
  #isIssuerDown = false;

  constructor(url: string, ca: string | undefined, clock: Clock) {
    this.#fetch = () => fetchKeys(url, ca);
    this.#clock = clock;
  }

  /** Verifies the signature. @returns the payload */
  async verify(token: string, algorithms: string[]): Promise<Uint8Array> {
    const keys = await this.#current();
    try {
      return await verifyWithAny(token, keys, algorithms);
    } catch (error) {
      const mayBeRotated =
        error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWSSignatureVerificationFailed;
      if (!mayBeRotated) throw error;
      return verifyWithAny(token, await this.#refresh(), algorithms);
    }
  }

  async #current(): Promise<Keys> {
    if (this.#cached === undefined) return this.#refresh();
    const { keys, fetchedMs } = this.#cached;
    if (this.#clock.monotonicMs() - fetchedMs < MAX_AGE_MS) return keys;
    const refreshed = this.#refresh().catch(() => keys);
    // During an outage, logins do not wait for each attempt to time out.
    return this.#isIssuerDown ? keys : refreshed;
  }

  #refresh(): Promise<Keys> {
    if (this.#attempt === undefined || this.#clock.monotonicMs() >= this.#nextAttemptMs)
      this.#attempt = this.#load();
    return this.#attempt;
  }

  async #load(): Promise<Keys> {
    this.#nextAttemptMs = Number.POSITIVE_INFINITY;
    try {
      const keys = await this.#fetch();
      this.#cached = { keys, fetchedMs: this.#clock.monotonicMs() };
      this.#isIssuerDown = false;
      return keys;
    } catch (error) {
      this.#isIssuerDown = true;
      throw error;
    } finally {
      this.#nextAttemptMs = this.#clock.monotonicMs() + COOLDOWN_MS;
    }
  }
}

/** A token without a key ID may match several keys. */
async function verifyWithAny(token: string, keys: Keys, algorithms: string[]): Promise<Uint8Array> {
  try {
    return (await compactVerify(token, keys, { algorithms })).payload;
  } catch (error) {
    if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
    for await (const key of error) {
      const verified = await compactVerify(token, key, { algorithms }).catch(() => undefined);
      if (verified !== undefined) return verified.payload;
    }
    throw new errors.JWSSignatureVerificationFailed();
  }
}
