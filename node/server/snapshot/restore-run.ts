/** Restores an archive on the leader, verifying it as it streams in and replicating its state in pieces. */

import { promisify } from 'node:util';
import { deflateRaw } from 'node:zlib';
import { type Env, randomUuid } from '../../../shared/env.ts';
import { ConsulError, refused, toConsulError } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import type { InitialToken } from '../../acl/initial-tokens.ts';
import { hasExpired, tokenBySecret } from '../../state/acl.ts';
import { FrameLengths } from '../../state/snapshots/frames.ts';
import type { Restored } from '../../state/snapshots/restore.ts';
import { levelOfSnapshot } from '../../state/snapshots/snapshot.ts';
import type { Tables } from '../../state/tables.ts';
import { type Command, isRefused } from '../commands/commands.ts';
import { abortRestore, beginRestore, finishRestore, restorePiece } from '../commands/restore-commands.ts';
import type { LevelGate } from '../level-gate.ts';
import { readArchive } from './archive-reader.ts';

/** Large enough to amortize the per-command overhead, and small enough not to delay heartbeats. */
const PIECE_BYTES = 128 * 1024;
/** Compression runs off the main thread and shrinks the log considerably. */
const packed = promisify<Uint8Array, { level: number }, Buffer>(deflateRaw);
const DEFLATE_OPTIONS = { level: 1 };
/** The format marker in the state's first frame. */
const FORMAT_MARK = 'proconsul-state';
const MARK_WITHIN_BYTES = 64;
/** A frame holds one record, which every server buffers before it can decode it, and again whenever it replays the log. */
const MIN_FRAME_LIMIT_BYTES = 32 * 1024 * 1024;
const VALUES_PER_FRAME = 4;
const MAX_NAMED_SERVICES = 5;

export interface RestoreRunOptions {
  readonly env: Env;
  readonly log: Logger;
  readonly levels: LevelGate;
  /** The larger of the limits for a KV value and for a transaction. */
  readonly maxValueBytes: number;
  /** Proposes a command and resolves with the result of `apply`. */
  readonly propose: (command: Command) => Promise<unknown>;
  /** Called after a snapshot has replaced the state. */
  readonly restored: () => Promise<void>;
  readonly tables: () => Tables;
  /** None without ACLs, or in a secondary datacenter. */
  readonly initialTokens: () => readonly InitialToken[];
}

/** Invariant: one restore at a time; the log holds pieces of a restore only between its begin and its end. */
export class RestoreRun {
  readonly #options: RestoreRunOptions;
  #isBusy = false;

  constructor(options: RestoreRunOptions) {
    this.#options = options;
  }

  /**
   * Rejects with a `ConsulError` if the archive is invalid, leaving the state unchanged.
   *
   * @returns a warning about the floating services that it has kept, and one for each initial token that it has removed
   */
  async restore(archive: AsyncIterable<Uint8Array>, isExact = false): Promise<string[]> {
    if (this.#isBusy) throw new ConsulError('conflict', 500, 'another snapshot is being restored');
    this.#isBusy = true;
    const upload = new PieceUpload(randomUuid(this.#options.env.random), this.#options, (command) =>
      this.#apply(command),
    );
    try {
      const meta = await readArchive(archive, (chunk) => upload.take(chunk));
      const configured = this.#options.initialTokens();
      const valid = configured.filter((token) => this.#isValid(token));
      const secrets = configured.map(({ secret }) => secret);
      const { kept } = await upload.finish(meta.Index, secrets, isExact);
      await this.#options.restored();
      this.#options.log.info('restored user snapshot', { id: meta.ID, index: meta.Index });
      const steps = valid.filter((token) => !this.#isValid(token)).map(manualStep);
      const warnings = kept.length > 0 ? [keptWarning(kept), ...steps] : steps;
      for (const warning of warnings) this.#options.log.warn(warning);
      return warnings;
    } catch (error) {
      await upload.settled();
      if (upload.hasStarted) await this.#abort(upload.id);
      throw toConsulError(error);
    } finally {
      this.#isBusy = false;
    }
  }

  /** Discards the pieces of a restore that an earlier leader did not finish. */
  async dropLeftover(id: string): Promise<void> {
    if (!this.#isBusy) await this.#abort(id);
  }

  #isValid({ secret }: InitialToken): boolean {
    const token = tokenBySecret(this.#options.tables(), secret);
    return token !== undefined && !hasExpired(token, this.#options.env.clock.nowMs());
  }

  async #apply(command: Command): Promise<unknown> {
    const applied = await this.#options.propose(command);
    if (isRefused(applied)) throw refused(`Raft error when restoring snapshot: ${applied.refused}`);
    return applied;
  }

  /** Failing is harmless: the pieces take memory until the next leader or restore drops them. */
  async #abort(id: string): Promise<void> {
    try {
      await this.#options.propose(abortRestore({ id }));
    } catch (error) {
      this.#options.log.warn('failed to discard the pieces of a restore', {
        error: toConsulError(error).message,
      });
    }
  }
}

function keptWarning(ids: readonly string[]): string {
  const named = ids.slice(0, MAX_NAMED_SERVICES).map((id) => JSON.stringify(id));
  const more = ids.length > named.length ? ` and ${ids.length - named.length} more` : '';
  return `the restore kept the floating services that were reclaimed or registered since this cluster replaced a lost one. A recovery needs that; for a rollback, use "snapshot restore -exact". Kept: ${named.join(', ')}${more}`;
}

function manualStep({ policy, setting }: InitialToken): string {
  const name = policy?.Name ?? 'global-management';
  return `the restored state lacks the token in the servers' acl.tokens.${setting}, so its users are refused. Unless it was deleted on purpose, check the policy with "proconsul acl policy read -name=${name}", and run "proconsul acl token create -policy-name=${name} -secret=SECRET" with that setting's value. See "Tokens after a restore" in docs/reference/snapshots.md`;
}

/** Splits the state into pieces. Nothing is proposed until the format marker has been verified. */
class PieceUpload {
  readonly id: string;
  readonly #levels: LevelGate;
  readonly #maxFrameBytes: number;
  readonly #frames = new FrameLengths();
  readonly #apply: (command: Command) => Promise<unknown>;
  hasStarted = false;
  /** The previous piece's proposal, which commits while the next piece is read and compressed. */
  #inFlight: Promise<unknown> = Promise.resolve();
  #sequence = 0;
  #held: Uint8Array[] = [];
  #heldBytes = 0;

  constructor(
    id: string,
    { levels, maxValueBytes }: RestoreRunOptions,
    apply: (command: Command) => Promise<unknown>,
  ) {
    this.id = id;
    this.#levels = levels;
    this.#maxFrameBytes = Math.max(MIN_FRAME_LIMIT_BYTES, VALUES_PER_FRAME * maxValueBytes);
    this.#apply = apply;
  }

  async take(chunk: Uint8Array): Promise<void> {
    this.#held.push(chunk);
    this.#heldBytes += chunk.length;
    if (this.#heldBytes >= PIECE_BYTES) await this.#flush();
  }

  async finish(
    snapshotIndex: number,
    initialSecrets: readonly string[],
    isExact: boolean,
  ): Promise<Restored> {
    if (this.#heldBytes > 0 || !this.hasStarted) await this.#flush();
    await this.#inFlight;
    const fields = {
      id: this.id,
      pieces: this.#sequence,
      snapshotIndex,
      initialSecrets,
      ...(isExact && { isExact }),
    };
    // The command fixes the type of its result.
    return (await this.#apply(finishRestore(fields))) as Restored;
  }

  async #flush(): Promise<void> {
    const bytes = Buffer.concat(this.#held, this.#heldBytes);
    this.#held = [];
    this.#heldBytes = 0;
    if (!this.hasStarted) await this.#begin(bytes);
    this.#requirePlausible(bytes);
    const piece = await packed(bytes, DEFLATE_OPTIONS);
    await this.#inFlight;
    this.#inFlight = this.#apply(restorePiece({ id: this.id, sequence: this.#sequence++, bytes: piece }));
    this.#inFlight.catch(() => {
      // The error is rethrown where the promise is awaited.
    });
  }

  #requirePlausible(bytes: Buffer): void {
    this.#frames.push(bytes);
    const { longest } = this.#frames;
    if (longest > this.#maxFrameBytes)
      throw refused(
        `failed to read snapshot file: a record of ${longest} bytes exceeds the limit of ${this.#maxFrameBytes}. If the snapshot is intact, raise limits.kv_max_value_size on the servers to ${Math.ceil(longest / VALUES_PER_FRAME)}`,
      );
  }

  /** Resolves when no proposal is in flight. */
  async settled(): Promise<void> {
    await this.#inFlight.catch(() => {
      // The caller is already reporting the failure.
    });
  }

  async #begin(bytes: Buffer): Promise<void> {
    if (!bytes.subarray(0, MARK_WITHIN_BYTES).includes(FORMAT_MARK))
      throw refused(
        'failed to read snapshot file: the state in it was not written by this program (a snapshot of HashiCorp Consul cannot be restored)',
      );
    this.#levels.require(levelOfSnapshot(bytes), 'this snapshot');
    this.hasStarted = true;
    await this.#apply(beginRestore({ id: this.id }));
  }
}
