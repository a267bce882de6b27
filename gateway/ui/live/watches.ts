/** Starts a window's watches, divides the browser's connections between them, and tells whether all are current. */

import { queryText } from '../../../shared/client/transport.ts';
import type { Env } from '../../../shared/env.ts';
import type { ApiError, ApiRequest, ApiResponse, CallApi } from '../api.ts';
import type { Scope } from '../scope.ts';
import type { ResponseCache } from '../visit.ts';
import { LAGS, type Lag, POLL_MS, type Watch, watchLive } from './live.ts';
import { ReadGate } from './read-gate.ts';
import { watchWindows } from './windows.ts';

/** Size of the response cache, which lets a revisited page render immediately. */
const MAX_CACHED_RESPONSES = 20;

/**
 * Browsers open at most six connections per host across all windows, and each blocking query occupies one.
 * The others remain for page loads, polling and writes.
 */
const MAX_BLOCKING_QUERIES = 4;
/** Only this many of a page's watches block: those marked `isMain`, and then the first ones. */
const MAIN_WATCHES = 2;
/** Polling interval of a main watch when the window's share of blocking queries is used up. */
const MAIN_POLL_MS = 2000;

const LATE_WRITE_MS = 2000;
/** How often to look for overdue responses. */
const TICK_MS = 500;
/** A longer time between two ticks means that the tab or the computer was suspended. */
const SUSPENSION_MS = 5000;

export interface Freshness {
  /** The worst among the page's watches. Undefined if all are current. */
  readonly lag: Lag | undefined;
  /** The error behind `failed`. */
  readonly error: ApiError | undefined;
  /** Unix milliseconds of the oldest data on the page. */
  readonly sinceMs: number | undefined;
}

export interface Watches {
  /** Shares the connections with the watches. */
  readonly call: CallApi;
  readonly watch: Scope['watch'];
  freshness(): Freshness;
  /** Whether ACLs have hidden a part of the page's content. */
  isPartial(): boolean;
  /** Whether a write has been waiting for its response for some time. */
  isWriteLate(): boolean;
  /** Empties the cache and reads everything again. */
  invalidate(): void;
  /** Calls `changed` whenever `freshness().lag`, `isPartial()` or `isWriteLate()` changes. @returns a function that unsubscribes */
  onLag(changed: () => void): () => void;
  /** Repeats the failed requests without waiting for their backoff. */
  retry(): void;
  close(): void;
}

/** @param cache belongs to the token of `send` */
export function createWatches(send: CallApi, env: Env, cache: ResponseCache = new Map()): Watches {
  const remember = (key: string, response: ApiResponse) => {
    cache.delete(key);
    cache.set(key, { response });
    const [oldest] = cache.keys();
    if (oldest !== undefined && cache.size > MAX_CACHED_RESPONSES) cache.delete(oldest);
  };
  let count = 0;
  const open = new Map<Watch<unknown>, ApiRequest>();
  /** The watches whose last response was filtered by ACLs. */
  const partial = new Set<number>();
  /** The watches whose endpoints can block, by their priority. Lower comes first. */
  const blockable = new Map<number, Watch<unknown>>();
  const blocking = new Set<number>();
  const pollMs = (order: number): number | undefined => {
    const rank = [...blockable.keys()].filter((other) => other < order).length;
    if (rank >= MAIN_WATCHES) return POLL_MS;
    return rank < Math.floor(MAX_BLOCKING_QUERIES / windows.count()) ? undefined : MAIN_POLL_MS;
  };
  /** Cancels the blocking queries that exceed the window's share. */
  const releaseConnections = () => {
    for (const order of blocking) {
      if (pollMs(order) === undefined) continue;
      blocking.delete(order);
      blockable.get(order)?.refresh();
    }
  };
  const windows = watchWindows(env, releaseConnections);
  const { call: gated } = new ReadGate({
    call: send,
    clock: env.clock,
    isShared: () => windows.count() > 1,
    onLeaderChange: () => {
      for (const [live, { isProbe }] of open) if (!isProbe) live.refresh();
    },
  });

  const writes = new Set<{ readonly startMs: number }>();
  let writtenMs: number | undefined;
  const call: CallApi = (request) => {
    if (request.method !== 'PUT' && request.method !== 'DELETE') return gated(request);
    const write = { startMs: env.clock.monotonicMs() };
    writes.add(write);
    return gated(request).finally(() => {
      writes.delete(write);
      writtenMs = env.clock.monotonicMs();
    });
  };
  const isWriteLate = () =>
    [...writes].some(({ startMs }) => env.clock.monotonicMs() - startMs > LATE_WRITE_MS);
  /** A polled watch would contradict the notice about a write. A bulk write causes one read, at its end. */
  const showWrites = () => {
    if (writtenMs === undefined || writes.size > 0) return;
    writtenMs = undefined;
    for (const [order, live] of blockable) if (!blocking.has(order)) live.reread();
  };

  const freshness = () =>
    freshnessOf([...open].flatMap(([live, { isConfiguration }]) => (isConfiguration ? [] : live)));
  const listeners = new Set<() => void>();
  const isPartial = () => partial.size > 0;
  let reported = ',false,false';
  const report = () => {
    const state = [freshness().lag, isPartial(), isWriteLate()].join();
    if (state === reported) return;
    reported = state;
    for (const changed of listeners) changed();
  };
  const onTick = () => {
    showWrites();
    report();
  };
  const stopMonitoring = monitorTab(env, onTick, () => {
    for (const live of open.keys()) live.interrupt();
    report();
  });

  const watch: Scope['watch'] = <T>(...[request, read, onChange]: Parameters<typeof watch<T>>) => {
    // A denial that one watch accepts as its result is none for another.
    const key = `${request.acceptedStatus} ${request.path}${queryText(request.query ?? {})}`;
    const last = cache.get(key);
    const order = count++ - (request.isMain ? Number.MAX_SAFE_INTEGER : 0);
    const live: Watch<T> = watchLive<T>({
      request: { withoutLeader: 'stale', ...request },
      read: (response) => {
        remember(key, response);
        if (response.index !== undefined && !request.isPolled && !blockable.has(order)) {
          blockable.set(order, live);
          releaseConnections();
        }
        return read(response);
      },
      initial: last && { value: read(last.response), currentAtMs: last.currentAtMs },
      // An unchanged response is not read again, although its header may have changed.
      call: async (sent) => {
        const response = await call(sent);
        if (response.isPartial && open.has(live) && !request.isConfiguration) partial.add(order);
        else partial.delete(order);
        return response;
      },
      onChange: () => {
        const cached = cache.get(key);
        if (live.currentAtMs === undefined) cache.delete(key);
        else if (cached !== undefined) cached.currentAtMs = live.currentAtMs;
        onChange();
        report();
      },
      pollMs: () => {
        const intervalMs = pollMs(order);
        if (intervalMs === undefined) blocking.add(order);
        else blocking.delete(order);
        return intervalMs;
      },
      env,
      isVisible: () => !document.hidden,
    });
    open.set(live, request);
    report();
    const { close } = live;
    return Object.assign(live, {
      close: () => {
        close();
        open.delete(live);
        partial.delete(order);
        blockable.delete(order);
        blocking.delete(order);
        report();
      },
    });
  };
  return {
    call,
    watch,
    freshness,
    isPartial,
    isWriteLate,
    invalidate() {
      cache.clear();
      for (const [live, { isPolled, isProbe }] of open) if (!isPolled && !isProbe) live.reread();
    },
    onLag(changed) {
      listeners.add(changed);
      return () => listeners.delete(changed);
    },
    retry() {
      for (const live of open.keys()) if (live.lag() === 'failed') live.refresh();
    },
    close() {
      windows.close();
      stopMonitoring();
    },
  };
}

function freshnessOf(watches: readonly Watch<unknown>[]): Freshness {
  const lag = LAGS.find((each) => watches.some((live) => live.lag() === each));
  const times = watches.flatMap(({ currentAtMs }) => currentAtMs ?? []);
  return {
    lag,
    error: watches.find((live) => live.lag() === 'failed')?.error,
    sinceMs: times.length > 0 ? Math.min(...times) : undefined,
  };
}

/**
 * @param onInterrupted called when the tab is hidden or shown, and after a suspension or a step of the wall clock
 * @returns a function that stops the calls
 */
function monitorTab({ clock }: Env, onTick: () => void, onInterrupted: () => void): () => void {
  let lastMs = clock.nowMs();
  const tick = () => {
    const gapMs = clock.nowMs() - lastMs;
    lastMs += gapMs;
    timer = clock.setTimer(TICK_MS, tick);
    if (gapMs < 0 || gapMs > SUSPENSION_MS) onInterrupted();
    else onTick();
  };
  let timer = clock.setTimer(TICK_MS, tick);
  const onVisibility = () => {
    // Browsers delay a hidden tab's timers.
    lastMs = clock.nowMs();
    onInterrupted();
  };
  document.addEventListener('visibilitychange', onVisibility);
  return () => {
    timer.cancel();
    document.removeEventListener('visibilitychange', onVisibility);
  };
}
