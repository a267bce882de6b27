/** Keeps a value current with blocking queries or polling, and knows when it is not. Pauses while the tab is hidden. */

import type { Backoff } from '../../../shared/async/backoff.ts';
import { runBlockingLoop } from '../../../shared/async/blocking-loop.ts';
import { classify } from '../../../shared/client/transport.ts';
import { COUNTING_OFF } from '../../../shared/consumers/describe.ts';
import { type Env, pause } from '../../../shared/env.ts';
import {
  AbsenceError,
  ApiError,
  type ApiRequest,
  type ApiResponse,
  type CallApi,
  explain,
  NO_LEADER,
} from '../api.ts';

export interface Live<T> {
  /** The latest result, retained while requests fail. Undefined before the first response, and after a denial. */
  readonly value: T | undefined;
  /** The error of the last request, if it failed. */
  readonly error: ApiError | undefined;
  /** Monotonic time of the next retry, if one is scheduled. */
  readonly retryAtMs: number | undefined;
  /** Sends a non-blocking request immediately. */
  refresh(): void;
  close(): void;
}

/**
 * Why a watch is not current, worst first.
 *
 * - `failed`: its last request failed.
 * - `stale`: the response was a gateway's stored one, or came from a server without a leader.
 * - `late`: a response is overdue.
 * - `paused`: the value is from before a pause or from the cache, and no response has confirmed it.
 */
export const LAGS = ['failed', 'stale', 'late', 'paused'] as const;
export type Lag = (typeof LAGS)[number];

export interface Watch<T> extends Live<T> {
  /** Unix milliseconds at which the last response was current. */
  readonly currentAtMs: number | undefined;
  /** Undefined while the watch is current. It can change with time alone, without a call of `onChange`. */
  lag(): Lag | undefined;
  /** Distrusts the value and the pending request, and reads again if the tab is visible. */
  interrupt(): void;
  /** Like `refresh`, but a pending non-blocking request completes first, so that frequent calls cannot starve it. */
  reread(): void;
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
  readonly initial?: Pick<Watch<T>, 'currentAtMs' | 'value'> | undefined;
  readonly isVisible: () => boolean;
}

const WAIT_MS = 55_000;
/** Servers add up to a sixteenth to the wait time. */
const MAX_WAIT_MS = (WAIT_MS * 17) / 16;
/** How long a response may take, beyond the wait time, until it is overdue. */
const PATIENCE_MS = 5000;
/** Polling interval when a blocking query is not possible. */
export const POLL_MS = 10_000;
/** A blocking query would not return when a stale response becomes current, so the watch polls instead. */
const STALE_POLL_MS = 2000;
/** The minimum delay between requests, which limits the render rate. Larger responses add to it proportionally. */
const GAP_MS = 250;
const CHARACTERS_PER_MS = 500;
/** The page counts as current meanwhile. */
const MAX_GAP_MS = 15_000;
/** Each request for an endpoint that the servers lack or have disabled is logged, and may count towards a gateway's error rate. */
const UNSUPPORTED_PAUSE_MS = 600_000;
const BACKOFF: Backoff = { initialMs: 1000, maxMs: 30_000, jitter: [1, 0.5] };

export function watchLive<T>(options: LiveOptions<T>): Watch<T> {
  const { env, call, onChange, request } = options;
  let current: AbortController | undefined;
  let isClosed = false;
  let shownText: string | undefined;
  let isStale = false;
  let reading: 'no' | 'once' | 'again' = 'no';
  let extraPauseMs: number | undefined;
  let isPaused = options.initial !== undefined;
  /** When the pending response is overdue. Wall-clock time, because the monotonic clock stops during sleep. */
  let dueMs = Number.POSITIVE_INFINITY;
  const state: { -readonly [K in 'value' | 'error' | 'retryAtMs' | 'currentAtMs']: Watch<T>[K] } = {
    value: options.initial?.value,
    error: undefined,
    retryAtMs: undefined,
    currentAtMs: options.initial?.currentAtMs,
  };

  const restart = () => {
    current?.abort();
    current = new AbortController();
    extraPauseMs = undefined;
    reading = 'no';
    if (!isClosed && options.isVisible()) void follow(current.signal);
  };
  const follow = (signal: AbortSignal) =>
    runBlockingLoop<[ApiResponse, sentIndex: number], number>(env, {
      signal,
      backoff: { ...BACKOFF, maxMs: Math.min(request.everyMs ?? BACKOFF.maxMs, BACKOFF.maxMs) },
      async query(lastIndex = 0) {
        const pollMs = lastIndex > 0 ? options.pollMs() : extraPauseMs;
        extraPauseMs = undefined;
        if (pollMs !== undefined) await pause(env.clock, pollMs, signal, false);
        signal.throwIfAborted();
        const index = pollMs === undefined ? lastIndex : 0;
        const query = { ...request.query, ...(index > 0 && { index, wait: `${WAIT_MS / 1000}s` }) };
        // A refresh replaces the request, but does not extend the time that the page has waited.
        dueMs = Math.min(dueMs, env.clock.nowMs() + PATIENCE_MS + (index > 0 ? MAX_WAIT_MS : 0));
        reading = index > 0 ? 'no' : 'once';
        return [await call({ ...request, query, signal }), index];
      },
      onReply([response, sentIndex]) {
        const { ageMs = 0, index, text } = response;
        // A blocking query that times out usually has nothing new to render.
        if (index !== sentIndex || text !== shownText) state.value = options.read(response);
        shownText = text;
        const isDue = reading === 'again';
        reading = 'no';
        isStale = response.isStale === true || !response.isLeaderKnown;
        isPaused = false;
        dueMs = Number.POSITIVE_INFINITY;
        state.currentAtMs = env.clock.nowMs() - ageMs;
        state.error = undefined;
        state.retryAtMs = undefined;
        onChange();
        const gapMs = Math.min(MAX_GAP_MS, GAP_MS + text.length / CHARACTERS_PER_MS);
        if (isStale) return { index: undefined, pauseMs: STALE_POLL_MS + gapMs };
        if (isDue) return { index: undefined, pauseMs: gapMs };
        if (index === undefined || request.isPolled)
          return { index: undefined, pauseMs: request.everyMs ?? POLL_MS };
        // An index goes backwards after a restore, or with another cluster.
        return { index: index < sentIndex ? 0 : index, pauseMs: gapMs };
      },
      onFailure(error, delayMs) {
        reading = 'no';
        state.error = error instanceof ApiError ? error : new ApiError(0, String(error));
        const isAbsent = error instanceof AbsenceError;
        const isUnsupported = isAbsent && error.status >= 500;
        if (isUnsupported || state.error.message.includes(COUNTING_OFF)) extraPauseMs = UNSUPPORTED_PAUSE_MS;
        state.retryAtMs = env.clock.monotonicMs() + delayMs + (extraPauseMs ?? 0);
        // Data that only a leader has would name one that is gone.
        const isVoid = request.withoutLeader === 'fail' && state.error.message === NO_LEADER;
        if (isVoid || isAbsent || explain(state.error).isAboutToken)
          state.value = state.currentAtMs = undefined;
        dueMs = Number.POSITIVE_INFINITY;
        onChange();
      },
    });

  restart();
  return Object.assign(state, {
    refresh: restart,
    reread() {
      if (reading === 'no') restart();
      else reading = 'again';
    },
    lag(): Lag | undefined {
      if (state.error !== undefined)
        return state.value !== undefined || isTemporary(state.error) ? 'failed' : undefined;
      if (isStale) return 'stale';
      if (env.clock.nowMs() > dueMs) return 'late';
      return isPaused ? 'paused' : undefined;
    },
    interrupt() {
      isPaused = true;
      dueMs = Number.POSITIVE_INFINITY;
      restart();
    },
    close() {
      isClosed = true;
      current?.abort();
    },
  });
}

/** Other errors mean that the token or the cluster has no such data, so the page is complete without it. */
export function isTemporary(error: ApiError): boolean {
  return classify(error) !== 'refused' && !(error instanceof AbsenceError);
}
