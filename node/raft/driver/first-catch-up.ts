/** Tracks whether a server that started empty has caught up. Until then, its state can be from any point in the cluster's history. */

import type { CoreState } from '../core/state.ts';
import type { LogIndex } from '../types.ts';

/** Reaching the commit index from the start of a long transfer is not enough. */
const MAX_AGE_MS = 1000;
const REMOVAL_RETRY_MS = 10_000;

/** Invariant: the mark on the disk outlasts `isPending`, until the log is durable up to `#index`. */
export class FirstCatchUp {
  readonly #removeMark: () => Promise<void>;
  /** The applied index at which the server caught up. */
  #index: LogIndex | undefined;
  #removalDueMs = Number.NEGATIVE_INFINITY;
  #removal: Promise<void> | undefined;

  constructor(removeMark: () => Promise<void> = async () => {}) {
    this.#removeMark = removeMark;
  }

  get isPending(): boolean {
    return this.#index === undefined;
  }

  /** Call after each turn. */
  update({ nowMs, outbox }: Readonly<CoreState>, appliedIndex: LogIndex, ageMs: number | undefined): void {
    if (ageMs !== undefined && ageMs <= MAX_AGE_MS) this.#index ??= appliedIndex;
    if (this.#index === undefined || nowMs < this.#removalDueMs || outbox.durableIndex < this.#index) return;
    this.#removalDueMs = Number.POSITIVE_INFINITY;
    this.#removal = this.#removeMark().catch(() => {
      // A leftover mark only makes the next start wait for a leader, and the log's own writes report a failing disk.
      this.#removalDueMs = nowMs + REMOVAL_RETRY_MS;
    });
  }

  /** Resolves when no disk I/O is pending. */
  async idle(): Promise<void> {
    await this.#removal;
  }
}
