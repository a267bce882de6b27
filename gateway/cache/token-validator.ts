/** Validates tokens for responses that the gateway serves from memory or generates itself. Agents authorize the rest. */

import type { Clock } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { LruCache } from '../../shared/lru-cache.ts';
import type { MaybePromise } from '../../shared/maybe-promise.ts';
import {
  FINGERPRINT_HEADER,
  nextEpoch,
  type PermissionEpoch,
  PREFETCH_MS,
  REVALIDATE_MS,
} from '../../shared/permission-epoch.ts';
import { tokenOf } from '../http/caller.ts';
import {
  credentials,
  type HeaderList,
  headerOf,
  isRecord,
  jsonOf,
  textOf,
  textResponse,
  type UpstreamResponse,
} from '../http/message.ts';
import { hashed } from '../http/secrets.ts';
import { type Dispatch, internalRead, kindOf } from '../upstream/request.ts';

export interface Caller {
  readonly target: string;
  readonly headers: HeaderList;
}

/** A permission in the format of `POST /v1/internal/acl/authorize`. */
export interface Permission {
  readonly Resource: string;
  readonly Access: string;
  readonly Segment?: string;
}

export interface TokenValidator {
  /**
   * Returns the start of the caller's permission epoch in monotonic milliseconds; older responses must not be served.
   * `-Infinity` while ACLs are disabled; undefined if the token is invalid or cannot be validated.
   */
  since(caller: Caller): MaybePromise<number | undefined>;
  /** Revalidates a token that was last seen valid, without waiting for its next scheduled check. */
  revalidate(caller: Caller): Promise<void>;
  /** Undefined until an agent has responded. */
  aclsEnabled(): boolean | undefined;
  /**
   * Returns the error response for an invalid token, or undefined for a valid one.
   *
   * @throws ConsulError if no agent responds and the token has not been rejected before
   */
  refusal(caller: Caller): Promise<UpstreamResponse | undefined>;
  /** Checks each permission. All are granted while ACLs are disabled, and none if no agent responds. */
  has(caller: Caller, wanted: readonly Permission[]): Promise<readonly boolean[]>;
}

export interface TokenValidatorOptions {
  /** Must bypass the gateway's caches. */
  readonly dispatch: Dispatch;
  /** How long a validation stays usable while no agent responds. */
  readonly ttlMs: number;
  /** False where a request must not await another request's work (Workers). */
  readonly sharesWork: boolean;
  readonly clock: Clock;
}

interface Validation {
  readonly epoch: PermissionEpoch;
  /** Monotonic time at which the validation request was sent. */
  readonly sentMs: number;
  /** Wall-clock expiry of the token; `Infinity` if it has none. */
  readonly expiresMs: number;
}

const TIMEOUT = { retryForMs: 1000, limitMs: 3000 };
const MAX_TOKENS = 10_000;
const SELF = '/v1/acl/token/self';
const AUTHORIZE = '/v1/internal/acl/authorize';
const ACLS_DISABLED = 401;
const NOT_FOUND = textResponse(403, 'ACL not found');

export function createTokenValidator({
  dispatch,
  clock,
  ttlMs,
  sharesWork,
}: TokenValidatorOptions): TokenValidator {
  const validations = new LruCache<string, Validation>(MAX_TOKENS);
  const pending = new Map<string, Promise<void>>();
  let aclsEnabled: boolean | undefined;
  let lastSentMs = Number.NEGATIVE_INFINITY;

  const validate = async (token: string): Promise<void> => {
    const sentMs = clock.monotonicMs();
    const response = await readToken(dispatch, token).catch(ignoreUnreachable);
    if (response === undefined || response.status >= 429) return;
    aclsEnabled = response.status !== ACLS_DISABLED;
    lastSentMs = sentMs;
    const previous = validations.get(token);
    // Concurrent validations can finish out of order.
    if (!aclsEnabled || (previous !== undefined && previous.sentMs > sentMs)) return;
    const epoch = nextEpoch(previous?.epoch, fingerprintOf(response), clock.monotonicMs());
    validations.set(token, { epoch, sentMs, expiresMs: expiryOf(response) });
  };
  const validateCoalesced = (token: string): Promise<void> => {
    if (!sharesWork) return validate(token);
    const running = pending.get(token) ?? validate(token).finally(() => pending.delete(token));
    pending.set(token, running);
    return running;
  };
  const epochStart = (token: string, notBeforeMs: number): number | undefined => {
    if (aclsEnabled !== true) return Number.NEGATIVE_INFINITY;
    const last = validations.get(token);
    if (last?.epoch.fingerprint === undefined || last.expiresMs <= clock.nowMs()) return undefined;
    return last.sentMs >= notBeforeMs ? last.epoch.startMs : undefined;
  };
  const since = (caller: Caller): MaybePromise<number | undefined> => {
    const token = aclsEnabled === false ? '' : tokenOf(caller.target, caller.headers);
    const sentMs = aclsEnabled === true ? validations.get(token)?.sentMs : lastSentMs;
    // Age counts up to the request's arrival. Otherwise a slow agent would disable the caches that relieve it.
    const arrivedMs = clock.monotonicMs();
    const ageMs = arrivedMs - (sentMs ?? Number.NEGATIVE_INFINITY);
    if (ageMs < PREFETCH_MS) return epochStart(token, arrivedMs - REVALIDATE_MS);
    const validated = validateCoalesced(token);
    const isFresh = ageMs < REVALIDATE_MS || aclsEnabled === false;
    return isFresh && sharesWork
      ? epochStart(token, arrivedMs - REVALIDATE_MS)
      : validated.then(() => epochStart(token, arrivedMs - ttlMs));
  };
  return {
    since,
    revalidate: async (caller) => {
      const token = tokenOf(caller.target, caller.headers);
      if (validations.get(token)?.epoch.fingerprint !== undefined) await validate(token);
    },
    aclsEnabled: () => aclsEnabled,
    refusal: async (caller) => {
      if ((await since(caller)) !== undefined) return undefined;
      const token = tokenOf(caller.target, caller.headers);
      const last = validations.get(token);
      if (last !== undefined && last.epoch.fingerprint === undefined) return NOT_FOUND;
      const response = await readToken(dispatch, token);
      return response.status === 200 || response.status === ACLS_DISABLED ? undefined : response;
    },
    has: async (caller, wanted) => {
      await since(caller);
      if (aclsEnabled !== true) return wanted.map(() => true);
      const token = tokenOf(caller.target, caller.headers);
      const response = await dispatch(authorizeRequest(token, wanted)).catch(ignoreUnreachable);
      const results = response?.status === 200 ? jsonOf(response) : undefined;
      return wanted.map(
        (_, i) => Array.isArray(results) && isRecord(results[i]) && results[i].Allow === true,
      );
    },
  };
}

async function readToken(dispatch: Dispatch, token: string): Promise<UpstreamResponse> {
  const response = await dispatch({ ...internalRead(SELF, credentials(token)), ...TIMEOUT });
  // Without a default token on the agent, this endpoint needs the anonymous token spelled out.
  return token === '' && response.status === 403 ? readToken(dispatch, 'anonymous') : response;
}

/** Consul and agents before 0.3.0 send no fingerprint. The index stands in, although unrelated ACL writes also raise it. */
function fingerprintOf(response: UpstreamResponse): string | undefined {
  const { headers, status } = response;
  if (status !== 200) return undefined;
  const rules = headerOf(headers, FINGERPRINT_HEADER.toLowerCase()) ?? headerOf(headers, 'x-consul-index');
  return hashed(`${rules}\n${textOf(response)}`);
}

function expiryOf(response: UpstreamResponse): number {
  const token = jsonOf(response);
  const time = isRecord(token) ? token.ExpirationTime : undefined;
  return typeof time === 'string' ? Date.parse(time) : Number.POSITIVE_INFINITY;
}

function ignoreUnreachable(error: unknown): undefined {
  if (!(error instanceof ConsulError)) throw error;
  return undefined;
}

function authorizeRequest(token: string, wanted: readonly Permission[]) {
  const bytes = new TextEncoder().encode(JSON.stringify(wanted));
  return {
    ...internalRead(AUTHORIZE, credentials(token)),
    ...TIMEOUT,
    method: 'POST',
    body: { kind: 'bytes', bytes, isChunked: false },
    kind: kindOf('POST', AUTHORIZE),
  } as const;
}

/** Required for the gateway's own operational endpoints. */
export const OPERATOR_READ: Permission = { Resource: 'operator', Access: 'read' };
export const PERMISSION_DENIED = textResponse(
  403,
  "Permission denied: token lacks permission 'operator:read'",
);
