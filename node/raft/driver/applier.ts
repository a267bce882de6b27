/** Applies committed entries to the state machine in order, in time slices, and resolves their proposals. */

import type { Clock } from '../../../shared/env.ts';
import { isSteps, type Steps } from '../../lib/steps.ts';
import { BadEntryError } from '../bad-entry.ts';
import { applicableEntries, type RaftCore } from '../core/core.ts';
import type { LogEntry } from '../core/entry.ts';
import { asIndex, entryBytes } from '../core/entry.ts';
import type { LogIndex, StateMachine } from '../types.ts';
import type { PendingEntries } from './requests.ts';

/** Approximate time for which one run may block the event loop. */
const RUN_MS = 5;
const MAX_RUN_ENTRIES = 1024;

/**
 * Invariant: except during a restore, the state machine reflects exactly the entries up to `appliedIndex`.
 */
export class Applier {
  readonly #stateMachine: StateMachine;
  readonly #pending: PendingEntries;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #directory: string | undefined;
  #appliedIndex: LogIndex;
  #appliedBytes = 0;
  #replacing: Promise<void> | undefined;
  /** The remaining steps of a partly applied entry at `appliedIndex + 1`. */
  #inProgress: Steps<unknown> | undefined;
  /** Final, because resuming steps that have thrown would report the entry as applied. */
  #failure: BadEntryError | undefined;

  /** @param directory the Raft directory, for the advice in errors */
  constructor(
    stateMachine: StateMachine,
    pending: PendingEntries,
    clock: Pick<Clock, 'monotonicMs'>,
    appliedIndex: LogIndex,
    directory?: string,
  ) {
    this.#directory = directory;
    this.#stateMachine = stateMachine;
    this.#pending = pending;
    this.#clock = clock;
    this.#appliedIndex = appliedIndex;
  }

  get appliedIndex(): LogIndex {
    return this.#appliedIndex;
  }

  /** The total size of the entries that this process has applied. */
  get appliedBytes(): number {
    return this.#appliedBytes;
  }

  get isReplacing(): boolean {
    return this.#replacing !== undefined;
  }

  /**
   * Applies entries for one time slice.
   *
   * @returns whether entries remain
   * @throws BadEntryError; the process must stop
   */
  run(core: RaftCore): boolean {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.isReplacing || core.state.isDiverged || core.applicableIndex <= this.#appliedIndex) return false;
    const next = asIndex(this.#appliedIndex + 1);
    const endMs = this.#clock.monotonicMs() + RUN_MS;
    for (const entry of applicableEntries(core, next, MAX_RUN_ENTRIES)) {
      try {
        if (!this.#apply(entry, endMs) || this.#clock.monotonicMs() >= endMs) break;
      } catch (error) {
        this.#failure = new BadEntryError(entry.index, error, this.#directory);
        throw this.#failure;
      }
    }
    return core.applicableIndex > this.#appliedIndex;
  }

  /** Restores the state from a snapshot. If `restore` rejects, the old state is preserved. */
  async replace(index: LogIndex, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    // The leader's snapshot can arrive during a repair.
    while (this.#replacing !== undefined) await this.#replacing;
    const replaced = Promise.withResolvers<void>();
    this.#replacing = replaced.promise;
    try {
      await this.#stateMachine.restore(chunks);
      this.#inProgress = undefined;
      this.#appliedIndex = index;
      this.#pending.skippedTo(index);
    } finally {
      this.#replacing = undefined;
      replaced.resolve();
    }
  }

  /** @returns false if the time slice ends before the entry is fully applied */
  #apply(entry: LogEntry, endMs: number): boolean {
    let result = this.#inProgress ?? this.#begin(entry);
    while (isSteps(result)) {
      const step = result.next();
      if (step.done === true) result = step.value;
      else if (this.#clock.monotonicMs() >= endMs) {
        this.#inProgress = result;
        return false;
      }
    }
    this.#inProgress = undefined;
    this.#appliedIndex = entry.index;
    this.#appliedBytes += entryBytes(entry);
    this.#pending.applied(entry.index, entry.term, result);
    return true;
  }

  #begin(entry: LogEntry): unknown {
    return entry.kind === 'command'
      ? this.#stateMachine.apply(entry.data, entry.index, entry.term)
      : undefined;
  }
}
