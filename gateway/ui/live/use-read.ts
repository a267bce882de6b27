/** Reads once what a page cannot watch, and recovers from an outage by itself. */

import { useContext, useEffect, useReducer, useState } from 'preact/hooks';
import { pause } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { ApiError } from '../api.ts';
import { useScope } from '../scope.ts';
import { isTemporary, type Live } from './live.ts';
import { PermissionEpoch } from './permission-watch.ts';

const RETRY_MS = 2000;

/**
 * For `Loaded`. `refresh` discards the value and reads again, as does a change of the inputs.
 *
 * @param inputs what `read` depends on, besides the token, its permissions and the datacenter
 */
export function useRead<T>(
  read: (signal: AbortSignal) => Promise<T>,
  inputs: readonly unknown[],
): Omit<Live<T>, 'close'> {
  const { call, clock, dc } = useScope();
  const epoch = useContext(PermissionEpoch);
  const [round, nextRound] = useReducer((count: number) => count + 1, 0);
  const [outcome, setOutcome] = useState<{ value?: T; error?: ApiError }>({});
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const follow = async () => {
      for (; !signal.aborted; await pause(clock, RETRY_MS, signal, false)) {
        const next: typeof outcome = await read(signal).then(
          (value) => ({ value }),
          (error: unknown) => ({
            error: error instanceof ApiError ? error : new ApiError(400, messageOf(error)),
          }),
        );
        if (!signal.aborted) setOutcome(next);
        if (next.error === undefined || !isTemporary(next.error)) return;
      }
    };
    void follow();
    return () => {
      controller.abort();
      setOutcome({});
    };
  }, [call, dc, epoch, round, ...inputs]);
  return {
    value: outcome.value,
    error: outcome.error,
    retryAtMs: undefined,
    refresh: () => nextRound(undefined),
  };
}
