/** The wait of a blocking query whose index is ahead of its result's, as after the loss of a cluster. */

/** With its jitter, this stays below 30 s. A client that sleeps on a huge index would spin without any wait. */
const FOREIGN_INDEX_WAIT_MS = 25_000;

/** No change may ever end such a query, and its caller may hold a lost value, so only a short wait corrects it. */
export function boundedWaitMs(waitMs: number, minIndex: number, resultIndex: number): number {
  return minIndex > resultIndex ? Math.min(waitMs, FOREIGN_INDEX_WAIT_MS) : waitMs;
}
