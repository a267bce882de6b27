/** Verifies a whole data directory without changing it, while the agent is stopped. */

import { stat } from 'node:fs/promises';
import { relative, sep } from 'node:path';
import { messageOf } from '../../../shared/errors.ts';
import { inspectRaft } from '../../raft/inspect.ts';
import { type Defect, type FileReport, type Integrity, integrityOf } from '../../raft/inspect-report.ts';
import type { RaftPeer } from '../../raft/types.ts';
import { CATCH_UP_MARK } from '../../raft/wal/catch-up-mark.ts';
import { createNodeDisk } from '../../raft/wal/node-disk.ts';
import { decodeCommand } from '../../server/commands/commands.ts';
import { knownCommand } from '../../server/writes/fsm.ts';
import { SnapshotStats } from '../../state/snapshots/snapshot-stats.ts';
import { isInUse } from '../data-dir-lock.ts';
import { checkAgentFiles, type DirectoryEntry, listFiles } from './agent-files.ts';
import { lostNodeIdRemedy } from './lost-node-id.ts';

export interface StorageCheck {
  readonly path: string;
  readonly integrity: Integrity;
  /** A running agent holds the directory, so in-progress writes may appear torn. */
  readonly isInUse: boolean;
  readonly files: readonly FileReport[];
}

export interface StorageCheckOptions {
  readonly dataDir: string;
  /** Called after each chunk with the bytes read and the total. */
  readonly onProgress?: (readBytes: number, totalBytes: number) => void;
}

/** The data directory is missing, empty or not a directory. */
export class NoDataDirectoryError extends Error {
  override readonly name = 'NoDataDirectoryError';
}

/** @throws NoDataDirectoryError, or a file system error */
export async function checkStorage({ dataDir, onProgress }: StorageCheckOptions): Promise<StorageCheck> {
  await requireDirectory(dataDir);
  const present = await listFiles(dataDir);
  if (present.length === 0)
    throw new NoDataDirectoryError(
      `data_dir ${JSON.stringify(dataDir)} is empty: no agent has ever run with it`,
    );
  const totalBytes = present.reduce((sum, { bytes }) => sum + bytes, 0);
  let readBytes = 0;
  const onBytes = (bytes: number) => {
    readBytes += bytes;
    onProgress?.(Math.min(readBytes, totalBytes), totalBytes);
  };
  const raft = await inspectRaft({
    disk: createNodeDisk(),
    directory: `${dataDir}/raft`,
    checkState: describeState,
    checkCommand: (data, index) => knownCommand(decodeCommand(data), index),
    onBytes,
  });
  const raftFiles = raft.files.map((file) => ({
    ...file,
    path: relative(dataDir, file.path).replaceAll(sep, '/'),
  }));
  const agentFiles = await checkAgentFiles(dataDir, present, onBytes);
  const files = [...withNodeIdRemedy(agentFiles, dataDir, raft.outline.configuration.peers), ...raftFiles];
  const all = [...files, ...unknownFiles(present, files)].sort((a, b) => (a.path < b.path ? -1 : 1));
  return {
    path: dataDir,
    integrity: integrityOf(all.flatMap(({ defects }) => defects)),
    isInUse: await isInUse(dataDir),
    files: all,
  };
}

function withNodeIdRemedy(
  files: readonly FileReport[],
  dataDir: string,
  peers: readonly RaftPeer[],
): readonly FileReport[] {
  const found = files.find(({ path }) => path === 'node-id');
  const remedy = lostNodeIdRemedy(dataDir, peers);
  if (peers.length === 0 || found?.defects.length === 0 || (found && remedy === undefined)) return files;
  const defect: Defect = {
    severity: remedy === undefined ? 'repairable' : 'damaged',
    offset: undefined,
    what: `${found?.defects[0]?.what ?? 'is missing'}. ${remedy ?? 'The server joins as a new peer, if the others have a quorum'}`,
  };
  const report = {
    path: 'node-id',
    kind: 'node id',
    bytes: found?.bytes ?? 0,
    detail: '',
    defects: [defect],
  };
  return [...files.filter((file) => file !== found), report];
}

/** Rows by table, such as `kv 1200, nodes 3`. */
export async function describeState(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const sums = new SnapshotStats();
  for await (const chunk of chunks) sums.push(chunk);
  sums.finish();
  return [...sums.tables].map(([table, { rows }]) => `${table} ${rows}`).join(', ') || 'empty';
}

/** @throws NoDataDirectoryError with Consul's text where it has one */
export async function requireDirectory(dataDir: string): Promise<void> {
  const found = await stat(dataDir).catch((error: unknown) => {
    throw new NoDataDirectoryError(`Error getting info on data_dir: ${messageOf(error)}`);
  });
  if (!found.isDirectory())
    throw new NoDataDirectoryError(`data_dir ${JSON.stringify(dataDir)} is not a directory`);
}

/** Lists unchecked files explicitly. They do not affect the verdict. */
function unknownFiles(
  present: readonly DirectoryEntry[],
  checked: readonly FileReport[],
): readonly FileReport[] {
  const known = new Set(checked.map(({ path }) => path));
  return present
    .filter(({ path }) => !known.has(path) && !isInside(path, checked))
    .map(({ path, bytes }) => ({ path, kind: kindOf(path), bytes, detail: '', defects: [] }));
}

/** Whether the path is inside a directory that was reported as a whole, such as a partial snapshot. */
function isInside(path: string, checked: readonly FileReport[]): boolean {
  return checked.some((report) => path.startsWith(`${report.path}/`) && report.path !== 'raft');
}

function kindOf(path: string): string {
  if (path === 'raft/peers.info') return 'explanation of peers.json';
  if (path === `raft/${CATCH_UP_MARK}`) return 'mark of a server that has not caught up yet';
  if (path.startsWith('raft.dropped-')) return 'set aside after a recovery, not checked';
  if (path.startsWith('agent.lock.')) return 'lock of the agent';
  if (/^gateway\/.*\.tmp$/.test(path)) return 'temporary file of the gateway, never read';
  return 'unknown file, not checked';
}
