/** Decides whether the log's disk is slow, hung or full, or no file can be opened on it. */

import type { StorageCondition } from '../core/state.ts';
import type { RaftStatus } from '../types.ts';
import type { LogWriter } from './log-writer.ts';

/** Minimum delay before storage counts as slow. Healthy disks occasionally come close to it. */
const MIN_SLOW_MS = 1000;
/** A batch that starts a segment needs three syncs and may wait for another batch, which takes 8 s at 2 s each. */
const STUCK_MS = 10_000;

export class DiskWatch {
  readonly #writer: LogWriter;
  readonly #lateMs: number;
  /** The batch that was overdue at the previous storage check. */
  #lateBatch: number | undefined;

  constructor(writer: LogWriter, electionMs: number) {
    this.#writer = writer;
    this.#lateMs = Math.max(2 * electionMs, MIN_SLOW_MS);
  }

  get condition(): RaftStatus['disk'] {
    const { shortage } = this.#writer;
    if (shortage !== undefined) return shortage === 'space' ? 'full' : 'no-descriptors';
    return this.#writer.behindMs() >= this.#lateMs ? 'stalled' : 'ok';
  }

  /**
   * A delay counts if the same batch was overdue at two consecutive checks. The second check rules out a process pause
   * during which the write completed unnoticed. The delay is harmless while the other servers form a quorum.
   */
  check(): StorageCondition {
    const { condition } = this;
    if (this.#writer.shortage !== undefined) return 'stuck';
    const isLateStill = condition === 'stalled' && this.#lateBatch === this.#writer.batch;
    this.#lateBatch = condition === 'stalled' ? this.#writer.batch : undefined;
    if (!isLateStill) return 'ok';
    return this.#writer.behindMs() >= STUCK_MS ? 'stuck' : 'slow';
  }
}
