/** Materialized views: serves stale-tolerant reads from memory, with one blocking query keeping each view current. */

import { LruCache } from '../../shared/collections/lru-cache.ts';
import type { Clock, Random, Timer } from '../../shared/env.ts';
import { compactBytes } from '../../shared/http/body.ts';
import {
  type BufferedResponse,
  type HeaderList,
  headerOf,
  isSameBody,
  withoutHeaders,
} from '../http/message.ts';
import type { Dispatch, PoolRequest } from '../upstream/request.ts';
import { allowedAgeMs, type ViewQuery, viewQuery } from './cache-key.ts';
import { follow } from './follow.ts';

export interface ViewResponse extends BufferedResponse {
  /** Monotonic time at which an agent last confirmed the response. */
  readonly confirmedMs: number;
}

export interface Views {
  /**
   * Returns a cached response, or undefined if the read is ineligible or infrequent, or its view is
   * unpopulated or too old.
   */
  lookup(request: PoolRequest): ViewResponse | undefined;
  /**
   * For periodic readers: opens the view on the first read and retains it for `idleMs` after the last.
   *
   * @returns the response once the view is populated, or undefined if it cannot be cached
   */
  hold(request: PoolRequest, idleMs: number): Promise<ViewResponse | undefined>;
  /** Returns the view's last response, however old, with its `X-Consul-LastContact`, and keeps the view open. */
  lastKnown(request: PoolRequest): (ViewResponse & { readonly contactMs: number }) | undefined;
  /** The number of open views and their total size. */
  size(): { readonly count: number; readonly bytes: number };
  /** Closes all views and prevents new ones. */
  stop(): void;
}

export interface ViewsOptions {
  readonly dispatch: Dispatch;
  /** Returns the current view limit. Each view occupies one upstream blocking query. */
  readonly maxViews: () => number;
  /** Total size limit. A single response may use a quarter of it. */
  readonly maxBytes: number;
  readonly onHit: () => void;
  /** Called after a view has opened or grown. */
  readonly onGrowth?: () => void;
  readonly clock: Clock;
  readonly random: Random;
}

/** A view opens after this many reads within `READ_WINDOW_MS`. */
const MIN_READS = 3;
const READ_WINDOW_MS = 10_000;
export const IDLE_MS = 60_000;
/** Refresh interval of an unchanged view. A shorter one lowers the reported age but adds requests. */
const WAIT_MS = 10_000;
/** Refresh interval of a held view. */
const HELD_WAIT_MS = 55_000;
/** Any change in the catalog resends all of it, which would otherwise keep a server busy. */
const DUMP_BYTES_PER_SECOND = 1024 * 1024;
export const SWEEP_MS = 5000;
/** A view read this recently is not evicted for a new one, which prevents thrashing. */
const HOT_MS = 5000;
/** Delay before retrying a read that could not be watched. */
const REFUSED_MS = 60_000;
const MAX_COUNTED = 10_000;
/** Grace period after the wait and its 1/16 jitter, beyond which a view is no longer trusted. */
const GRACE_MS = 2000;
/** Estimated size of a view's key, headers and bookkeeping. */
export const OVERHEAD_BYTES = 1500;

/** A read's recent access count, or the time until which it gets no view. */
interface Tally {
  count: number;
  readonly sinceMs: number;
  readonly refusedUntilMs: number;
}

interface View {
  readonly isCached: boolean;
  /** Monotonic time of the last use. The view closes `idleMs` later. */
  usedMs: number;
  idleMs: number;
  /** The wait of the next blocking query. */
  waitMs: number;
  bytes: number;
  /** The last response. Not served while `isBroken`. */
  state: State | undefined;
  isBroken: boolean;
  /** Resolves on the first response or failure. */
  readonly ready: PromiseWithResolvers<void>;
  stop: () => void;
}

interface State extends BufferedResponse {
  readonly confirmedMs: number;
  /** The upstream `X-Consul-LastContact`. */
  readonly contactMs: number;
  /** The `Age` reported by the agent's cache; 0 while it is connected to a server. */
  readonly cacheAgeMs: number;
  /** The last rendered response, reused within the same millisecond. */
  rendered: { readonly response: ViewResponse; readonly contactMs: number } | undefined;
}

/** Invariant: `views` is ordered from least to most recently used, and `bytes` is the sum over them. */
export function createViews(options: ViewsOptions): Views {
  const { clock, maxBytes, maxViews } = options;
  const views = new Map<string, View>();
  const tallies = new LruCache<string, Tally>(MAX_COUNTED);
  let bytes = 0;
  let newest: View | undefined;
  let sweeper: Timer | undefined;
  let isStopped = false;

  const close = (key: string, view: View): void => {
    view.stop();
    if (view === newest) newest = undefined;
    view.ready.resolve();
    if (views.delete(key)) bytes -= view.bytes;
  };
  const evictTo = (count: number): boolean => {
    const nowMs = clock.monotonicMs();
    for (const [key, view] of views) {
      if (views.size <= count && bytes <= maxBytes) return true;
      if (views.size > count && nowMs - view.usedMs < HOT_MS) return false;
      close(key, view);
    }
    return views.size <= count;
  };
  const sweep = (): void => {
    const nowMs = clock.monotonicMs();
    for (const [key, view] of views) if (nowMs - view.usedMs > view.idleMs) close(key, view);
    evictTo(maxViews());
    sweeper = views.size === 0 ? undefined : clock.setTimer(SWEEP_MS, sweep);
  };
  const grow = (view: View, by: number): void => {
    view.bytes += by;
    bytes += by;
    if (bytes > maxBytes) evictTo(maxViews());
    if (by > 0) options.onGrowth?.();
  };

  const open = (query: ViewQuery, idleMs: number, waitMs: number): View | undefined => {
    const { key, isCached } = query;
    if (isStopped || maxViews() < 1 || !evictTo(maxViews() - 1)) return undefined;
    const view: View = {
      isCached,
      usedMs: clock.monotonicMs(),
      idleMs,
      waitMs,
      bytes: 0,
      state: undefined,
      isBroken: false,
      ready: Promise.withResolvers(),
      stop: () => undefined,
    };
    views.set(key, view);
    newest = view;
    sweeper ??= clock.setTimer(SWEEP_MS, sweep);
    const refuse = () => {
      close(key, view);
      tallies.set(key, { count: 0, sinceMs: 0, refusedUntilMs: clock.monotonicMs() + REFUSED_MS });
    };
    view.stop = follow({
      ...options,
      target: query.target,
      headers: query.headers,
      waitMs: () => view.waitMs,
      limitBytes: maxBytes / 4,
      maxBytesPerSecond: query.isCatalogDump ? DUMP_BYTES_PER_SECOND : undefined,
      onResponse: (response) => {
        // An agent with caching disabled treats `?cached` as a normal read, which a view must not replace.
        if (isCached && headerOf(response.headers, 'x-cache') === undefined) return refuse();
        if (response.list?.isKept === false) return refuse();
        const before = view.state?.body;
        view.state = stateOf(response, before, response.receivedMs ?? clock.monotonicMs());
        view.isBroken = false;
        view.ready.resolve();
        grow(view, response.body.length - (before?.length ?? 0));
      },
      onFailure: () => {
        view.isBroken = true;
        view.ready.resolve();
      },
      onRefusal: refuse,
    });
    grow(view, OVERHEAD_BYTES);
    return view;
  };
  const openIfFrequent = (query: ViewQuery): void => {
    const nowMs = clock.monotonicMs();
    const known = tallies.get(query.key);
    if (known !== undefined && nowMs < known.refusedUntilMs) return;
    const isCurrent = known !== undefined && nowMs - known.sinceMs <= READ_WINDOW_MS;
    const tally = isCurrent ? known : { count: 0, sinceMs: nowMs, refusedUntilMs: 0 };
    if (++tally.count >= MIN_READS) open(query, IDLE_MS, WAIT_MS);
    if (!isCurrent) tallies.set(query.key, tally);
  };
  /** Evicts nothing, because more held views than capacity would thrash. */
  const openHeld = (query: ViewQuery, idleMs: number): View | undefined => {
    const isRefused = (tallies.get(query.key)?.refusedUntilMs ?? 0) > clock.monotonicMs();
    if (isRefused) return undefined;
    if (views.size >= maxViews() || bytes >= maxBytes) return undefined;
    return open(query, idleMs, HELD_WAIT_MS);
  };
  const use = (key: string, view: View): void => {
    view.usedMs = clock.monotonicMs();
    // Reinserting makes V8 rehash the map every few reads.
    if (view === newest) return;
    newest = view;
    views.delete(key);
    views.set(key, view);
  };

  return {
    lookup: (request) => {
      const query = viewQuery(request);
      if (query === undefined || query.isCatalogDump) return undefined;
      const view = views.get(query.key);
      if (view === undefined) {
        openIfFrequent(query);
        return undefined;
      }
      const ageMs = allowedAgeMs(request.headers);
      if (ageMs === undefined) return undefined;
      use(query.key, view);
      view.waitMs = WAIT_MS;
      const maxStaleMs = request.kind.maxStaleMs ?? Number.POSITIVE_INFINITY;
      const found = currentResponse(view, Math.min(ageMs, trustedMs(WAIT_MS)), maxStaleMs, clock);
      if (found !== undefined) options.onHit();
      return found;
    },
    hold: async (request, idleMs) => {
      const query = viewQuery(request);
      if (query === undefined) return undefined;
      const view = views.get(query.key) ?? openHeld(query, idleMs);
      if (view === undefined) return undefined;
      view.idleMs = Math.max(view.idleMs, idleMs);
      use(query.key, view);
      await view.ready.promise;
      return currentResponse(view, trustedMs(HELD_WAIT_MS), Number.POSITIVE_INFINITY, clock);
    },
    lastKnown: (request) => {
      const key = viewQuery(request)?.key;
      const view = key === undefined ? undefined : views.get(key);
      if (key !== undefined && view !== undefined) use(key, view);
      return view?.state;
    },
    size: () => ({ count: views.size, bytes }),
    stop: () => {
      isStopped = true;
      sweeper?.cancel();
      for (const [key, view] of views) close(key, view);
    },
  };
}

/** Returns the maximum trusted age of a view that is refreshed every `waitMs`. */
function trustedMs(waitMs: number): number {
  return waitMs * (17 / 16) + GRACE_MS;
}

/** Headers that are regenerated for each response. */
const RENEWED: ReadonlySet<string> = new Set(['age', 'date', 'x-cache', 'x-consul-lastcontact']);

/** Reuses the previous buffer if the body is unchanged, so that caches keyed by its identity stay valid. */
function stateOf(
  { status, headers, body, list }: BufferedResponse,
  before: Uint8Array | undefined,
  nowMs: number,
): State {
  return {
    status,
    headers: withoutHeaders(headers, RENEWED),
    body: before !== undefined && isSameBody(before, body) ? before : compactBytes(body),
    list,
    confirmedMs: nowMs,
    contactMs: lastContactMs(headers),
    cacheAgeMs: wholeNumber(headerOf(headers, 'age')) * 1000,
    rendered: undefined,
  };
}

/**
 * Returns the view's response, or undefined if it is missing, broken or older than either bound.
 *
 * @param maxAgeMs limit on the time since an agent confirmed it
 * @param maxStaleMs limit on the time since the last leader contact, as in `max_stale`
 */
function currentResponse(
  { state, isBroken, isCached }: View,
  maxAgeMs: number,
  maxStaleMs: number,
  clock: Clock,
): ViewResponse | undefined {
  if (state === undefined || isBroken) return undefined;
  const sinceMs = clock.monotonicMs() - state.confirmedMs;
  const contactMs = state.contactMs + sinceMs;
  if (sinceMs > maxAgeMs || contactMs > maxStaleMs) return undefined;
  const wholeMs = Math.floor(contactMs);
  if (state.rendered?.contactMs === wholeMs) return state.rendered.response;
  const headers = [...state.headers, 'X-Consul-Lastcontact', String(wholeMs)];
  const ageMs = state.cacheAgeMs === 0 ? 0 : state.cacheAgeMs + sinceMs;
  if (isCached) headers.push('X-Cache', 'HIT', 'Age', String(Math.floor(ageMs / 1000)));
  const { status, body, list, confirmedMs } = state;
  const response = { status, body, list, headers, confirmedMs };
  state.rendered = { response, contactMs: wholeMs };
  return response;
}

/** How long the responding server had been without contact with the leader. */
export function lastContactMs(headers: HeaderList): number {
  return wholeNumber(headerOf(headers, 'x-consul-lastcontact'));
}

function wholeNumber(text: string | undefined): number {
  return text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : 0;
}
