/** Hashes this server's state at each checkpoint in the log, and starts a repair if the majority has another hash. */

import { createHash } from 'node:crypto';
import { type Clock, sleep } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import type { NodeId } from '../../raft/types.ts';
import type { ReplicaReport } from '../../rpc/replica-report.ts';
import type { Store, StoreSnapshot } from '../../state/store.ts';
import { type Command, storeCommand } from '../commands/commands.ts';

export interface Verdict {
  /** The checkpoint's log index. */
  readonly checkpoint: number;
  /** The majority's hash, or '' if the servers differ without a majority. */
  readonly hash: string;
  readonly agreeing: readonly NodeId[];
}

/** Neither command changes the state. Another release ignores the checkpoint, because it may encode rows differently. */
export const checkpointTaken = storeCommand<{ release: string }, true>('checkpoint', () => true);
export const checkpointCompared = storeCommand<Verdict, true>('checkpoint-verdict', () => true);

const SLICE_MS = 2;

export interface CheckpointsOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Logger;
  readonly release: () => string;
  /** @param busyMs the time on the main thread */
  readonly onHashed: (busyMs: number) => void;
  readonly onDiverged: (agreeing: readonly NodeId[]) => void;
}

interface Checkpoint {
  readonly index: number;
  /** '' while it is being computed. */
  hash: string;
  verdict: Verdict | undefined;
}

/**
 * Nothing here is stored: after a restart, replaying the log repeats the comparison.
 *
 * Invariant: `#latest` describes an ancestor of the present state, so it is dropped when a snapshot replaces that.
 */
export class Checkpoints {
  readonly #options: CheckpointsOptions;
  #latest: Checkpoint | undefined;
  #takenAtMs: number;
  #costMs = 0;
  #hasFailedCommand = false;
  #isUndecided = false;

  constructor(options: CheckpointsOptions) {
    this.#options = options;
    this.#takenAtMs = options.clock.monotonicMs();
  }

  get latest(): Readonly<Checkpoint> | undefined {
    return this.#latest;
  }

  /** The time since the last checkpoint or the start. */
  get ageMs(): number {
    return this.#options.clock.monotonicMs() - this.#takenAtMs;
  }

  /** The time that the last hash took on the main thread. */
  get costMs(): number {
    return this.#costMs;
  }

  /** Whether the last comparison found different states and no majority. */
  get isUndecided(): boolean {
    return this.#isUndecided;
  }

  report(): Omit<ReplicaReport, 'clock' | 'condition' | 'doubtfulTokens'> {
    const { hash = '', index = 0 } = this.#latest ?? {};
    return { checkpoint: index, hash, needsCheckpoint: index === 0 || this.#hasFailedCommand };
  }

  /** Call after each command. Their fields are trusted, like those of all commands. */
  applied(command: Command, index: number): void {
    if (command.type === checkpointCompared.type) this.#onVerdict(command as Command & Verdict);
    else if (command.type === checkpointTaken.type && command.release === this.#options.release())
      this.#take(index);
  }

  /** An unexpected error may not have occurred on the other servers. */
  commandFailed(): void {
    this.#hasFailedCommand = true;
  }

  /** Call when a snapshot has replaced the state, and at shutdown. */
  forget(): void {
    this.#latest = undefined;
  }

  #take(index: number): void {
    const { clock, log, store } = this.#options;
    this.#latest = { index, hash: '', verdict: undefined };
    this.#takenAtMs = clock.monotonicMs();
    this.#hasFailedCommand = false;
    const checkpoint = this.#latest;
    const view = store.snapshot();
    void this.#hash(checkpoint, view)
      .catch((error: unknown) => log.error('failed to hash the state', { index, error: messageOf(error) }))
      .finally(() => view.release());
  }

  async #hash(checkpoint: Checkpoint, view: StoreSnapshot): Promise<void> {
    const { clock, onHashed } = this.#options;
    const hash = createHash('sha256');
    let busyMs = 0;
    // A replay of the log may pass many checkpoints in this turn.
    await sleep(clock, 0);
    let startMs = clock.monotonicMs();
    for await (const chunk of view.chunks()) {
      if (this.#latest !== checkpoint) return;
      hash.update(chunk);
      const sliceMs = clock.monotonicMs() - startMs;
      if (sliceMs < SLICE_MS) continue;
      busyMs += sliceMs;
      await sleep(clock, SLICE_MS);
      startMs = clock.monotonicMs();
    }
    checkpoint.hash = hash.digest('hex');
    this.#costMs = busyMs + clock.monotonicMs() - startMs;
    onHashed(this.#costMs);
    this.#compare();
  }

  #onVerdict(verdict: Verdict): void {
    this.#isUndecided = verdict.hash === '';
    if (this.#latest?.index !== verdict.checkpoint) return;
    this.#latest.verdict = verdict;
    // Raft is in the middle of applying this entry.
    this.#options.clock.setTimer(0, () => this.#compare());
  }

  #compare(): void {
    const { hash, index, verdict } = this.#latest ?? {};
    if (!hash || !verdict?.hash || hash === verdict.hash) return;
    this.#latest = undefined;
    const { log, onDiverged } = this.#options;
    log.error("this server's state differs from the majority's", { index, hash, expected: verdict.hash });
    onDiverged(verdict.agreeing);
  }
}
