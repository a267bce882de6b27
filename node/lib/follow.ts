/** An agent's watch of an RPC read. */

import type { Backoff } from '../../shared/async/backoff.ts';
import { runBlockingLoop } from '../../shared/async/blocking-loop.ts';
import type { Signal } from '../../shared/async/signal.ts';
import type { Env } from '../../shared/env.ts';

/** The parameters of a blocking query. */
export interface Blocking {
  /** 0 returns immediately. */
  readonly minIndex: number;
  readonly waitMs: number;
  readonly signal: Signal;
}

export interface Follower<Reply> {
  readonly query: (blocking: Blocking) => Promise<Reply>;
  /** Receives every response, including timeouts. An exception counts as a failure. */
  readonly onReply: (reply: Reply) => unknown;
  /** @param failures the number of consecutive failures, including this one */
  readonly failed?: (error: unknown, failures: number) => void;
  /** The maximum wait of each query. */
  readonly waitMs: number;
  /** A pause after each response, which coalesces bursts of changes. */
  readonly gatherMs?: number;
  /** The index to start from. Defaults to 0. */
  readonly minIndex?: number;
}

/** The minimum polling interval if a server returns without blocking. */
const MIN_INTERVAL_MS = 1000;
const BACKOFF: Backoff = { initialMs: 500, maxMs: 6000, jitter: [0.5, 1.5] };

/** Runs until aborted. Resets the index after a failure or if it decreases. Never rejects. */
export function follow<Reply extends { readonly meta: { readonly index: number } }>(
  env: Env,
  signal: AbortSignal,
  { query, onReply, failed, waitMs, gatherMs = 0, minIndex: knownIndex }: Follower<Reply>,
): Promise<void> {
  let startedMs = 0;
  return runBlockingLoop<Reply, number>(env, {
    signal,
    backoff: BACKOFF,
    index: knownIndex,
    query(minIndex = 0) {
      startedMs = env.clock.monotonicMs();
      return query({ minIndex, waitMs, signal });
    },
    async onReply(reply, minIndex = 0) {
      await onReply(reply);
      const { index } = reply.meta;
      const earlyMs = index === minIndex ? startedMs + MIN_INTERVAL_MS - env.clock.monotonicMs() : 0;
      return { index: index < minIndex ? 0 : index, pauseMs: Math.max(gatherMs, earlyMs) };
    },
    onFailure: (error, _delayMs, failures) => failed?.(error, failures),
  });
}
