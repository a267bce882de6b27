/**
 * Hedged reads: when a read exceeds the recent p95 latency, it is also sent to a second agent and the first
 * success wins. An urgent read that is still pending after twice that time goes to the remaining servers too.
 */

import { Cancellation } from '../../shared/async/cancellation.ts';
import { discard, type UpstreamResponse } from '../http/message.ts';
import { type Attempt, isQuickRead, type Upstream } from './attempt.ts';
import { audienceOf } from './caller-tokens.ts';
import { LEADER_PROBE_TARGET } from './leader-contact.ts';
import { isCutOff, isUsable, type PoolNode } from './node-pool.ts';
import type { Dispatch, Layer } from './request.ts';
import { isFailure } from './retry-rules.ts';

type HedgeContext = Pick<Upstream, 'pool' | 'latencies' | 'budget' | 'counters' | 'clock'>;

/** Returns the agents for the next attempts, which it charges to the retry budget. */
type PickMore = (request: Attempt, tried: ReadonlySet<PoolNode>) => readonly PoolNode[];

/** Minimum hedging delay, because timers are no more precise. */
const MIN_HEDGE_MS = 5;
/** Cancelled reads yield no latency sample, so one read in this many is never hedged. */
const UNHEDGED_EVERY = 16;
/** Hedging delay of an urgent read until there are enough samples for a p95. */
const INITIAL_HEDGE_MS = 10;
/** Enough to reach the last of five servers. */
const MAX_URGENT_ATTEMPTS = 7;

export function hedging(upstream: HedgeContext): Layer<Attempt> {
  const { pool, latencies, budget, clock } = upstream;
  let quickReads = 0;
  const pickMore: PickMore = (request, tried) => {
    const nowMs = clock.monotonicMs();
    // A client agent may forward to the same silent server, so only the servers are independent of each other.
    const candidates =
      tried.size === 1
        ? [pool.pick(request.kind.prefer, tried, nowMs, Number.POSITIVE_INFINITY, audienceOf(request))]
        : pool.nodes().filter((node) => node.role === 'server' && !tried.has(node));
    return candidates
      .filter((node): node is PoolNode => node !== undefined && isUsable(node, nowMs))
      .filter((node) => !isCutOff(node, nowMs))
      .slice(0, MAX_URGENT_ATTEMPTS - tried.size)
      .filter(() => budget.take(nowMs) > 0);
  };
  return (next) => (request) => {
    const delayMs = latencies.p95Ms ?? (isUrgent(request) ? INITIAL_HEDGE_MS : undefined);
    if (delayMs === undefined || !mayHedge(request)) return next(request);
    if (!isUrgent(request) && ++quickReads % UNHEDGED_EVERY === 0) return next(request);
    return hedged(next, request, pickMore, Math.max(MIN_HEDGE_MS, delayMs), upstream);
  };
}

/** The web UI detects a lost quorum with the leader probe, just when most servers may be silent. */
function isUrgent(request: Attempt): boolean {
  return request.isUrgent === true || request.target === LEADER_PROBE_TARGET;
}

/** An urgent stale read that prefers the leader, but went elsewhere for lack of one, can be served by any agent. */
function mayHedge(request: Attempt): boolean {
  const { kind, node } = request;
  return (
    isQuickRead(request) || (request.isUrgent === true && kind.maxStaleMs !== undefined && !node.isLeader)
  );
}

/** @returns the first success, cancelling the other attempts, or the last failure */
function hedged(
  dispatch: Dispatch<Attempt>,
  request: Attempt,
  pickMore: PickMore,
  delayMs: number,
  { clock, counters }: HedgeContext,
): Promise<UpstreamResponse> {
  const { cancel: client } = request;
  return new Promise((resolve, reject) => {
    const open = new Set<Cancellation>();
    const tried = new Set<PoolNode>();
    const cancelAll = () => {
      for (const cancel of open) cancel.cancel();
    };
    const start = (node: PoolNode, isHedge: boolean) => {
      tried.add(node);
      const cancel = new Cancellation();
      open.add(cancel);
      const settle = (isSuccess: boolean, complete: () => void) => {
        if (!open.delete(cancel) || (!isSuccess && open.size > 0)) return;
        timer.cancel();
        client.remove(cancelAll);
        if (isHedge && isSuccess) counters.hedges.add('won');
        const losers = [...open];
        open.clear();
        for (const loser of losers) loser.cancel();
        complete();
      };
      dispatch({ ...request, node, cancel }).then(
        (response) =>
          open.has(cancel) ? settle(!isFailure(response), () => resolve(response)) : discard(response),
        (error: unknown) => settle(false, () => reject(error)),
      );
    };
    const hedge = () => {
      for (const node of client.isCancelled ? [] : pickMore(request, tried)) {
        counters.hedges.add('sent');
        start(node, true);
      }
    };
    let timer = clock.setTimer(delayMs, () => {
      if (isUrgent(request)) timer = clock.setTimer(delayMs, hedge);
      hedge();
    });
    start(request.node, false);
    client.add(cancelAll);
  });
}
