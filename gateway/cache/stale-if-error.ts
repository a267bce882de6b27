/** Stale-if-error: serves the last successful response to a stale read while no agent responds. */

import { LruCache } from '../../shared/collections/lru-cache.ts';
import type { Clock } from '../../shared/env.ts';
import { ConsulError, noKnownServers } from '../../shared/errors.ts';
import { concatChunks } from '../../shared/http/body.ts';
import {
  type BufferedResponse,
  headerOf,
  isBuffered,
  isRecord,
  parseJson,
  type UpstreamResponse,
  withoutHeaders,
} from '../http/message.ts';
import { hashed } from '../http/secrets.ts';
import { withoutQuery } from '../http/target.ts';
import { IncompleteCatalog } from '../upstream/awaited-services.ts';
import { LASTING_OUTAGE_MS, type OutageState, settlesWithin } from '../upstream/outage.ts';
import type { Dispatch, Layer, PoolRequest } from '../upstream/request.ts';
import { isLeadershipLost } from '../upstream/retry-rules.ts';
import { coalescingKey } from './cache-key.ts';
import type { SharedState } from './store.ts';
import type { TokenValidator } from './token-validator.ts';
import { lastContactMs, type ViewResponse, type Views } from './views.ts';

export interface StaleIfErrorOptions {
  readonly state: SharedState;
  /** How long a stored response may be served; 0 disables the cache. */
  readonly ttlMs: number;
  readonly retryDeadlineMs: number;
  readonly onServed: () => void;
  readonly outage: OutageState;
  readonly views?: Pick<Views, 'lastKnown'>;
  /** During a lasting outage, fails a read without a stored response at once instead of retrying it. */
  readonly failsFast?: boolean;
  readonly tokens: Pick<TokenValidator, 'aclsEnabled' | 'revalidate' | 'since' | 'validationOf'>;
  /** How long a token stays valid while no agent responds. */
  readonly aclCacheTtlMs: number;
  readonly clock: Clock;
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

/** Gateways of different releases share this format through Redis, so the field names are fixed. */
interface StoredHead {
  readonly status: number;
  readonly headers: readonly string[];
  /** Wall-clock time; the gateways' clocks are expected to agree within seconds. */
  readonly storedMs: number;
  /** Stored while ACLs were enabled, so serving it requires a validated token. */
  readonly isGuarded?: boolean;
  /** The permissions of the token when it was stored. */
  readonly fingerprint?: string | undefined;
  /** How long its server had been without contact with the leader at `storedMs`. */
  readonly contactMs?: number;
}

/** How long a read retries before it falls back. */
const RETRY_FOR_MS = 2000;
/** How long a non-blocking read waits for the pool if it could fall back. Well below a DNS client's timeout. */
const GRACE_MS = 500;
/** The same without a leader. The read may have gone to a failed server, or to a client agent that forwards to one. */
const DEGRADED_GRACE_MS = 25;
/** Epochs use the monotonic clock and stored responses the wall clock, and a first read starts both at once. */
const CLOCK_SLACK_MS = 100;
const REWRITE_MS = 1000;
/** How often the unchanged response of a view is stored again. */
const KEEP_MS = 30_000;
const MAX_KEYS = 10_000;
/** Beyond this many per TTL, an empty list is stored only when it is read again. */
const MAX_NEW_EMPTY = 1000;
const MAX_BODY_BYTES = 1024 * 1024;
const LINE_FEED = 0x0a;

/** Tries the pool briefly, then the stored response, then the pool again until the retry deadline. */
export function staleIfError(options: StaleIfErrorOptions): StaleIfError {
  const { clock, retryDeadlineMs, tokens, aclCacheTtlMs, onServed, outage, views, failsFast } = options;
  const { evict, store: remember, lookup } = createLastKnownGood(options);
  const retryForMs = Math.min(RETRY_FOR_MS, retryDeadlineMs);
  // With a shorter TTL, the token's validation has expired by the time the fallback is needed.
  const storesWithAcls = options.ttlMs > 0 && aclCacheTtlMs > retryForMs;

  /** When each body that a view has served is next stored. */
  const keepAfterMs = new WeakMap<Uint8Array, number>();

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
  /** Returns the newer of the view's last response and the stored one. */
  const recall = async (request: PoolRequest, maxStaleMs: number): Promise<BufferedResponse | undefined> => {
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
    const stored = await lookup(keyOf(request), maxStaleMs, tokens.aclsEnabled(), maxAgeMs);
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
    const graceMs = outage.isDegraded() ? DEGRADED_GRACE_MS : GRACE_MS;
    if (attempt === undefined || !(mayWait || (await settlesWithin(attempt, graceMs, outage)))) {
      // Recalling may have to validate the token, which can take longer than the read.
      const recalled = recall(request, maxStaleMs);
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
  /** Waits outside the async functions, whose frames would add a kilobyte to each blocking query. */
  const waitWithFallback = (next: Dispatch, request: PoolRequest, maxStaleMs: number) => {
    const sent = next({ ...request, retryForMs });
    const resume = () =>
      request.cancel.isCancelled ? sent : readWithFallback(next, request, maxStaleMs, sent);
    return sent.then(resume, resume);
  };
  /** A refusal may be the last sign of a policy edit before an outage, and the token may have other stored responses. */
  const revalidateIfRefused = (request: PoolRequest, response: UpstreamResponse) =>
    response.status === 403 ? tokens.revalidate(request).then(() => response) : response;
  const layer: Layer = (next) => (request) => {
    const maxStaleMs = allowedAgeMs(request);
    const read = request.kind.blocking === undefined ? readWithFallback : waitWithFallback;
    const pending = maxStaleMs === undefined ? next(request) : read(next, request, maxStaleMs);
    return storesWithAcls ? pending.then((response) => revalidateIfRefused(request, response)) : pending;
  };
  const keep = (request: PoolRequest, response: ViewResponse): void => {
    const nowMs = clock.monotonicMs();
    const afterMs = keepAfterMs.get(response.body);
    if (nowMs < (afterMs ?? nowMs) || allowedAgeMs(request) === undefined) return;
    // The first write is dropped if it closely follows that of the previous body.
    keepAfterMs.set(response.body, nowMs + (afterMs === undefined ? REWRITE_MS : KEEP_MS));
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
  return coalescingKey(withoutQuery(target, 'index', 'wait', 'max_stale'), headers);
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

export interface LastKnownGood {
  /** Stores a successful response, at most once a second per key. A 404 removes it. Never rejects. */
  store(
    key: string,
    response: UpstreamResponse,
    aclsEnabled?: boolean,
    ageMs?: number,
    fingerprint?: string,
  ): Promise<void>;
  /**
   * Returns a recent enough response with `X-Proconsul-Stale: true` and `Age`.
   *
   * @param maxStaleMs limit on the time since its server's last contact with the leader, as in `max_stale`
   * @param aclsEnabled unless true, only responses stored without ACLs are returned
   * @param maxAgeMs limit on the time since it was received, for the permissions that it was stored with
   */
  lookup(
    key: string,
    maxStaleMs: number,
    aclsEnabled?: boolean,
    maxAgeMs?: (fingerprint: string | undefined) => number,
  ): Promise<BufferedResponse | undefined>;
  /** Removes the response for all gateways that share the store. Never rejects. */
  evict(key: string): Promise<void>;
}

/** A response that is dated further in the future has an unknown age. */
const MAX_SKEW_MS = 60_000;

/** Headers that are regenerated each time the response is served. */
const NOT_STORED: ReadonlySet<string> = new Set([
  'age',
  'date',
  'x-consul-knownleader',
  'x-consul-lastcontact',
]);

export function createLastKnownGood({
  state,
  ttlMs,
  clock,
}: Pick<StaleIfErrorOptions, 'state' | 'ttlMs' | 'clock'>): LastKnownGood {
  /** When each key was last written, so that a hot read doesn't become a hot write. */
  const writtenMs = new LruCache<string, number>(MAX_KEYS);
  const admitsEmpty = emptyListAdmission(ttlMs);
  /** When each entry's newest stored response, 403 or 404 arrived. Short reads overtake queued responses. */
  const newestMs = new LruCache<string, number>(MAX_KEYS);
  /** @returns the entry's name, unless a newer response has changed it */
  const claim = (key: string, ageMs: number): string | undefined => {
    // Keys hold tokens; only their hash leaves the process.
    const name = `lkg:${hashed(key)}`;
    const arrivedMs = clock.monotonicMs() - ageMs;
    if (arrivedMs < (newestMs.get(name) ?? arrivedMs)) return undefined;
    newestMs.set(name, arrivedMs);
    return name;
  };
  const evict = async (key: string, ageMs = 0): Promise<void> => {
    const name = ttlMs > 0 ? claim(key, ageMs) : undefined;
    if (name === undefined) return;
    writtenMs.delete(key);
    await state.delete(name);
  };
  return {
    store: async (key, response, aclsEnabled = false, ageMs = 0, fingerprint = undefined) => {
      if (response.status === 404 && writtenMs.has(key)) return evict(key, ageMs);
      if (response.status === 404 && ttlMs > 0) claim(key, ageMs);
      if (
        ttlMs === 0 ||
        response.status !== 200 ||
        !isBuffered(response) ||
        response.body.length > MAX_BODY_BYTES
      )
        return;
      const nowMs = clock.monotonicMs();
      if (nowMs - (writtenMs.get(key) ?? Number.NEGATIVE_INFINITY) < REWRITE_MS) return;
      if (isEmptyList(response.body) && !writtenMs.has(key) && !admitsEmpty(key, nowMs)) return;
      const name = claim(key, ageMs);
      if (name === undefined) return;
      writtenMs.set(key, nowMs);
      // A view has added its age to the header, but a queue has not.
      const addedMs = response.receivedMs === undefined ? ageMs : 0;
      const headers = withoutHeaders(response.headers, NOT_STORED);
      const head: StoredHead = {
        status: response.status,
        headers,
        storedMs: clock.nowMs() - ageMs,
        isGuarded: aclsEnabled,
        fingerprint,
        contactMs: Math.max(0, Math.round(lastContactMs(response.headers) - addedMs)),
      };
      // A line of JSON, then the body.
      const line = new TextEncoder().encode(`${JSON.stringify(head)}\n`);
      const stored = concatChunks([line, response.body], line.length + response.body.length);
      await state.set(name, stored, ttlMs);
    },
    evict,
    lookup: async (key, maxStaleMs, aclsEnabled = false, maxAgeMs = () => ttlMs) => {
      const nowMs = clock.nowMs();
      const stored = await state.get(`lkg:${hashed(key)}`);
      const lineEnd = stored?.indexOf(LINE_FEED) ?? -1;
      const head = stored === undefined || lineEnd === -1 ? undefined : headOf(stored.subarray(0, lineEnd));
      if (stored === undefined || head === undefined || (head.isGuarded && !aclsEnabled)) return undefined;
      if (head.storedMs > nowMs + MAX_SKEW_MS) return undefined;
      const ageMs = Math.floor(Math.max(0, nowMs - head.storedMs));
      const { contactMs = 0, fingerprint } = head;
      if (ageMs > Math.min(maxStaleMs - contactMs, ttlMs, maxAgeMs(fingerprint))) return undefined;
      return markedStale({ ...head, body: stored.subarray(lineEnd + 1) }, ageMs, contactMs);
    },
  };
}

/** Keeps a flood of lookups of missing names from evicting the responses that matter in an outage. */
function emptyListAdmission(periodMs: number): (key: string, nowMs: number) => boolean {
  const skipped = new LruCache<string, true>(MAX_KEYS);
  let periodEndMs = Number.NEGATIVE_INFINITY;
  let count = 0;
  return (key, nowMs) => {
    if (nowMs >= periodEndMs) {
      periodEndMs = nowMs + periodMs;
      count = 0;
      skipped.clear();
    }
    if (++count <= MAX_NEW_EMPTY || skipped.has(key)) return true;
    skipped.set(key, true);
    return false;
  };
}

function isEmptyList(body: Uint8Array): boolean {
  return body.length <= '[]\n'.length && String.fromCharCode(...body).startsWith('[]');
}

function markedStale(
  { status, headers, body }: BufferedResponse,
  ageMs: number,
  contactMs: number,
): BufferedResponse {
  const contact = ['X-Consul-Knownleader', 'false', 'X-Consul-Lastcontact', String(contactMs + ageMs)];
  const marks = ['Age', String(Math.floor(ageMs / 1000)), 'X-Proconsul-Stale', 'true'];
  return { status, headers: [...withoutHeaders(headers, NOT_STORED), ...contact, ...marks], body };
}

/** Treats a malformed entry as a miss, because another gateway version may have written it. */
function headOf(json: Uint8Array): StoredHead | undefined {
  const head = parseJson(new TextDecoder().decode(json));
  if (!isRecord(head)) return undefined;
  const { status, headers, storedMs, isGuarded, fingerprint, contactMs } = head;
  if (typeof status !== 'number' || typeof storedMs !== 'number' || !Array.isArray(headers)) return undefined;
  return headers.every((part) => typeof part === 'string')
    ? {
        status,
        headers,
        storedMs,
        isGuarded: isGuarded === true,
        fingerprint: typeof fingerprint === 'string' ? fingerprint : undefined,
        contactMs: typeof contactMs === 'number' ? contactMs : 0,
      }
    : undefined;
}
