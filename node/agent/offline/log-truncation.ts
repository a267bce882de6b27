/**
 * Offline recovery from a bad log entry: replaces a stopped server's Raft directory with one that ends before it.
 *
 * Dropping committed entries is safe only if the old and the new log never meet. So the server gets a recovery identity,
 * which only servers with the same remaining log and membership share. The membership stays, so the recovery takes effect
 * only once a majority has it, and running it on every server cannot split the cluster.
 */

import { existsSync, renameSync } from 'node:fs';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Env } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { runToCompletion } from '../../lib/steps.ts';
import { syncDirectory } from '../../lib/sync-directory.ts';
import type { Configuration } from '../../raft/core/configuration.ts';
import { asIndex, type LogEntry } from '../../raft/core/entry.ts';
import { DEFAULTS } from '../../raft/driver/options.ts';
import {
  createSnapshotStore,
  type SnapshotStore,
  type StoredSnapshot,
} from '../../raft/snapshots/snapshot-store.ts';
import type { RaftPeer } from '../../raft/types.ts';
import { writeFile } from '../../raft/wal/disk.ts';
import { createNodeDisk } from '../../raft/wal/node-disk.ts';
import { type Restored, restoreState } from '../../raft/wal/restore.ts';
import { type SalvagedLog, salvageLog } from '../../raft/wal/salvage.ts';
import { Wal } from '../../raft/wal/wal.ts';
import { encodeRecord, type IdentityRecord } from '../../rpc/identity/identity-store.ts';
import { forkOf } from '../../rpc/identity/server-cluster.ts';
import { decodeCommand } from '../../server/commands/commands.ts';
import { createStateMachine } from '../../server/writes/fsm.ts';
import { clusterIdentity } from '../../state/cluster/cluster-identity.ts';
import { Store } from '../../state/store.ts';
import { lockDataDir } from '../data-dir-lock.ts';
import { identityFile } from '../identity/identity-file.ts';
import { asidePath } from '../identity/move.ts';
import { giveToOwner } from './raft-recovery.ts';
import { requireDirectory } from './storage-check.ts';

const BATCH_ENTRIES = 4096;

export interface TruncationOptions {
  readonly dataDir: string;
  /** The index of the first entry to drop, ≥ 2. */
  readonly from: number;
  /** Drops that entry without trying to apply it. */
  readonly isForced: boolean;
  readonly isDryRun: boolean;
  readonly env: Env;
}

/** Describes an entry without its values, which may be secret. */
export interface DroppedEntry {
  readonly index: number;
  readonly operation: string;
  /** The key, service or node that it names, or ''. */
  readonly subject: string;
}

export interface TruncationOutcome {
  readonly reason: string;
  /** The readable entries, up to any damage. */
  readonly dropped: readonly DroppedEntry[];
  readonly salvaged: Omit<SalvagedLog, 'stored'>;
  readonly peers: readonly RaftPeer[];
  /** Without a cluster identity, nothing keeps out a server that still has the entries. */
  readonly isFenced: boolean;
  /** Undefined in a dry run. */
  readonly originalPath: string | undefined;
}

/** The contents of the new Raft directory. */
interface Retained {
  readonly restored: Restored;
  readonly snapshot: StoredSnapshot | undefined;
  /** A membership from `peers.json`, which no entry holds. */
  readonly recovery: Configuration | undefined;
  readonly identity: IdentityRecord | undefined;
}

/** @throws Error, with the Raft directory unchanged, if it is in use or `from` is not its first bad entry */
export async function truncateLog(options: TruncationOptions): Promise<TruncationOutcome> {
  const { dataDir, env } = options;
  await requireDirectory(dataDir);
  if (!existsSync(join(dataDir, 'raft'))) throw new Error(`${dataDir} has no raft directory`);
  if (existsSync(join(dataDir, 'raft/peers.json')))
    throw new Error('raft/peers.json holds another recovery: delete it, and repeat that recovery afterwards');
  // A supervisor keeps restarting a server that fails.
  const lock = await lockDataDir(dataDir, env);
  try {
    const { retained, ...outcome } = await planTruncation(options);
    return {
      ...outcome,
      originalPath: options.isDryRun ? undefined : await replaceDirectory(options, retained),
    };
  } finally {
    await lock.release();
  }
}

async function planTruncation(
  options: TruncationOptions,
): Promise<Omit<TruncationOutcome, 'originalPath'> & { readonly retained: Retained }> {
  const { dataDir, env, from } = options;
  const store = new Store();
  const snapshot = await loadSnapshot(snapshotsIn(join(dataDir, 'raft'), env), store);
  const { stored, ...salvaged } = await salvageLog(
    createNodeDisk(),
    join(dataDir, 'raft'),
    snapshot?.meta.index ?? 0,
  );
  const restored = restoreState(stored, snapshot?.meta);
  const reason = replayUntilBadEntry(restored, store, salvaged.damage, options);
  const { configurations, log } = restored;
  const dropped = log.between(from, log.lastIndex).map(describeEntry);
  if (dropped.length > 0) log.truncateFrom(asIndex(from));
  configurations.truncateFrom(asIndex(from));
  const identity = await recoveryIdentity(options, store, restored);
  const recovery = stored.recovery && configurations.current;
  const retained = { restored, snapshot, recovery, identity };
  return {
    reason,
    dropped,
    salvaged,
    peers: configurations.current.peers,
    isFenced: identity !== undefined,
    retained,
  };
}

function snapshotsIn(directory: string, { clock }: Env): SnapshotStore {
  return createSnapshotStore({
    disk: createNodeDisk(),
    directory: `${directory}/snapshots`,
    nowMs: () => clock.nowMs(),
  });
}

async function loadSnapshot(snapshots: SnapshotStore, store: Store): Promise<StoredSnapshot | undefined> {
  for (const snapshot of await snapshots.list()) {
    try {
      await store.restore(snapshots.read(snapshot));
      return snapshot;
    } catch {
      // As at startup, an older snapshot serves if the log reaches back to it. `restoreState` checks that.
    }
  }
  return undefined;
}

/** Proves that the retained entries apply, and that the next one does not. @returns why it does not */
function replayUntilBadEntry(
  { log, snapshot }: Restored,
  store: Store,
  damage: string | undefined,
  { from, isForced }: TruncationOptions,
): string {
  const first = (snapshot?.index ?? 0) + 1;
  if (from < first)
    throw new Error(
      `this server has applied entry ${from}: its snapshot includes everything up to index ${first - 1}`,
    );
  const machine = createStateMachine(store);
  for (const { data, index, kind, term } of log.between(
    first,
    Math.min(log.lastIndex, isForced ? from - 1 : from),
  )) {
    try {
      if (kind === 'command') runToCompletion(machine.apply(data, index, term));
    } catch (error) {
      if (index === from) return messageOf(error);
      throw new Error(`the earlier entry ${index} fails (${messageOf(error)}): use -drop-from=${index}`);
    }
  }
  if (from <= log.lastIndex) {
    if (isForced) return '-force was given';
    throw new Error(
      `entry ${from} applies without an error, so the index is wrong or this server needs no recovery. -force drops it anyway`,
    );
  }
  if (damage === undefined)
    throw new Error(
      `the log ends at index ${log.lastIndex}, so there is nothing to drop. Recover the others, then move this server to their cluster with "proconsul operator move"`,
    );
  if (from > log.lastIndex + 1)
    throw new Error(
      `the log is readable only up to index ${log.lastIndex} (${damage}): use -drop-from=${log.lastIndex + 1}`,
    );
  return `the log is damaged: ${damage}`;
}

function describeEntry({ data, index, kind }: LogEntry): DroppedEntry {
  if (kind !== 'command')
    return { index, operation: kind === 'noop' ? 'election' : 'membership change', subject: '' };
  try {
    const { key, request, type, verb } = decodeCommand(data);
    const { Node, Service, ServiceID }: Record<string, unknown> = Object(request);
    const words = (...values: unknown[]) =>
      values.filter((value) => typeof value === 'string' && value !== '').join(' ');
    return {
      index,
      operation: words(type, verb),
      subject: words(key, Node, ServiceID, Object(Service).Service),
    };
  } catch {
    // The report needs only the fact.
    return { index, operation: 'undecodable', subject: '' };
  }
}

/** Logs that end with the same index and term are equal (Raft's Log Matching property). */
async function recoveryIdentity(
  { dataDir, env }: TruncationOptions,
  store: Store,
  { configurations, log }: Restored,
): Promise<IdentityRecord | undefined> {
  const saved = (await identityFile({ dataDir, isServer: true }).load())?.identity;
  const applied = clusterIdentity(store.tables);
  // The file is saved in the background, so a crash can leave it behind the log.
  const identity = (applied?.recoveries ?? -1) >= (saved?.recoveries ?? 0) ? applied : saved;
  if (identity === undefined) return undefined;
  const ids = configurations.current.peers.map(({ id }) => id);
  return { identity, recovering: forkOf(identity, ids, env.random, [log.lastIndex, log.lastTerm]) };
}

/** @returns the new path of the original directory */
async function replaceDirectory({ dataDir, env }: TruncationOptions, retained: Retained): Promise<string> {
  const directory = join(dataDir, 'raft');
  const [draft, aside] = [`${directory}.tmp`, asidePath(directory, env.clock)];
  await rm(draft, { force: true, recursive: true });
  try {
    await writeLog(draft, retained);
    await writeOtherFiles(directory, draft, retained, env);
    const names = ['', ...(await readdir(draft, { recursive: true }))];
    await giveToOwner(
      directory,
      names.map((name) => join(draft, name)),
    );
    await syncDirectory(draft);
    renameSync(directory, aside);
  } catch (error) {
    await rm(draft, { force: true, recursive: true });
    throw error;
  }
  renameSync(draft, directory);
  await syncDirectory(dataDir);
  return aside;
}

async function writeLog(directory: string, { recovery, restored }: Retained): Promise<void> {
  const { commitIndex, hardState, log, snapshot } = restored;
  const wal = new Wal(createNodeDisk(), directory, DEFAULTS.segmentBytes);
  await wal.load();
  try {
    // Damage may have taken the latest term.
    const isTermKnown = hardState.term >= log.lastTerm;
    await wal.append([
      { kind: 'hard-state', hardState: isTermKnown ? hardState : { term: log.lastTerm, vote: undefined } },
    ]);
    if (snapshot !== undefined)
      await wal.append([{ kind: 'reset', index: snapshot.index, term: snapshot.term }]);
    for (let next = (snapshot?.index ?? 0) + 1; next <= log.lastIndex;) {
      const entries = log.from(next, BATCH_ENTRIES, DEFAULTS.segmentBytes);
      await wal.append([{ kind: 'entries', entries }]);
      next += entries.length;
    }
    await wal.append([{ kind: 'commit', index: asIndex(Math.min(commitIndex, log.lastIndex)) }]);
    if (recovery !== undefined) await wal.append([{ kind: 'recovery', configuration: recovery }]);
  } finally {
    await wal.close();
  }
}

async function writeOtherFiles(
  source: string,
  target: string,
  { identity, snapshot }: Retained,
  env: Env,
): Promise<void> {
  const disk = createNodeDisk();
  if (identity !== undefined)
    await writeFile(disk, `${target}/cluster.json`, Buffer.from(encodeRecord(identity)));
  // Without this file, the next start would ignore a peers.json.
  const explanation = await disk.read(`${source}/peers.info`);
  if (explanation !== undefined) await writeFile(disk, `${target}/peers.info`, explanation);
  if (snapshot === undefined) return;
  const sink = await snapshotsIn(target, env).create(snapshot.meta);
  for await (const chunk of snapshotsIn(source, env).read(snapshot)) await sink.write(chunk);
  await sink.finish();
}
