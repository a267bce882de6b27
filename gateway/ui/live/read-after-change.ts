/** Repeats a costly read after the page's state has changed, with a pause that bounds the load. */

import { useEffect, useRef, useState } from 'preact/hooks';
import { pause } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { useScope } from '../scope.ts';

export interface Outcome<T> {
  readonly value?: T;
  readonly failure?: string;
}

/**
 * A failed read is retried.
 *
 * @param key a new one discards the outcome, and undefined reads nothing
 */
export function useReadAfterChange<State, T>(
  key: string | undefined,
  state: State,
  pauseMs: number,
  read: (state: State, signal: AbortSignal) => Promise<T>,
): Outcome<T> {
  const { call, clock, dc } = useScope();
  const [outcome, setOutcome] = useState<Outcome<T>>({});
  const latest = useRef({ state, pauseMs, read });
  latest.current = { state, pauseMs, read };
  useEffect(() => {
    if (key === undefined) return;
    const controller = new AbortController();
    const { signal } = controller;
    const follow = async () => {
      let shown: State | undefined;
      for (; !signal.aborted; await pause(clock, latest.current.pauseMs, signal, false)) {
        const { current } = latest;
        if (current.state === shown) continue;
        try {
          const value = await current.read(current.state, signal);
          shown = current.state;
          if (!signal.aborted) setOutcome({ value });
        } catch (error) {
          if (!signal.aborted) setOutcome({ failure: messageOf(error) });
        }
      }
    };
    void follow();
    return () => {
      controller.abort();
      setOutcome({});
    };
  }, [call, clock, dc, key]);
  return outcome;
}
