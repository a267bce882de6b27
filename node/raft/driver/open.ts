/** Loads a server's Raft state from disk: the log, the latest snapshot and any manual recovery file. */

import { isOutOfDescriptors, messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { unreadableEntryAdvice } from '../bad-entry.ts';
import { asIndex } from '../core/entry.ts';
import { deletePeersFile, findPeersFile, PeersFileError, parsePeersFile } from '../recovery.ts';
import { createSnapshotStore, type SnapshotStore, type StoredSnapshot } from '../snapshots/snapshot-store.ts';
import type { StateMachine } from '../types.ts';
import { openCatchUpMark, removeCatchUpMark } from '../wal/catch-up-mark.ts';
import type { Disk } from '../wal/disk.ts';
import { findLostLogEnd, type LogEndMarker, markLogEnd, readLogEnd } from '../wal/log-end.ts';
import { createVolatileLog, type LogStorage, type StoredLog } from '../wal/log-storage.ts';
import { createMemoryDisk } from '../wal/memory-disk.ts';
import { createNodeDisk } from '../wal/node-disk.ts';
import { LogGapError, type Restored, restoreState } from '../wal/restore.ts';
import { salvageLog } from '../wal/salvage.ts';
import { LogDamagedError, Wal } from '../wal/wal.ts';
import { FirstCatchUp } from './first-catch-up.ts';
import type { ResolvedOptions } from './options.ts';

export interface OpenedStorage {
  readonly storage: LogStorage;
  readonly snapshots: SnapshotStore;
  /** Holds the state that the last repair replaced. */
  readonly diverged?: SnapshotStore;
  readonly restored: Restored;
  /** Undefined if this server has caught up in an earlier run. */
  readonly firstCatchUp: FirstCatchUp | undefined;
  /** Starts maintaining the marks of the log's end. */
  readonly markEnd?: (safeIndex: () => number) => LogEndMarker;
}

/**
 * Reads the log and restores the state machine from the latest valid snapshot.
 *
 * @throws LogDamagedError, LogGapError, PeersFileError or an I/O error
 */
export async function openStorage(options: ResolvedOptions): Promise<OpenedStorage> {
  const { directory, env, log } = options;
  const nowMs = () => env.clock.nowMs();
  if (directory === undefined) {
    const snapshots = createSnapshotStore({
      disk: createMemoryDisk(options.endOfTurn),
      directory: 'snapshots',
      nowMs,
      retain: 1,
    });
    const storage = createVolatileLog();
    return {
      storage,
      snapshots,
      restored: restoreState(await storage.load(), undefined),
      firstCatchUp: new FirstCatchUp(),
    };
  }
  const disk = options.disk ?? createNodeDisk();
  await disk.makeDirectory(directory);
  const snapshots = createSnapshotStore({ disk, directory: `${directory}/snapshots`, nowMs });
  const storage = new Wal(disk, directory, options.segmentBytes);
  let restored: Restored;
  let newest: StoredSnapshot | undefined;
  try {
    const stored = await storage.load();
    await snapshots.cleanUp();
    newest = await restoreNewest(await snapshots.list(), snapshots, stored, options.stateMachine, log);
    restored = restoreState(stored, newest?.meta);
    const lost =
      options.marksLogEnd &&
      (await findLostLogEnd(
        disk,
        directory,
        stored,
        newest?.meta.index ?? 0,
        await readLogEnd(disk, directory),
      ));
    if (lost) throw new LogDamagedError(lost.path, undefined, lost.what);
  } catch (error) {
    if (error instanceof LogDamagedError) error.message += await salvageAdvice(disk, directory, snapshots);
    if (error instanceof LogGapError) error.message = `${directory}/snapshots: ${error.message}`;
    await storage.close();
    throw error;
  }
  if (restored.needsReset && newest !== undefined)
    await storage.append([{ kind: 'reset', index: newest.meta.index, term: newest.meta.term }]);
  restored = await recover(disk, directory, storage, restored, options);
  const markEnd = (safeIndex: () => number): LogEndMarker =>
    markLogEnd(disk, directory, env.clock, safeIndex, () => storage.sequence);
  const diverged = createSnapshotStore({ disk, directory: `${directory}/diverged`, nowMs, retain: 1 });
  const isNew = await openCatchUpMark(disk, directory, restored.log.lastIndex === 0);
  const firstCatchUp = isNew ? new FirstCatchUp(() => removeCatchUpMark(disk, directory)) : undefined;
  return { storage, snapshots, diverged, restored, firstCatchUp, ...(options.marksLogEnd && { markEnd }) };
}

/** @returns '' if nothing precedes the damage */
async function salvageAdvice(disk: Disk, directory: string, snapshots: SnapshotStore): Promise<string> {
  const [newest] = await snapshots.list();
  const { nextIndex } = await salvageLog(disk, directory, newest?.meta.index ?? 0);
  return nextIndex > 1 ? unreadableEntryAdvice(nextIndex, directory) : '';
}

/** Restores the latest valid snapshot. An older one is usable if the log reaches back to it. */
async function restoreNewest(
  found: readonly StoredSnapshot[],
  snapshots: SnapshotStore,
  stored: StoredLog,
  stateMachine: StateMachine,
  log: Logger,
): Promise<StoredSnapshot | undefined> {
  for (const snapshot of found) {
    try {
      restoreState(stored, snapshot.meta);
      await stateMachine.restore(snapshots.read(snapshot));
      log.info('restored from snapshot', { id: snapshot.path.split('/').at(-1) });
      return snapshot;
    } catch (error) {
      if (error instanceof LogGapError || isOutOfDescriptors(error)) throw error;
      const text = messageOf(error);
      log.error('failed to restore snapshot', { id: snapshot.path.split('/').at(-1), error: text });
    }
  }
  return undefined;
}

/** Applies the membership in `peers.json`, if present, and deletes the file once the change is durable. */
async function recover(
  disk: Disk,
  directory: string,
  storage: LogStorage,
  restored: Restored,
  { log, onRecovery }: ResolvedOptions,
): Promise<Restored> {
  const text = await findPeersFile(disk, directory, log);
  if (text === undefined) return restored;
  const { lastIndex } = restored.log;
  if (lastIndex === 0)
    throw new PeersFileError(
      'refused to recover cluster with no initial state, this is probably an operator error',
    );
  const peers = parsePeersFile(text, restored.configurations.current.peers);
  await onRecovery?.(peers, restored.configurations.current.peers);
  const configuration = { index: asIndex(lastIndex), peers };
  await storage.append([{ kind: 'recovery', configuration }]);
  restored.configurations.reset(configuration);
  await deletePeersFile(disk, directory, log);
  return restored;
}
