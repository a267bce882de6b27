/** Decides whether the log's disk is too slow or too full for this server to lead. */

import type { RaftStatus } from '../types.ts';
import type { LogWriter } from './log-writer.ts';

/** Minimum stall before storage counts as stuck. Healthy disks occasionally come close to it. */
const MIN_STUCK_MS = 1000;

export class DiskWatch {
  readonly #writer: LogWriter;
  readonly #lateMs: number;
  /** The batch that was overdue at the previous storage check. */
  #lateBatch: number | undefined;

  constructor(writer: LogWriter, electionMs: number) {
    this.#writer = writer;
    this.#lateMs = Math.max(2 * electionMs, MIN_STUCK_MS);
  }

  get condition(): RaftStatus['disk'] {
    if (this.#writer.isFull) return 'full';
    return this.#writer.behindMs() >= this.#lateMs ? 'stalled' : 'ok';
  }

  /**
   * Whether the disk is full, or the same batch was overdue at two consecutive checks. The second check rules out a
   * process pause during which the write completed unnoticed. The delay is harmless while the other servers form a quorum.
   */
  checkIsStuck(): boolean {
    const { condition } = this;
    if (condition === 'full') return true;
    const isLateStill = condition === 'stalled' && this.#lateBatch === this.#writer.batch;
    this.#lateBatch = condition === 'stalled' ? this.#writer.batch : undefined;
    return isLateStill;
  }
}
