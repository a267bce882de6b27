/** Explains what a server must do whose `node-id` file is missing or invalid, while its Raft data remains. */

import { join } from 'node:path';
import { shellWord } from '../../../shared/formats/shell-word.ts';
import { inspectRaft } from '../../raft/inspect.ts';
import type { RaftPeer } from '../../raft/types.ts';
import { createNodeDisk } from '../../raft/wal/node-disk.ts';

/**
 * The ID is not adopted automatically, because a server that has left a cluster of two also stores one voter.
 *
 * @returns undefined if the server can start under a new ID, because other voters can admit it
 */
export function lostNodeIdRemedy(dataDir: string, peers: readonly RaftPeer[]): string | undefined {
  const [voter, ...others] = peers.filter(({ isVoter }) => isVoter);
  if (voter === undefined || others.length > 0) return undefined;
  return (
    `The only voter in the Raft log is ${voter.id} at ${voter.address}. If that is another server and it is running, ` +
    'move the raft directory and the node-id file away to join it as a new peer. If it is this server, restore its ID with: ' +
    `echo ${voter.id} >${shellWord(join(dataDir, 'node-id'))}`
  );
}

export async function storedPeers(dataDir: string): Promise<readonly RaftPeer[]> {
  const { outline } = await inspectRaft({
    disk: createNodeDisk(),
    directory: `${dataDir}/raft`,
    checkState: async () => '',
  });
  return outline.configuration.peers;
}
