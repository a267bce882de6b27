/**
 * Hedged reads: when a read exceeds the recent p95 latency, it is also sent to a second agent and the first
 * success wins.
 */

import type { UpstreamResponse } from '../http/message.ts';
import { type Attempt, isQuickRead, type Upstream } from './attempt.ts';
import { Cancellation } from './cancellation.ts';
import { isUsable } from './node-pool.ts';
import type { Dispatch, Layer } from './request.ts';
import { isFailure } from './retry-rules.ts';

type HedgeContext = Pick<Upstream, 'pool' | 'latencies' | 'budget' | 'counters' | 'clock' | 'sharesWork'>;

/** Minimum hedging delay, because timers are no more precise. */
const MIN_HEDGE_MS = 5;
/** Cancelled reads yield no latency sample, so one read in this many is never hedged. */
const UNHEDGED_EVERY = 16;

/** Disabled on Workers, which limit subrequests. */
export function hedging(upstream: HedgeContext): Layer<Attempt> {
  const { pool, latencies, budget, clock, sharesWork } = upstream;
  let quickReads = 0;
  return (next) => (request) => {
    const delayMs = latencies.p95Ms;
    if (!sharesWork || delayMs === undefined || !isQuickRead(request) || ++quickReads % UNHEDGED_EVERY === 0)
      return next(request);
    const pickSecond = () => {
      const nowMs = clock.monotonicMs();
      const node = pool.pick(request.kind.prefer, new Set([request.node]), nowMs, Number.POSITIVE_INFINITY);
      return node !== undefined && isUsable(node, nowMs) && budget.take(nowMs) ? node : undefined;
    };
    return hedged(next, request, pickSecond, Math.max(MIN_HEDGE_MS, delayMs), upstream);
  };
}

/** @returns the first success, cancelling the other attempt, or the last failure */
function hedged(
  dispatch: Dispatch<Attempt>,
  request: Attempt,
  pickSecond: () => Attempt['node'] | undefined,
  delayMs: number,
  { clock, counters }: HedgeContext,
): Promise<UpstreamResponse> {
  const { cancel: client } = request;
  return new Promise((resolve, reject) => {
    const open = new Set<Cancellation>();
    const cancelAll = () => {
      for (const cancel of open) cancel.cancel();
    };
    const start = (node: Attempt['node'], isSecond: boolean) => {
      const cancel = new Cancellation();
      open.add(cancel);
      const settle = (isSuccess: boolean, complete: () => void) => {
        if (!open.delete(cancel) || (!isSuccess && open.size > 0)) return;
        timer.cancel();
        client.remove(cancelAll);
        if (isSecond && isSuccess) counters.hedges.add('won');
        const losers = [...open];
        open.clear();
        for (const loser of losers) loser.cancel();
        complete();
      };
      dispatch({ ...request, node, cancel }).then(
        (response) => settle(!isFailure(response), () => resolve(response)),
        (error: unknown) => settle(false, () => reject(error)),
      );
    };
    const timer = clock.setTimer(delayMs, () => {
      const node = client.isCancelled ? undefined : pickSecond();
      if (node === undefined) return;
      counters.hedges.add('sent');
      start(node, true);
    });
    client.add(cancelAll);
    start(request.node, false);
  });
}
