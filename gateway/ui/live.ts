/** Keeps a value current with blocking queries or polling. Pauses while the tab is hidden. */

import type { Env, Timer } from '../../shared/env.ts';
import { ApiError, type ApiRequest, type ApiResponse, type CallApi } from './api.ts';
import { nextStep, type Outcome, START } from './pace.ts';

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

export function watchLive<T>(options: LiveOptions<T>): Live<T> {
  const { env, call, onChange } = options;
  let pace = START;
  let timer: Timer | undefined;
  let current: AbortController | undefined;
  let isClosed = false;
  const state: { -readonly [K in 'value' | 'error' | 'retryAtMs' | 'isLeaderKnown']: Live<T>[K] } = {
    value: options.initial,
    error: undefined,
    retryAtMs: undefined,
    isLeaderKnown: true,
  };

  const pause = () => {
    timer?.cancel();
    current?.abort();
    current = undefined;
  };
  const restart = () => {
    pause();
    pace = START;
    if (!isClosed && options.isVisible()) void send();
  };
  const send = async () => {
    const pollMs = pace.index > 0 ? options.pollMs() : undefined;
    if (pollMs !== undefined) {
      pace = START;
      timer = env.clock.setTimer(pollMs, () => void send());
      return;
    }
    const attempt = new AbortController();
    current = attempt;
    const { request } = options;
    const waiting = pace.index === 0 ? {} : { index: pace.index, wait: WAIT };
    let outcome: Outcome;
    try {
      const response = await call({
        ...request,
        query: { ...request.query, ...waiting },
        signal: attempt.signal,
      });
      if (current !== attempt) return;
      // An unchanged index means that the blocking query timed out, so there is nothing new to render.
      if (pace.index === 0 || response.index !== pace.index || state.error !== undefined) {
        state.value = options.read(response);
        state.isLeaderKnown = response.isLeaderKnown;
      }
      state.error = undefined;
      outcome = { kind: 'answer', index: response.index, length: response.text.length };
    } catch (error) {
      if (current !== attempt) return;
      state.error = error instanceof ApiError ? error : new ApiError(0, String(error));
      outcome = { kind: 'failure' };
    }
    const step = nextStep(pace, outcome, env.random.next(), options.request.everyMs);
    pace = step.pace;
    state.retryAtMs = outcome.kind === 'failure' ? env.clock.monotonicMs() + step.delayMs : undefined;
    timer = env.clock.setTimer(step.delayMs, () => void send());
    onChange();
  };

  const unsubscribe = options.onVisibility(() => (options.isVisible() ? restart() : pause()));
  restart();
  return Object.assign(state, {
    refresh: restart,
    close: () => {
      isClosed = true;
      pause();
      unsubscribe();
    },
  });
}
