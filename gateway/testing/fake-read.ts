/**
 * A scriptable blocking read on a simulated clock. Tests can change its result, fail it or lower its index.
 */

import { ConsulError } from '../../shared/errors.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import type { UpstreamResponse } from '../http/message.ts';
import type { Dispatch } from '../upstream/request.ts';

export function fakeRead(first: { index?: number; body?: string; headers?: readonly string[] } = {}) {
  const env = simulatedEnv(1);
  const requested: string[] = [];
  const waiting = new Set<() => void>();
  const state = { index: first.index ?? 5, body: first.body ?? '[]', headers: first.headers ?? [] };
  let error: ConsulError | undefined;
  let status = 200;
  const response = (): UpstreamResponse => ({
    status,
    headers: [
      'Content-Type',
      'application/json',
      'X-Consul-Index',
      String(state.index),
      'X-Consul-Knownleader',
      'true',
      'X-Consul-Lastcontact',
      '7',
      ...state.headers,
    ],
    body: new TextEncoder().encode(state.body),
  });
  const dispatch: Dispatch = ({ target, cancel }) =>
    new Promise((resolve, reject) => {
      requested.push(target);
      const seen = Number(/[?&]index=(\d+)/.exec(target)?.[1] ?? 0);
      const settle = () => {
        waiting.delete(wake);
        timer?.cancel();
        if (error !== undefined) reject(error);
        else resolve(response());
      };
      const wake = () => {
        if (error !== undefined || status !== 200 || state.index !== seen) settle();
      };
      const waitMs = Number(/[?&]wait=(\d+)ms/.exec(target)?.[1] ?? 0);
      const timer = seen === state.index ? env.clock.setTimer(waitMs, settle) : undefined;
      if (error !== undefined || seen !== state.index) return settle();
      waiting.add(wake);
      cancel.add(() => {
        waiting.delete(wake);
        timer?.cancel();
        reject(new ConsulError('shutting-down', 503, 'left'));
      });
    });
  const wakeAll = () => {
    for (const wake of [...waiting]) wake();
  };
  return {
    env,
    dispatch,
    asked: requested,
    waits: () => waiting.size,
    change: (index: number, body = state.body) => {
      Object.assign(state, { index, body });
      wakeAll();
    },
    fail: (failure: ConsulError | undefined) => {
      error = failure;
      wakeAll();
    },
    answerWith: (newStatus: number) => {
      status = newStatus;
      wakeAll();
    },
  };
}
