/**
 * Restores a user's snapshot by replicating it in pieces, one per log command.
 *
 * Consul writes a restored snapshot into the leader's Raft storage past the end of the log, without a quorum,
 * so a leader failure can leave servers with different states at the same index. As log commands, the
 * snapshot goes through consensus, survives leader changes and needs no Raft extension. The pieces are
 * replicated state until the final command atomically swaps them in, so a server that installs a Raft
 * snapshot midway can still finish the restore.
 */

import { inflateRawSync } from 'node:zlib';
import { messageOf } from '../../../shared/errors.ts';
import type { Steps } from '../../lib/steps.ts';
import { keepFinalRemovals } from '../catalog/absent-items.ts';
import { Refusal } from '../change.ts';
import { noteRestore } from '../cluster/ancestors.ts';
import { clusterIdentity, keepIdentity } from '../cluster/cluster-identity.ts';
import { keepRoster } from '../cluster/gateway-roster.ts';
import { clusterLevel, raiseClusterLevel } from '../cluster-level.ts';
import { copyFloating } from '../floating/floating.ts';
import { keepHistory } from '../history/history.ts';
import {
  highestIndex,
  indexOffset,
  isSuccessor,
  markRestored,
  restoredIndex,
  setImported,
  setSuccessor,
} from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { keepUndoSettings } from '../undo/revisions.ts';
import { WatchRegistry } from '../watch-registry.ts';
import { keepWriteSessions } from '../writes/write-sessions.ts';
import { SnapshotReader } from './snapshot.ts';

/** Exceeds any state that fits in memory twice, and keeps sequence numbers within eight digits. */
const MAX_PIECES = 65_536;
/** Maximum decompressed size of one piece. */
export const MAX_PIECE_BYTES = 4 * 1024 * 1024;
/** A higher snapshot index could push later indexes beyond the safe integer range. */
const MAX_INDEX = 2 ** 52;

export interface Restored {
  /** The index of the change. */
  readonly index: number;
  /** The IDs of the present floating services that took precedence over the snapshot. */
  readonly kept: readonly string[];
}

/** Invariant: `#reader` has consumed pieces `0 … #taken − 1` of restore `#id`, unless `#failure` is set. */
export class Restore {
  #id = '';
  #taken = 0;
  #reader = new SnapshotReader();
  #failure: string | undefined;

  /** The ID of the restore in progress, if any. */
  static pendingId(tables: Tables): string | undefined {
    return tables.restorePieces.get(START)?.id;
  }

  /** Starts a restore, discarding any in progress. */
  begin(tables: Tables, id: string): void {
    this.#forget(tables);
    tables.restorePieces.set(START, { id, bytes: NO_BYTES });
    this.#follow(id);
  }

  /**
   * @param bytes compressed with raw deflate, which keeps the log much smaller
   * @throws Refusal if the piece is out of order or invalid
   */
  *add(tables: Tables, id: string, sequence: number, bytes: Uint8Array): Steps<void> {
    yield* this.#catchUp(tables, id);
    if (sequence !== this.#taken || sequence >= MAX_PIECES)
      throw new Refusal(`restore piece ${sequence} is out of order`);
    tables.restorePieces.set(keyOf(sequence), { id, bytes });
    this.#take(bytes);
    if (this.#failure !== undefined) throw new Refusal(this.#failure);
  }

  /** A no-op unless this restore is in progress. */
  abort(tables: Tables, id: string): void {
    if (Restore.pendingId(tables) === id) this.#forget(tables);
  }

  /**
   * @param pieces the expected number of pieces
   * @param snapshotIndex the snapshot's state index
   * @param logIndex the log index of this command
   * @param isExact keeps none of the present floating services
   * @returns the new tables, whose `restoredIndex` exceeds every index in the old state and the snapshot, and the IDs of
   *   the floating services that were kept
   * @throws Refusal if the snapshot is incomplete; the old tables are unchanged
   */
  *finish(
    tables: Tables,
    id: string,
    pieces: number,
    snapshotIndex: number,
    logIndex: number,
    nowMs: number,
    isExact: boolean,
  ): Steps<{ readonly restored: Tables; readonly kept: readonly string[] }> {
    yield* this.#catchUp(tables, id);
    if (this.#taken !== pieces) throw new Refusal(`restore has ${this.#taken} pieces instead of ${pieces}`);
    const restored = this.#finished();
    const newest = Math.max(snapshotIndex, highestIndex(restored));
    if (!(newest < MAX_INDEX)) throw new Refusal('state snapshot: its index is out of range');
    const offset = Math.max(indexOffset(tables), newest + 1 - logIndex);
    markRestored(restored, logIndex + offset, offset);
    restored.restorePieces.clear();
    raiseClusterLevel(restored, clusterLevel(tables));
    const kept = yield* keepFloating(tables, restored, nowMs, isExact);
    keepWriteSessions(tables, restored);
    keepHistory(tables, restored);
    noteRestore(tables, restored);
    keepIdentity(tables, restored);
    keepRoster(tables, restored);
    keepFinalRemovals(tables, restored);
    keepUndoSettings(tables, restored, nowMs);
    this.#follow('');
    return { restored, kept };
  }

  /** Discards the decoding progress after the tables were replaced, since their pieces may differ. */
  reset(): void {
    this.#follow('');
  }

  /** Decodes the pieces that arrived as part of a Raft snapshot. */
  *#catchUp(tables: Tables, id: string): Steps<void> {
    if (id === '' || Restore.pendingId(tables) !== id) throw new Refusal('this restore is not in progress');
    if (this.#id === id) {
      if (this.#failure !== undefined) throw new Refusal(this.#failure);
      return;
    }
    this.#follow(id);
    for (const [key, { bytes }] of tables.restorePieces.entries()) {
      if (key === START) continue;
      this.#take(bytes);
      yield;
    }
    if (this.#failure !== undefined) throw new Refusal(this.#failure);
  }

  #take(bytes: Uint8Array): void {
    this.#taken++;
    if (this.#failure !== undefined) return;
    try {
      this.#reader.push(inflateRawSync(bytes, { maxOutputLength: MAX_PIECE_BYTES }));
    } catch (thrown) {
      this.#failure = messageOf(thrown);
    }
  }

  #finished(): Tables {
    try {
      return this.#reader.finish();
    } catch (thrown) {
      this.#failure = messageOf(thrown);
      throw new Refusal(this.#failure);
    }
  }

  #forget(tables: Tables): void {
    tables.restorePieces.clear();
    this.#follow('');
  }

  #follow(id: string): void {
    this.#id = id;
    this.#taken = 0;
    this.#reader = new SnapshotReader();
    this.#failure = undefined;
  }
}

/**
 * After a loss of all servers, the successor's floating services are the last copies of the registrations since the
 * backup. Only its own snapshots and exact restores roll them back.
 */
function* keepFloating(tables: Tables, restored: Tables, nowMs: number, isExact: boolean): Steps<string[]> {
  setSuccessor(restored, isSuccessor(tables));
  if (clusterLevel(tables) < 7 || clusterIdentity(restored)?.id === clusterIdentity(tables)?.id) return [];
  // Orphans may arrive later, and a better backup must still replace this one's services.
  for (const { id } of restored.floating.values()) {
    setImported(restored, id, true);
    yield;
  }
  if (isExact || !isSuccessor(tables)) return [];
  // A restore keeps no previous values, and wakes all watchers itself.
  restored.undoSettings.clear();
  const watches = new WatchRegistry();
  return yield* copyFloating(tables, {
    tables: restored,
    watches,
    index: restoredIndex(restored),
    nowMs,
    by: '',
  });
}

const NO_BYTES = new Uint8Array(0);

/** Sorts before every sequence number. */
const START = '';

function keyOf(sequence: number): string {
  return String(sequence).padStart(8, '0');
}
