/** Stale-if-error: serves the last successful response to a stale read while no agent responds. */

import { ConsulError, noKnownServers } from '../../shared/errors.ts';
import { type BufferedResponse, headerOf, isBuffered, type UpstreamResponse } from '../http/message.ts';
import { withoutQuery } from '../http/target.ts';
import { IncompleteCatalog } from '../upstream/awaited-services.ts';
import { LASTING_OUTAGE_MS, type OutageState, settlesWithin } from '../upstream/outage.ts';
import type { Dispatch, Layer, PoolRequest } from '../upstream/request.ts';
import { isLeadershipLost } from '../upstream/retry-rules.ts';
import { coalescingKey, isOwnRead, withoutOwnMark } from './cache-key.ts';
import type { LargeLists } from './large-lists.ts';
import {
  createLastKnownGood,
  type LastKnownGoodOptions,
  markedStale,
  REWRITE_MS,
  type Restore,
} from './last-known-good.ts';
import type { TokenValidator } from './token-validator.ts';
import { lastContactMs, type ViewResponse, type Views } from './views.ts';

export interface StaleIfErrorOptions extends LastKnownGoodOptions {
  readonly retryDeadlineMs: number;
  readonly onServed: () => void;
  readonly outage: OutageState;
  /** The extra time that a read needs on a long link. */
  readonly allowanceMs?: () => number;
  readonly views?: Pick<Views, 'lastKnown'>;
  readonly lists?: Pick<LargeLists, 'restore'>;
  /** During a lasting outage, fails a read without a stored response at once instead of retrying it. */
  readonly failsFast?: boolean;
  readonly tokens: Pick<TokenValidator, 'aclsEnabled' | 'revalidate' | 'since' | 'validationOf'>;
  /** How long a token stays valid while no agent responds. */
  readonly aclCacheTtlMs: number;
}

export interface StaleIfError {
  readonly layer: Layer;
  /** Stores a response that a view served in place of `layer`. Cheap enough to call on every read. */
  keep(request: PoolRequest, response: ViewResponse): void;
  /** Marks a view's response as stale during an outage, which its blocking query may not have noticed yet. */
  markInOutage(response: ViewResponse): BufferedResponse;
}

/** A usable response, or what the pool gave instead. */
type Outcome =
  | { readonly isUsable: boolean; readonly response: UpstreamResponse }
  | { readonly isUsable: false; readonly error: ConsulError };

/** How long a read retries before it falls back. */
const RETRY_FOR_MS = 2000;
/** How long a non-blocking read waits for the pool if it could fall back. Well below a DNS client's timeout. */
const GRACE_MS = 500;
/** A further wait before a large list is restored, because it takes that long to read. Still below a DNS client's timeout. */
const LIST_GRACE_MS = 3000;
/** Replaces both without a leader. The read may have gone to a failed server, or to a client agent that forwards to one. */
const DEGRADED_GRACE_MS = 25;
/** Epochs use the monotonic clock and stored responses the wall clock, and a first read starts both at once. */
const CLOCK_SLACK_MS = 100;
/** How often the unchanged response of a view is stored again. */
const KEEP_MS = 30_000;

/** Tries the pool briefly, then the stored response, then the pool again until the retry deadline. */
export function staleIfError(options: StaleIfErrorOptions): StaleIfError {
  const { clock, retryDeadlineMs, tokens, aclCacheTtlMs, onServed, outage, views, failsFast } = options;
  const { evict, store: remember, lookup } = createLastKnownGood(options);
  const retryForMs = Math.min(RETRY_FOR_MS, retryDeadlineMs);
  // With a shorter TTL, the token's validation has expired by the time the fallback is needed.
  const storesWithAcls = options.ttlMs > 0 && aclCacheTtlMs > retryForMs;

  /** When each body that a view has served is next stored. */
  const keepAfterMs = new WeakMap<object, number>();

  /** @param receivedMs monotonic */
  const store = async (
    request: PoolRequest,
    response: UpstreamResponse,
    receivedMs?: number,
  ): Promise<void> => {
    const sinceMs = await tokens.since(request);
    const aclsEnabled = tokens.aclsEnabled();
    const nowMs = clock.monotonicMs();
    const epoch = tokens.validationOf(request)?.epoch;
    const isInEpoch = sinceMs !== undefined && sinceMs === epoch?.startMs && sinceMs <= (receivedMs ?? nowMs);
    if (aclsEnabled === false || (aclsEnabled && storesWithAcls && isInEpoch))
      await remember(
        keyOf(request),
        response,
        aclsEnabled,
        nowMs - (receivedMs ?? nowMs),
        epoch?.fingerprint,
      );
  };
  /** Returns the newer of the view's last response and the stored one. @param attempt the read that is still in progress */
  const recall = async (
    request: PoolRequest,
    maxStaleMs: number,
    attempt?: Promise<Outcome>,
  ): Promise<BufferedResponse | undefined> => {
    const sinceMs = await tokens.since(request);
    if (sinceMs === undefined || options.ttlMs === 0) return undefined;
    const nowMs = clock.monotonicMs();
    const viewed = views?.lastKnown(request);
    const viewAgeMs = nowMs - (viewed?.confirmedMs ?? Number.NEGATIVE_INFINITY);
    const isViewUsable =
      viewed !== undefined &&
      viewAgeMs <= Math.min(maxStaleMs - viewed.contactMs, options.ttlMs, nowMs - sinceMs);
    const validation = tokens.validationOf(request);
    const maxAgeMs = (fingerprint: string | undefined): number => {
      if (isViewUsable) return viewAgeMs - CLOCK_SLACK_MS;
      const epochMs = nowMs - sinceMs + CLOCK_SLACK_MS;
      const isSame = fingerprint !== undefined && fingerprint === validation?.epoch.fingerprint;
      return isSame ? Math.max(epochMs, nowMs - validation.unchangedSinceMs) : epochMs;
    };
    const restore: Restore = async (storedMs, text) => {
      if (!isOwnRead(request.headers)) return undefined;
      if (attempt && !outage.isDegraded() && (await settlesWithin(attempt, LIST_GRACE_MS, outage)))
        return undefined;
      return options.lists?.restore(request, storedMs, text);
    };
    const stored = await lookup(keyOf(request), maxStaleMs, tokens.aclsEnabled(), maxAgeMs, restore);
    return (
      stored ?? (isViewUsable ? markedStale(viewed, Math.floor(viewAgeMs), viewed.contactMs) : undefined)
    );
  };
  const tryPool = async (
    next: Dispatch,
    request: PoolRequest,
    sent?: Promise<UpstreamResponse>,
  ): Promise<Outcome> => {
    try {
      const response = await (sent ?? next({ ...request, retryForMs }));
      if (await isLeadershipLost(response)) return { isUsable: false, response };
      if (response.status === 403) await evict(keyOf(request));
      else void store(request, response, response.receivedMs);
      return { isUsable: true, response };
    } catch (error) {
      if (!(error instanceof ConsulError)) throw error;
      if (error instanceof IncompleteCatalog && error.partial && tokens.aclsEnabled() && !storesWithAcls)
        return { isUsable: false, response: error.partial };
      return { isUsable: false, error };
    }
  };
  const isHopeless = () => failsFast === true && outage.isOutage(LASTING_OUTAGE_MS);
  const served = (response: BufferedResponse): BufferedResponse => {
    onServed();
    return response;
  };
  const readWithFallback = async (
    next: Dispatch,
    request: PoolRequest,
    maxStaleMs: number,
    sent?: Promise<UpstreamResponse>,
  ): Promise<UpstreamResponse> => {
    // A blocking query that returned at once would make its client spin.
    const mayWait = request.kind.blocking !== undefined;
    const attempt = mayWait || !outage.isOutage() ? tryPool(next, request, sent) : undefined;
    const graceMs = outage.isDegraded() ? DEGRADED_GRACE_MS : GRACE_MS + (options.allowanceMs?.() ?? 0);
    if (attempt === undefined || !(mayWait || (await settlesWithin(attempt, graceMs, outage)))) {
      // Recalling may have to validate the token, which can take longer than the read.
      const recalled = recall(request, maxStaleMs, attempt);
      const stored = await (attempt ? Promise.race([recalled, attempt.then(() => undefined)]) : recalled);
      if (stored !== undefined || isHopeless()) {
        discard(attempt);
        if (stored === undefined) throw noKnownServers();
        return served(stored);
      }
    }
    const outcome = await (attempt ?? tryPool(next, request));
    if (outcome.isUsable) return outcome.response;
    const stored = await recall(request, maxStaleMs);
    if (stored !== undefined) return served(stored);
    if ('response' in outcome) return outcome.response;
    const leftMs = retryDeadlineMs - retryForMs;
    if (leftMs <= 0 || request.cancel.isCancelled || isHopeless()) throw outcome.error;
    return next({ ...request, retryForMs: leftMs });
  };
  /** A refusal may be the last sign of a policy edit before an outage, and the token may have other stored responses. */
  const revalidatingIfRefused = (request: PoolRequest, pending: Promise<UpstreamResponse>) =>
    storesWithAcls
      ? pending.then((response) =>
          response.status === 403 ? tokens.revalidate(request).then(() => response) : response,
        )
      : pending;
  /** Waits outside the async functions, whose frames would add a kilobyte to each blocking query. */
  const waitWithFallback = (next: Dispatch, request: PoolRequest, maxStaleMs: number) => {
    const sent = next(request);
    const resume = () =>
      revalidatingIfRefused(
        request,
        request.cancel.isCancelled ? sent : readWithFallback(next, request, maxStaleMs, sent),
      );
    return sent.then(resume, resume);
  };
  const layer: Layer = (next) => (request) => {
    const maxStaleMs = allowedAgeMs(request);
    if (maxStaleMs === undefined) return revalidatingIfRefused(request, next(request));
    return request.kind.blocking === undefined
      ? revalidatingIfRefused(request, readWithFallback(next, request, maxStaleMs))
      : waitWithFallback(next, { ...request, retryForMs }, maxStaleMs);
  };
  const keep = (request: PoolRequest, response: ViewResponse): void => {
    const nowMs = clock.monotonicMs();
    const version = response.list?.items ?? response.body;
    const afterMs = keepAfterMs.get(version);
    if (nowMs < (afterMs ?? nowMs) || allowedAgeMs(request) === undefined) return;
    // The first write is dropped if it closely follows that of the previous body.
    keepAfterMs.set(version, nowMs + (afterMs === undefined ? REWRITE_MS : KEEP_MS));
    void store(request, response, response.confirmedMs);
  };
  const markInOutage = (response: ViewResponse): BufferedResponse => {
    if (!outage.isOutage()) return response;
    const ageMs = Math.floor(clock.monotonicMs() - response.confirmedMs);
    // An agent's cache may have been without a server for longer, and still confirm the view.
    const cachedMs = 1000 * Number(headerOf(response.headers, 'age') ?? 0);
    const oldestMs = Math.max(ageMs, cachedMs);
    return served(markedStale(response, oldestMs, Math.max(0, lastContactMs(response.headers) - oldestMs)));
  };
  return { layer, keep, markInOutage };
}

/** @returns undefined if the response is neither stored nor served from the store */
function allowedAgeMs({ kind }: PoolRequest): number | undefined {
  return kind.isStorable ? kind.maxStaleMs : undefined;
}

function keyOf({ target, headers }: PoolRequest): string {
  return coalescingKey(withoutQuery(target, 'index', 'wait', 'max_stale'), withoutOwnMark(headers));
}

/** Lets a read finish in the background, where it refreshes the stored response. */
function discard(attempt: Promise<Outcome> | undefined): void {
  attempt
    ?.then((outcome) =>
      'response' in outcome && !isBuffered(outcome.response) ? outcome.response.body.cancel() : undefined,
    )
    // The caller has its response.
    .catch(() => undefined);
}
