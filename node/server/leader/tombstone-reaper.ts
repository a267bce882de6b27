/** Reaps KV tombstones after 15 minutes. Runs only on the leader. */

import { repeat, type Timer } from '../../../shared/env.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import { reapTombstones } from '../../state/kv/kv.ts';
import { logCommand } from '../commands/commands.ts';
import type { LeaderContext } from './leader-context.ts';
import { REAP_TIME, startTiming } from './leader-metrics.ts';

const STEP_MS = 30_000;
/** Tombstones are retained so that blocking queries on a prefix observe the deletion. */
const KEEP_MS = 15 * 60_000;

/** Removes tombstones up to and including an index, and expired lock delays. */
export const tombstonesReaped = logCommand(
  'tombstone-reap',
  (change, { upToIndex }: { upToIndex: number; nowMs: number }): true => {
    reapTombstones(change, upToIndex);
    return true;
  },
);

/** Invariant: `#due` is ordered by time and by index, and holds at most one entry per step. */
export class TombstoneReaper {
  readonly #parts: LeaderContext;
  readonly #due: { readonly atMs: number; readonly index: number }[] = [];
  #hasNewDeletions = true;
  #timer: Timer | undefined;

  constructor(parts: LeaderContext) {
    this.#parts = parts;
  }

  start(): void {
    this.#timer = repeat(this.#parts.env.clock, STEP_MS, () => this.#step());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /**
   * Records that a write may have deleted keys. Reaping depends on this, so that an idle cluster logs
   * nothing.
   */
  noteDeletion(): void {
    this.#hasNewDeletions = true;
  }

  #step(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (this.#hasNewDeletions) this.#due.push({ atMs: nowMs + KEEP_MS, index: this.#parts.newestIndex() });
    this.#hasNewDeletions = false;
    let upToIndex = 0;
    while (this.#due[0] !== undefined && this.#due[0].atMs <= nowMs)
      upToIndex = this.#due.shift()?.index ?? upToIndex;
    if (upToIndex > 0) void this.#reap(upToIndex);
  }

  async #reap(upToIndex: number): Promise<void> {
    const { env, log, propose } = this.#parts;
    try {
      const reaped = startTiming(this.#parts, REAP_TIME);
      await propose(tombstonesReaped({ upToIndex, nowMs: env.clock.nowMs() }));
      reaped();
    } catch (error) {
      logRetried(log, 'failed to reap tombstones', error);
    }
  }
}
