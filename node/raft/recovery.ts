/**
 * Manual recovery from permanent quorum loss with `peers.json`, and the `peers.info` file that documents it.
 */

import { messageOf } from '../../shared/errors.ts';
import { parseJsonFile } from '../../shared/formats/json-file.ts';
import type { Logger } from '../../shared/log.ts';
import { decodeText } from '../../shared/node/text-file.ts';
import { asNodeId } from './core/entry.ts';
import type { RaftPeer } from './types.ts';
import { type Disk, writeFile } from './wal/disk.ts';

const PEERS_INFO = `The file peers.json does not normally exist, because cluster membership is stored in the Raft log.
Create it only to recover from a permanent loss of quorum.

To recover, stop all remaining servers, write an identical raft/peers.json to each data directory, and
restart them. The file is read once at startup and then deleted. Do not delete this file (peers.info):
without it, peers.json is ignored and removed.

Raft protocol 3 (recommended): a list of objects with the server's id (file node-id in its data directory), the
address of its server RPC port, and whether it is a non-voter (optional, false by default):

[
  {
    "id": "adf4238a-882b-9ddc-4a9d-5b6758e4159e",
    "address": "10.1.0.1:8300",
    "non_voter": false
  },
  {
    "id": "8b6dda82-3103-11e7-93ae-92361f002671",
    "address": "10.1.0.2:8300",
    "non_voter": false
  }
]

Raft protocol 2: a list of addresses, each of which must appear in the previous Raft configuration:

[
  "10.1.0.1:8300",
  "10.1.0.2:8300"
]
`;

/** The recovery file is invalid. Startup fails and leaves the file in place. */
export class PeersFileError extends Error {
  override readonly name = 'PeersFileError';

  constructor(what: string) {
    super(`recovery failed to parse peers.json: ${what}`);
  }
}

/**
 * Returns the contents of `peers.json`, if present. The first startup writes `peers.info`; a `peers.json`
 * that predates it is a legacy file and is deleted.
 */
export async function findPeersFile(disk: Disk, directory: string, log: Logger): Promise<string | undefined> {
  const bytes = await disk.read(`${directory}/peers.json`);
  if ((await disk.read(`${directory}/peers.info`)) !== undefined) {
    if (bytes === undefined) return undefined;
    log.info('found peers.json file, recovering Raft configuration...');
    return decodeText(bytes, `${directory}/peers.json`);
  }
  if (bytes !== undefined) {
    await disk.remove(`${directory}/peers.json`);
    log.info('deleted peers.json file (see peers.info for details)');
  }
  await writeFile(disk, `${directory}/peers.info`, new TextEncoder().encode(PEERS_INFO));
  await disk.syncDirectory(directory);
  return undefined;
}

export async function deletePeersFile(disk: Disk, directory: string, log: Logger): Promise<void> {
  await disk.remove(`${directory}/peers.json`);
  await disk.syncDirectory(directory);
  log.info('deleted peers.json file after successful recovery');
}

/**
 * Reads either form of the file.
 *
 * @param known the last configuration, which gives the ids for a list of bare addresses
 * @throws PeersFileError
 */
export function parsePeersFile(text: string, known: readonly RaftPeer[]): readonly RaftPeer[] {
  let value: unknown;
  try {
    value = parseJsonFile(text, 'peers.json');
  } catch (error) {
    throw new PeersFileError(messageOf(error));
  }
  if (!Array.isArray(value)) throw new PeersFileError('it must be a list');
  const peers = value.map((item: unknown) =>
    typeof item === 'string' ? knownPeer(item, known) : describedPeer(item),
  );
  checkPeers(peers);
  return peers.sort((a, b) => (a.id < b.id ? -1 : 1));
}

function knownPeer(address: string, known: readonly RaftPeer[]): RaftPeer {
  const found = known.find((peer) => peer.address === address);
  if (found === undefined)
    throw new PeersFileError(
      `no server with address ${JSON.stringify(address)} was known; give its id: {"id":…,"address":…}`,
    );
  return { id: found.id, address, isVoter: true };
}

function describedPeer(item: unknown): RaftPeer {
  if (typeof item !== 'object' || item === null)
    throw new PeersFileError('an item is neither an object nor an address');
  const { id, address, non_voter: nonVoter = false } = item as Record<string, unknown>;
  if (typeof id !== 'string' || id === '') throw new PeersFileError('an item has no "id"');
  if (typeof address !== 'string' || address === '')
    throw new PeersFileError(`server ${id} has no "address"`);
  if (typeof nonVoter !== 'boolean')
    throw new PeersFileError(`"non_voter" of server ${id} is not true or false`);
  return { id: asNodeId(id), address, isVoter: !nonVoter };
}

function checkPeers(peers: readonly RaftPeer[]): void {
  const ids = new Set(peers.map((peer) => peer.id));
  if (ids.size < peers.length) throw new PeersFileError('an id is given twice');
  const addresses = new Set(peers.map((peer) => peer.address));
  if (addresses.size < peers.length) throw new PeersFileError('an address is given twice');
  if (!peers.some((peer) => peer.isVoter)) throw new PeersFileError('it names no voter');
}

/** Serializes peers in the `peers.json` format. */
function peersFileText(peers: readonly RaftPeer[]): string {
  const rows = peers.map(({ id, address, isVoter }) => ({ id, address, non_voter: !isVoter }));
  return `${JSON.stringify(rows, null, 2)}\n`;
}

/**
 * Atomically and durably writes `peers.json` for the next startup, along with `peers.info`, without which it
 * would be ignored.
 */
export async function writePeersFile(
  disk: Disk,
  directory: string,
  peers: readonly RaftPeer[],
): Promise<void> {
  const path = `${directory}/peers.json`;
  const encoder = new TextEncoder();
  if ((await disk.read(`${directory}/peers.info`)) === undefined)
    await writeFile(disk, `${directory}/peers.info`, encoder.encode(PEERS_INFO));
  await writeFile(disk, `${path}.tmp`, encoder.encode(peersFileText(peers)));
  await disk.rename(`${path}.tmp`, path);
  await disk.syncDirectory(directory);
}
