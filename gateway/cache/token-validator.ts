/** Validates tokens for responses that the gateway serves from memory or generates itself. Agents authorize the rest. */

import type { MaybePromise } from '../../shared/async/maybe-promise.ts';
import { LruCache } from '../../shared/collections/lru-cache.ts';
import type { Clock } from '../../shared/env.ts';
import { ConsulError, noKnownServers } from '../../shared/errors.ts';
import {
  FINGERPRINT_HEADER,
  nextEpoch,
  type PermissionEpoch,
  PREFETCH_MS,
  REVALIDATE_MS,
} from '../../shared/http/permission-epoch.ts';
import { ANONYMOUS_SECRET } from '../../shared/model/acl.ts';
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
import { kindOf } from '../http/request-kind.ts';
import { hashed } from '../http/secrets.ts';
import type { AwaitedServices } from '../upstream/awaited-services.ts';
import { type OutageState, outageEnds, settlesWithin } from '../upstream/outage.ts';
import { type Dispatch, internalRead } from '../upstream/request.ts';
import { createSavedValidations, type Validation } from './saved-validations.ts';
import type { SharedState } from './store.ts';

export interface Caller {
  readonly target: string;
  readonly headers: HeaderList;
  /** When the client request that this read is part of called `since`. Its reads share that validation. */
  readonly validatedMs?: number | undefined;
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
  /** The last validation of the caller's token. Meaningful only after `since` has accepted it. */
  validationOf(caller: Caller): Pick<Validation, 'epoch' | 'unchangedSinceMs'> | undefined;
  /** Revalidates a token that was last seen valid, without waiting for its next scheduled check. */
  revalidate(caller: Caller): Promise<void>;
  /** Undefined until an agent has responded. */
  aclsEnabled(): boolean | undefined;
  /**
   * Returns the error response for an invalid token, or undefined for a valid one.
   *
   * @param mayWait whether to wait out a short outage
   * @throws ConsulError if no agent responds and the token has not been rejected before
   */
  refusal(caller: Caller, mayWait?: boolean): Promise<UpstreamResponse | undefined>;
  /** Checks each permission. All are granted while ACLs are disabled, and none if no agent responds. */
  has(caller: Caller, wanted: readonly Permission[]): Promise<readonly boolean[]>;
  /**
   * Whether the caller may read the gateway's metrics. While no server responds, the last decision applies. Without one,
   * it waits out a short outage.
   */
  isOperator(caller: Caller): Promise<boolean | undefined>;
}

export interface TokenValidatorOptions {
  /** Must bypass the gateway's caches. */
  readonly dispatch: Dispatch;
  /** How long a validation stays usable while no agent responds. */
  readonly ttlMs: number;
  readonly outage: OutageState;
  readonly awaited?: Pick<AwaitedServices, 'isFrom'>;
  /** Keeps validations across restarts. Write access to it allows impersonating any token. */
  readonly store?: SharedState | undefined;
  /** False where a request must not await another request's work (Workers). */
  readonly isLongRunning: boolean;
  readonly clock: Clock;
}

/** A validation in progress. */
interface Attempt {
  readonly done: Promise<void>;
  /** Monotonic time after which requests fall back to the previous validation instead of waiting. */
  readonly awaitedUntilMs: number;
}

const TIMEOUT = { retryForMs: 1000, limitMs: 3000 };
const MAX_WAIT_MS = TIMEOUT.retryForMs + TIMEOUT.limitMs;
const MAX_TOKENS = 10_000;
/** How long another process may have known a token before its validation reaches the store. */
const UNSAVED_MS = 60_000;
/** Stale, so that any server can respond without a quorum. */
const SELF = '/v1/acl/token/self?stale';
/** A follower may be partitioned, and unaware of a revocation. */
const SELF_KIND = { ...kindOf('GET', SELF), prefer: { kind: 'leader' } } as const;
/** Either suffices. The second is what an agent requires for its own metrics. */
const METRICS_PERMISSIONS: readonly Permission[] = [
  { Resource: 'operator', Access: 'read' },
  { Resource: 'agent', Access: 'read', Segment: 'gateway' },
];
const AUTHORIZE = '/v1/internal/acl/authorize';
const ACLS_DISABLED = 401;
const NOT_FOUND = textResponse(403, 'ACL not found');

export function createTokenValidator(options: TokenValidatorOptions): TokenValidator {
  const { dispatch, clock, ttlMs, isLongRunning, outage, store } = options;
  const validations = new LruCache<string, Validation>(MAX_TOKENS);
  const saved = store && createSavedValidations(store, clock);
  const pending = new Map<string, Attempt>();
  let aclsEnabled: boolean | undefined;
  let lastSentMs = Number.NEGATIVE_INFINITY;

  /** Adopts a validation from before a restart, or from another process. */
  const restore = async (token: string): Promise<void> => {
    const found = aclsEnabled === false ? undefined : await saved?.load(token);
    if (found === undefined || found.sentMs <= (validations.get(token)?.sentMs ?? Number.NEGATIVE_INFINITY))
      return;
    validations.set(token, found);
    aclsEnabled ??= true;
  };
  const noteFailure = (token: string): void => {
    const last = validations.get(token);
    if (last !== undefined) last.failedMs = clock.monotonicMs();
  };
  const validate = async (token: string): Promise<void> => {
    // Continuing the saved epoch keeps the responses that were stored in it.
    if (saved !== undefined && !validations.has(token)) await restore(token);
    const sentMs = clock.monotonicMs();
    const response = await readToken(dispatch, token).catch(ignoreUnreachable);
    if (response === undefined || response.status >= 429) return noteFailure(token);
    aclsEnabled = response.status !== ACLS_DISABLED;
    lastSentMs = sentMs;
    const previous = validations.get(token);
    // Concurrent validations can finish out of order.
    if (!aclsEnabled || (previous !== undefined && previous.sentMs > sentMs)) return;
    const fingerprint = fingerprintOf(response);
    // A successor creates the configured tokens anew, which must not cost them the lost cluster's stored responses.
    const isRecreated =
      fingerprint !== undefined &&
      previous?.epoch.fingerprint !== undefined &&
      options.awaited?.isFrom(previous.sentMs);
    const epoch = isRecreated
      ? { ...previous.epoch, fingerprint }
      : nextEpoch(previous?.epoch, fingerprint, clock.monotonicMs());
    const { isOperator, savedMs } = (epoch === previous?.epoch && previous) || {};
    const unchangedSinceMs = unchangedSince(previous, epoch);
    const validation = {
      epoch,
      unchangedSinceMs,
      sentMs,
      expiresMs: expiryOf(response),
      isOperator,
      savedMs,
    };
    validations.set(token, validation);
    if (previous !== undefined && epoch !== previous.epoch) saved?.remove(token);
    saved?.save(token, validation);
  };
  /**
   * Revocation takes two seconds at most, provided that a server responds within one. So no request waits for an
   * attempt that began while the previous validation was fresh, or that is overdue.
   */
  const attempt = (token: string, isFresh: boolean): Attempt => {
    const awaitedUntilMs = clock.monotonicMs() + (isFresh && isLongRunning ? 0 : REVALIDATE_MS);
    if (!isLongRunning) return { done: validate(token), awaitedUntilMs };
    const running = pending.get(token) ?? {
      done: validate(token).finally(() => pending.delete(token)),
      awaitedUntilMs,
    };
    pending.set(token, running);
    return running;
  };
  const epochStart = (token: string, notBeforeMs: number): number | undefined => {
    if (aclsEnabled !== true) return Number.NEGATIVE_INFINITY;
    const last = validations.get(token);
    if (last === undefined || !isValid(last)) return undefined;
    return last.sentMs >= notBeforeMs ? last.epoch.startMs : undefined;
  };
  const isValid = ({ epoch, expiresMs }: Validation) =>
    epoch.fingerprint !== undefined && expiresMs > clock.nowMs();
  const since = (caller: Caller): MaybePromise<number | undefined> => {
    const token = aclsEnabled === false ? '' : tokenOf(caller.target, caller.headers);
    const last = aclsEnabled === true ? validations.get(token) : undefined;
    const sentMs = aclsEnabled === true ? last?.sentMs : lastSentMs;
    // Age counts up to the request's arrival. Otherwise a slow agent would disable the caches that relieve it.
    const arrivedMs = caller.validatedMs ?? clock.monotonicMs();
    const ageMs = arrivedMs - (sentMs ?? Number.NEGATIVE_INFINITY);
    if (ageMs < PREFETCH_MS) return epochStart(token, arrivedMs - REVALIDATE_MS);
    const lastKnown = () => epochStart(token, arrivedMs - ttlMs);
    if (caller.validatedMs !== undefined) return lastKnown();
    const canFallBack = last !== undefined && lastKnown() !== undefined;
    if (outage.isOutage()) {
      noteFailure(token);
      return canFallBack ? lastKnown() : restore(token).then(lastKnown);
    }
    const isFresh = ageMs < REVALIDATE_MS || aclsEnabled === false;
    const hasJustFailed = arrivedMs - (last?.failedMs ?? Number.NEGATIVE_INFINITY) < REVALIDATE_MS;
    const { done, awaitedUntilMs } = attempt(token, isFresh || hasJustFailed);
    if (isFresh && isLongRunning) return epochStart(token, arrivedMs - REVALIDATE_MS);
    if (canFallBack && awaitedUntilMs <= arrivedMs) return lastKnown();
    // An outage ends the wait, possibly before the attempt has read the saved validation.
    return outage
      .waitFor(done, canFallBack ? awaitedUntilMs - arrivedMs : MAX_WAIT_MS)
      .then(() =>
        outage.isOutage() && !validations.has(token) ? restore(token).then(lastKnown) : lastKnown(),
      );
  };
  /** @returns undefined if no server decided */
  const authorize = async (
    token: string,
    wanted: readonly Permission[],
  ): Promise<readonly boolean[] | undefined> => {
    if (outage.isOutage()) return undefined;
    const pending = dispatch(authorizeRequest(token, wanted)).catch(ignoreUnreachable);
    // Without servers, a client agent denies everything to a token that it has not cached.
    const response =
      (await settlesWithin(pending, MAX_WAIT_MS, outage)) && !outage.isOutage() ? await pending : undefined;
    if (response === undefined || response.status >= 429) return undefined;
    const results = response.status === 200 ? jsonOf(response) : undefined;
    return wanted.map((_, i) => Array.isArray(results) && isRecord(results[i]) && results[i].Allow === true);
  };
  const decideOperator = async (caller: Caller): Promise<boolean | undefined> => {
    await since(caller);
    if (aclsEnabled !== true) return true;
    const token = tokenOf(caller.target, caller.headers);
    const decision = (await authorize(token, METRICS_PERMISSIONS))?.includes(true);
    const last = validations.get(token);
    if (last === undefined) return decision;
    if (decision === undefined) return isValid(last) && last.isOperator;
    if (decision !== last.isOperator) {
      Object.assign(last, { isOperator: decision, savedMs: undefined });
      saved?.save(token, last);
    }
    return decision;
  };
  return {
    since,
    validationOf: ({ target, headers }) =>
      aclsEnabled === true ? validations.get(tokenOf(target, headers)) : undefined,
    revalidate: async (caller) => {
      const token = tokenOf(caller.target, caller.headers);
      if (validations.get(token)?.epoch.fingerprint !== undefined) await validate(token);
    },
    aclsEnabled: () => aclsEnabled,
    refusal: async (caller, mayWait = false) => {
      if ((await since(caller)) !== undefined) return undefined;
      const token = tokenOf(caller.target, caller.headers);
      const last = validations.get(token);
      if (last !== undefined && last.epoch.fingerprint === undefined) return NOT_FOUND;
      if (outage.isOutage() && !(mayWait && (await outageEnds(outage, clock)))) throw noKnownServers();
      const response = await readToken(dispatch, token);
      return response.status === 200 || response.status === ACLS_DISABLED ? undefined : response;
    },
    has: async (caller, wanted) => {
      await since(caller);
      if (aclsEnabled !== true) return wanted.map(() => true);
      return (await authorize(tokenOf(caller.target, caller.headers), wanted)) ?? wanted.map(() => false);
    },
    isOperator: async (caller) =>
      (await decideOperator(caller)) ??
      ((await outageEnds(outage, clock)) ? decideOperator(caller) : undefined),
  };
}

function unchangedSince(previous: Validation | undefined, epoch: PermissionEpoch): number {
  if (previous === undefined) return epoch.startMs - UNSAVED_MS;
  // Another process may have applied the previous permissions until its own revalidation.
  return epoch === previous.epoch ? previous.unchangedSinceMs : previous.sentMs + REVALIDATE_MS;
}

export function readToken(dispatch: Dispatch, token: string): Promise<UpstreamResponse> {
  const request = internalRead(SELF, credentials(token || ANONYMOUS_SECRET));
  return dispatch({ ...request, ...TIMEOUT, kind: SELF_KIND, isUrgent: true });
}

/** Consul sends no fingerprint. The index stands in, although unrelated ACL writes also raise it. */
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
