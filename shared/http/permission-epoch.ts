/**
 * The revocation rule for response caches in agents and gateways: a token in use is revalidated every second, and a
 * cached response is served only if it was received during the token's current permission epoch.
 */

/** The longest time a token is trusted without revalidation while servers respond. */
export const REVALIDATE_MS = 1000;
/** From this age on, revalidation starts in the background, so requests with a busy token do not wait for it. */
export const PREFETCH_MS = REVALIDATE_MS / 2;
/** Carries the permission fingerprint in responses to `GET /v1/acl/token/self`. */
export const FINGERPRINT_HEADER = 'X-Proconsul-Acl-Fingerprint';

/** A period in which a token's permissions did not change. */
export interface PermissionEpoch {
  /** A digest of the token's effective rules; undefined while the token is rejected. */
  readonly fingerprint: string | undefined;
  /** Monotonic time. Responses received earlier must not be served. May be in the future. */
  readonly startMs: number;
}

/** Returns the epoch after a revalidation, which is `previous` if the permissions are unchanged. */
export function nextEpoch(
  previous: PermissionEpoch | undefined,
  fingerprint: string | undefined,
  nowMs: number,
): PermissionEpoch {
  if (previous === undefined) return { fingerprint, startMs: nowMs };
  if (previous.fingerprint === fingerprint) return previous;
  // The next hop may apply the old permissions until its own revalidation.
  return { fingerprint, startMs: nowMs + REVALIDATE_MS };
}
