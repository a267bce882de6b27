/** Watches a read with a loop of blocking queries, with rate limiting and backoff. */

import { type Env, sleep } from '../../shared/env.ts';

/** The parameters of a blocking query. */
export interface Blocking {
  /** 0 returns immediately. */
  readonly minIndex: number;
  readonly waitMs: number;
  readonly signal: AbortSignal;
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
const INITIAL_BACKOFF_MS = 500;
const MAX_BACKOFF_MS = 15_000;

/** Runs until aborted. Resets the index after a failure or if it decreases. Never rejects. */
export async function follow<Reply extends { readonly meta: { readonly index: number } }>(
  { clock, random }: Env,
  signal: AbortSignal,
  { query, onReply, failed, waitMs, gatherMs = 0, minIndex: knownIndex = 0 }: Follower<Reply>,
): Promise<void> {
  let minIndex = knownIndex;
  let failures = 0;
  while (!signal.aborted) {
    const startedMs = clock.monotonicMs();
    let pauseMs = gatherMs;
    try {
      const reply = await query({ minIndex, waitMs, signal });
      if (signal.aborted) return;
      await onReply(reply);
      failures = 0;
      const { index } = reply.meta;
      if (index === minIndex) pauseMs = Math.max(gatherMs, startedMs + MIN_INTERVAL_MS - clock.monotonicMs());
      minIndex = index < minIndex ? 0 : index;
    } catch (error) {
      if (signal.aborted) return;
      minIndex = 0;
      pauseMs = Math.min(MAX_BACKOFF_MS, INITIAL_BACKOFF_MS * 2 ** failures++) * (0.5 + random.next());
      failed?.(error, failures);
    }
    if (pauseMs > 0) await sleep(clock, pauseMs, signal).catch(() => undefined);
  }
}
