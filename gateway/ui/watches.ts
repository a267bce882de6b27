/** Starts a window's watches, and divides the browser's connections between them. */

import { queryText } from '../../shared/client/transport.ts';
import type { Env } from '../../shared/env.ts';
import type { ApiResponse, CallApi } from './api.ts';
import { type Live, POLL_MS, watchLive } from './live.ts';
import type { Scope } from './scope.ts';
import { watchWindows } from './windows.ts';

/** Size of the response cache, which lets a revisited page render immediately. */
const MAX_CACHED_RESPONSES = 20;

/**
 * Browsers open at most six connections per host across all windows, and each blocking query occupies one.
 * The others remain for page loads, polling and writes.
 */
const MAX_BLOCKING_QUERIES = 4;
/** A page's first watches hold its main content. Only they block. */
const MAIN_WATCHES = 2;
/** Polling interval of a main watch when the window's share of blocking queries is used up. */
const MAIN_POLL_MS = 2000;

export interface Watches {
  readonly watch: Scope['watch'];
  close(): void;
}

/** Cached responses belong to the token of `call`, so each token needs its own `Watches`. */
export function createWatches(call: CallApi, env: Env): Watches {
  const cache = new Map<string, ApiResponse>();
  const remember = (key: string, response: ApiResponse) => {
    cache.delete(key);
    cache.set(key, response);
    const [oldest] = cache.keys();
    if (oldest !== undefined && cache.size > MAX_CACHED_RESPONSES) cache.delete(oldest);
  };
  let count = 0;
  /** The watches whose endpoints can block, by the order in which they started. */
  const blockable = new Map<number, Live<unknown>>();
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
  const watch: Scope['watch'] = <T>(...[request, read, onChange]: Parameters<typeof watch<T>>) => {
    const key = request.path + queryText(request.query ?? {});
    const last = cache.get(key);
    const order = count++;
    const live: Live<T> = watchLive<T>({
      request,
      read: (response) => {
        remember(key, response);
        if (response.index !== undefined && !blockable.has(order)) {
          blockable.set(order, live);
          releaseConnections();
        }
        return read(response);
      },
      initial: last && read(last),
      call,
      onChange,
      pollMs: () => {
        const intervalMs = pollMs(order);
        if (intervalMs === undefined) blocking.add(order);
        else blocking.delete(order);
        return intervalMs;
      },
      env,
      isVisible: () => !document.hidden,
      onVisibility,
    });
    const { close } = live;
    return Object.assign(live, {
      close: () => {
        close();
        blockable.delete(order);
        blocking.delete(order);
      },
    });
  };
  return { watch, close: windows.close };
}

function onVisibility(changed: () => void): () => void {
  document.addEventListener('visibilitychange', changed);
  return () => document.removeEventListener('visibilitychange', changed);
}
