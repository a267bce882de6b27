/**
 * Saves scheduled snapshots and deletes the oldest. Runs on the leader, so that exactly one server saves
 * them.
 */

import { type Backoff, backoffMs } from '../../../shared/async/backoff.ts';
import { sleep } from '../../../shared/env.ts';
import { isTransient, logRetried } from '../../../shared/failure-log.ts';
import { type BackupInventory, DIRECTORY_CHECK_MS } from '../snapshot/backup-inventory.ts';
import type { LeaderContext } from './leader-context.ts';
import { SNAPSHOT_FAILURES, SNAPSHOT_TIME, startTiming } from './leader-metrics.ts';

const BACKOFF: Backoff = { initialMs: 10_000, maxMs: 3_600_000 };

interface Destination {
  readonly inventory: BackupInventory;
  /** Consecutive failed attempts. */
  failures: number;
}

/** The schedule is derived from the stored snapshots, so leader changes do not affect it. */
export class ScheduledSnapshots {
  readonly #options: LeaderContext;
  readonly #stopped = new AbortController();

  constructor(parts: LeaderContext) {
    this.#options = { ...parts, log: parts.log.named('snapshot') };
  }

  start(): void {
    // Each destination has its own schedule, so that a failing one does not delay the others.
    for (const inventory of this.#options.backups) void this.#run({ inventory, failures: 0 });
  }

  stop(): void {
    this.#stopped.abort();
  }

  async #run(destination: Destination): Promise<void> {
    const { signal } = this.#stopped;
    while (!signal.aborted)
      await sleep(this.#options.env.clock, await this.#step(destination), signal).catch(() => undefined);
  }

  /** @returns milliseconds until the next check */
  async #step(destination: Destination): Promise<number> {
    const { log, metrics, snapshotAgent } = this.#options;
    const { intervalMs, retain } = snapshotAgent.snapshot;
    const { inventory } = destination;
    const maxPauseMs = inventory.destination.isDirectory
      ? Math.min(intervalMs, DIRECTORY_CHECK_MS)
      : intervalMs;
    try {
      const store = await inventory.destination.open();
      await inventory.refresh(store);
      const leftMs = intervalMs - (inventory.ageMs ?? intervalMs);
      if (leftMs > 0 || this.#stopped.signal.aborted) return Math.min(Math.ceil(leftMs), maxPauseMs);
      const saved = startTiming(this.#options, SNAPSHOT_TIME);
      const name = await inventory.save(store, async () => (await this.#options.saveSnapshot()).archive);
      destination.failures = 0;
      saved();
      log.info('saved snapshot', { name });
      await inventory.prune(store, retain, intervalMs);
      return maxPauseMs;
    } catch (error) {
      if (this.#stopped.signal.aborted) return 0;
      // A handover says nothing about the destination, and the next leader takes the snapshot.
      if (!isTransient(error)) metrics.counter(SNAPSHOT_FAILURES).add();
      const retryMs = Math.min(intervalMs, backoffMs(BACKOFF, destination.failures++));
      logRetried(log, 'failed to save snapshot', error, { retry_in: `${retryMs / 1000}s` });
      return retryMs;
    }
  }
}
