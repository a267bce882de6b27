/** Keeps a value current with blocking queries or polling. Pauses while the tab is hidden. */

import type { Backoff } from '../../shared/backoff.ts';
import { runBlockingLoop } from '../../shared/blocking-loop.ts';
import { type Env, pause } from '../../shared/env.ts';
import { ApiError, type ApiRequest, type ApiResponse, type CallApi } from './api.ts';

export interface Live<T> {
  /** The latest result, retained while requests fail. Undefined before the first response. */
  readonly value: T | undefined;
  /** The error of the last request, if it failed. */
  readonly error: ApiError | undefined;
  /** Monotonic time of the next retry, if one is scheduled. */
  readonly retryAtMs: number | undefined;
  /** False if the responding agent knows no leader. */
  readonly isLeaderKnown: boolean;
  /** Sends a non-blocking request immediately. */
  refresh(): void;
  close(): void;
}

export interface LiveOptions<T> {
  readonly request: ApiRequest;
  /** @throws ApiError if the response is malformed */
  readonly read: (response: ApiResponse) => T;
  readonly call: CallApi;
  readonly onChange: () => void;
  /** The polling interval, or undefined if the watch may occupy a connection with a blocking query. */
  readonly pollMs: () => number | undefined;
  readonly env: Env;
  /** A cached value to show until the first response. */
  readonly initial?: T | undefined;
  /** Whether the tab is visible. `onVisibility` subscribes to changes. */
  readonly isVisible: () => boolean;
  readonly onVisibility: (changed: () => void) => () => void;
}

const WAIT = '55s';
/** Polling interval when a blocking query is not possible. */
export const POLL_MS = 10_000;
/** The minimum delay between requests, which limits the render rate. Larger responses add to it proportionally. */
const GAP_MS = 250;
const CHARACTERS_PER_MS = 500;
const BACKOFF: Backoff = { initialMs: 1000, maxMs: 30_000, jitter: [1, 0.5] };

export function watchLive<T>(options: LiveOptions<T>): Live<T> {
  const { env, call, onChange } = options;
  let current: AbortController | undefined;
  let isClosed = false;
  let shownText: string | undefined;
  const state: { -readonly [K in 'value' | 'error' | 'retryAtMs' | 'isLeaderKnown']: Live<T>[K] } = {
    value: options.initial,
    error: undefined,
    retryAtMs: undefined,
    isLeaderKnown: true,
  };

  const restart = () => {
    current?.abort();
    current = new AbortController();
    if (!isClosed && options.isVisible()) void follow(current.signal);
  };
  const follow = (signal: AbortSignal) =>
    runBlockingLoop<[ApiResponse, sentIndex: number], number>(env, {
      signal,
      backoff: { ...BACKOFF, maxMs: options.request.everyMs ?? BACKOFF.maxMs },
      async query(lastIndex = 0) {
        const pollMs = lastIndex > 0 ? options.pollMs() : undefined;
        if (pollMs !== undefined) await pause(env.clock, pollMs, signal, false);
        signal.throwIfAborted();
        const index = pollMs === undefined ? lastIndex : 0;
        const query = { ...options.request.query, ...(index > 0 && { index, wait: WAIT }) };
        return [await call({ ...options.request, query, signal }), index];
      },
      onReply([response, sentIndex]) {
        const { index, text } = response;
        // A blocking query that times out usually has nothing new to render.
        if (index !== sentIndex || text !== shownText) state.value = options.read(response);
        shownText = text;
        state.isLeaderKnown = response.isLeaderKnown;
        state.error = undefined;
        state.retryAtMs = undefined;
        onChange();
        if (index === undefined) return { index, pauseMs: options.request.everyMs ?? POLL_MS };
        // An index goes backwards after a restore, or with another cluster.
        return { index: index < sentIndex ? 0 : index, pauseMs: GAP_MS + text.length / CHARACTERS_PER_MS };
      },
      onFailure(error, delayMs) {
        state.error = error instanceof ApiError ? error : new ApiError(0, String(error));
        state.retryAtMs = env.clock.monotonicMs() + delayMs;
        onChange();
      },
    });

  const unsubscribe = options.onVisibility(restart);
  restart();
  return Object.assign(state, {
    refresh: restart,
    close: () => {
      isClosed = true;
      current?.abort();
      unsubscribe();
    },
  });
}
