/**
 * Offline quorum recovery: inspects a stopped server's data directory, plans the new membership and writes
 * peers.json.
 */

import { chown, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { asNodeId } from '../../raft/core/entry.ts';
import { inspectRaft, type RaftOutline } from '../../raft/inspect.ts';
import { type FileReport, integrityOf } from '../../raft/inspect-report.ts';
import { PeersFileError, parsePeersFile, writePeersFile } from '../../raft/recovery.ts';
import type { NodeId, RaftPeer } from '../../raft/types.ts';
import { createNodeDisk } from '../../raft/wal/node-disk.ts';
import { DataDirInUseError, isInUse } from '../data-dir-lock.ts';
import { isNodeId } from '../node-id.ts';
import { describeState, requireDirectory } from './storage-check.ts';

/** The desired membership: the contents of a peers.json, or a single server. */
export type WantedPeers =
  | { readonly kind: 'file'; readonly text: string }
  /** The ID defaults to the `node-id` file, and the address to the one in the Raft log. */
  | { readonly kind: 'alone'; readonly id: string | undefined; readonly address: string | undefined };

export interface RecoveryOptions {
  readonly dataDir: string;
  readonly wanted: WantedPeers;
  readonly isDryRun: boolean;
}

export interface RecoveryPlan {
  readonly before: RaftOutline;
  /** The membership that the server starts with. */
  readonly peers: readonly RaftPeer[];
  /** In the old membership and not in the new one. */
  readonly dropped: readonly RaftPeer[];
  /** In the new membership and not in the old one. */
  readonly added: readonly RaftPeer[];
  /** The number of retained entries that are not known to be committed. The new leader commits them. */
  readonly uncommitted: number;
}

export interface RecoveryOutcome {
  readonly self: NodeId;
  readonly plan: RecoveryPlan;
  /** Files with defects that the next start repairs automatically. */
  readonly repairable: readonly FileReport[];
}

/** The log or a snapshot is damaged, so a recovery would produce incorrect state. */
export class DamagedDataError extends Error {
  override readonly name = 'DamagedDataError';
  readonly files: readonly FileReport[];

  constructor(files: readonly FileReport[]) {
    super('the raft directory of this server is damaged');
    this.files = files;
  }
}

/**
 * Unless `isDryRun` is set, writes a peers.json to the Raft directory, which the server applies at its next
 * start.
 *
 * @throws DataDirInUseError, DamagedDataError, PeersFileError, NoDataDirectoryError, or a file system error
 */
export async function recoverRaft(options: RecoveryOptions): Promise<RecoveryOutcome> {
  const { dataDir, isDryRun, wanted } = options;
  await requireDirectory(dataDir);
  if (await isInUse(dataDir)) throw new DataDirInUseError(dataDir);
  const directory = `${dataDir}/raft`;
  const disk = createNodeDisk();
  const { files, outline } = await inspectRaft({ disk, directory, checkState: describeState });
  const needed = files.filter((file) => file.path !== `${directory}/peers.json`);
  const damaged = needed.filter(({ defects }) => integrityOf(defects) === 'damaged');
  if (damaged.length > 0) throw new DamagedDataError(damaged);
  const self = await ownId(dataDir);
  const plan = planRecovery(outline, wantedPeers(wanted, self, outline), self);
  if (!isDryRun) {
    await writePeersFile(disk, directory, plan.peers);
    await giveToOwner(directory, [`${directory}/peers.json`, `${directory}/peers.info`]);
  }
  return { self, plan, repairable: needed.filter(({ defects }) => defects.length > 0) };
}

/** The agent rarely runs as root and could not read files owned by root. */
export async function giveToOwner(directory: string, paths: readonly string[]): Promise<void> {
  if (process.getuid?.() !== 0) return;
  const { gid, uid } = await stat(directory);
  for (const path of paths) await chown(path, uid, gid);
}

function wantedPeers(wanted: WantedPeers, self: NodeId, outline: RaftOutline): readonly RaftPeer[] {
  const known = outline.configuration.peers;
  if (wanted.kind === 'file') return parsePeersFile(wanted.text, known);
  const id = wanted.id ?? self;
  const address = wanted.address ?? known.find((peer) => peer.id === id)?.address;
  if (address === undefined)
    throw new Error(`the Raft log has no address for server ${id}: give -address=host:port`);
  return parsePeersFile(JSON.stringify([{ id, address, non_voter: false }]), known);
}

async function ownId(dataDir: string): Promise<NodeId> {
  const path = join(dataDir, 'node-id');
  const content = await readFile(path, 'utf8');
  if (!isNodeId(content)) throw new Error(`${path} does not hold a node ID`);
  return asNodeId(content.trim().toLowerCase());
}

/**
 * @param self this server's ID
 * @throws PeersFileError if the server has no state or is not among `peers`
 */
function planRecovery(before: RaftOutline, peers: readonly RaftPeer[], self: NodeId): RecoveryPlan {
  if (before.lastIndex === 0)
    throw new PeersFileError(
      'refused to recover cluster with no initial state, this is probably an operator error',
    );
  if (!peers.some((peer) => peer.id === self))
    throw new PeersFileError(`it does not name this server, ${self}: on this server it would do nothing`);
  const known = before.configuration.peers;
  const isIn = (list: readonly RaftPeer[]) => (peer: RaftPeer) => list.some((other) => other.id === peer.id);
  return {
    before,
    peers,
    dropped: known.filter((peer) => !isIn(peers)(peer)),
    added: peers.filter((peer) => !isIn(known)(peer)),
    uncommitted: before.lastIndex - before.commitIndex,
  };
}
