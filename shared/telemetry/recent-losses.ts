/** Decides for how long `doctor` reports lost log lines. */

import type { Clock } from '../env.ts';

const RECENT_MS = 300_000;

/** @returns a function, to be called periodically, that tells whether `total` has risen in the last five minutes */
export function recentLosses(total: () => number, clock: Clock): () => boolean {
  let last = { total: 0, atMs: Number.NEGATIVE_INFINITY };
  return () => {
    if (total() > last.total) last = { total: total(), atMs: clock.monotonicMs() };
    return clock.monotonicMs() - last.atMs < RECENT_MS;
  };
}
