/** The log commands that restore a user's snapshot. */

import type { Steps } from '../../lib/steps.ts';
import { clusterLevel } from '../../state/cluster-level.ts';
import { record } from '../../state/history/history.ts';
import { keepHomes } from '../../state/kv/key-homes.ts';
import type { Restored } from '../../state/snapshots/restore.ts';
import { carryInitialTokens } from './carried-tokens.ts';
import { type Stamp, storeCommand } from './commands.ts';

/** Discards any restore in progress. `id` is a UUID chosen by the leader. */
export const beginRestore = storeCommand('restore-begin', (store, { id }: { id: string }): true => {
  store.beginRestore(id);
  return true;
});

/** `sequence` counts from 0. */
export const restorePiece = storeCommand(
  'restore-piece',
  function* (
    store,
    { id, sequence, bytes }: { id: string; sequence: number; bytes: Uint8Array },
  ): Steps<true> {
    yield* store.addRestorePiece(id, sequence, bytes);
    return true;
  },
);

/**
 * Replaces the state. `snapshotIndex` comes from the archive's metadata.
 * From level 8, the leader adds the secrets of its configured initial tokens, and `isExact` on request.
 * From level 10, a migration's homes outlast it.
 */
export const finishRestore = storeCommand(
  'restore-finish',
  function* (
    store,
    fields: {
      id: string;
      pieces: number;
      snapshotIndex: number;
      initialSecrets?: readonly string[];
      isExact?: boolean;
    } & Stamp,
    index,
  ): Steps<Restored> {
    const replaced = store.tables;
    const restored = yield* store.finishRestore(
      fields.id,
      fields.pieces,
      fields.snapshotIndex,
      index,
      fields.nowMs,
      fields.isExact,
    );
    store.change(index, fields.nowMs ?? 0, (change) => {
      record(change, 'config', 'changed', { Key: 'snapshot', Detail: 'restored' });
      carryInitialTokens(change, replaced, fields.initialSecrets ?? []);
      if (clusterLevel(replaced) >= 10) keepHomes(replaced, change.tables);
    });
    return restored;
  },
);

/** Discards the chunks, unless another restore has started. */
export const abortRestore = storeCommand('restore-abort', (store, { id }: { id: string }): true => {
  store.abortRestore(id);
  return true;
});

export const RESTORE_COMMANDS = [beginRestore, restorePiece, finishRestore, abortRestore];
