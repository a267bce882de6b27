/** Data directories for tests, as a server leaves them behind: log, snapshot, identity, gossip files, a service and a check. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileNameOf } from '../../definitions/registration.ts';
import { encodePeers } from '../../raft/core/configuration.ts';
import { asIndex, asNodeId, asTerm, type LogEntry } from '../../raft/core/entry.ts';
import { createSnapshotStore } from '../../raft/snapshots/snapshot-store.ts';
import type { RaftPeer } from '../../raft/types.ts';
import type { StoredLog } from '../../raft/wal/log-storage.ts';
import { createNodeDisk } from '../../raft/wal/node-disk.ts';
import { salvageLog } from '../../raft/wal/salvage.ts';
import { Wal } from '../../raft/wal/wal.ts';
import { encodeCommand } from '../../server/commands/commands.ts';
import { createStateMachine } from '../../server/writes/fsm.ts';
import { Store } from '../../state/store.ts';

export const SERVER_IDS = [
  'adf4238a-882b-9ddc-4a9d-5b6758e4159e',
  '8b6dda82-3103-11e7-93ae-92361f002671',
  '97e17742-3103-11e7-93ae-92361f002671',
] as const;

/** Three servers at 10.0.0.1:8300 and so on; the data directory is the first one's. */
export const SERVERS: readonly RaftPeer[] = SERVER_IDS.map((id, i) => ({
  id: asNodeId(id),
  address: `10.0.0.${i + 1}:8300`,
  isVoter: true,
}));

/**
 * Entry 1 is the configuration, 2 to 12 are commands; committed up to 11; a snapshot at 5; one segment each for a few
 * entries.
 */
export async function writeServerData(dataDir: string): Promise<void> {
  mkdirSync(dataDir, { recursive: true });
  writeFileSync(join(dataDir, 'node-id'), SERVER_IDS[0]);
  await writeRaft(join(dataDir, 'raft'));
  writeAgentFiles(dataDir);
}

export async function readLog(dataDir: string): Promise<StoredLog> {
  return (await salvageLog(createNodeDisk(), join(dataDir, 'raft'), 0)).stored;
}

/**
 * Appends committed commands to the log of a stopped server.
 *
 * @param leaderLog replaces the server's own entries first
 */
export async function appendCommands(
  dataDir: string,
  commands: readonly Uint8Array[],
  leaderLog?: readonly LogEntry[],
): Promise<void> {
  const wal = new Wal(createNodeDisk(), join(dataDir, 'raft'), Number.POSITIVE_INFINITY);
  const stored = await wal.load();
  const { index = 0, term = asTerm(1) } = (leaderLog ?? stored.entries).at(-1) ?? {};
  const added = commands.map(
    (data, i): LogEntry => ({ index: asIndex(index + 1 + i), term, kind: 'command', data }),
  );
  if (term > stored.hardState.term)
    await wal.append([{ kind: 'hard-state', hardState: { term, vote: undefined } }]);
  await wal.append([
    { kind: 'entries', entries: [...(leaderLog ?? []), ...added] },
    { kind: 'commit', index: asIndex(index + added.length) },
  ]);
  await wal.close();
}

async function writeRaft(directory: string): Promise<void> {
  const disk = createNodeDisk();
  const wal = new Wal(disk, directory, 600);
  await wal.load();
  const store = new Store();
  const machine = createStateMachine(store);
  const configuration: LogEntry = {
    index: asIndex(1),
    term: asTerm(1),
    kind: 'configuration',
    data: encodePeers(SERVERS),
  };
  const vote = { kind: 'hard-state', hardState: { term: asTerm(1), vote: SERVERS[0]?.id } } as const;
  await wal.append([vote, { kind: 'entries', entries: [configuration] }]);
  for (let index = 2; index <= 12; index++) {
    const data = encodeCommand(setKey(`key/${index}`, `value ${index}`));
    const entry: LogEntry = { index: asIndex(index), term: asTerm(1), kind: 'command', data };
    await wal.append([
      { kind: 'commit', index: asIndex(index - 1) },
      { kind: 'entries', entries: [entry] },
    ]);
    machine.apply(data, entry.index, entry.term);
    if (index === 5) await writeSnapshot(directory, machine.snapshot());
  }
  await wal.close();
}

async function writeSnapshot(
  directory: string,
  view: { chunks(): AsyncIterable<Uint8Array>; release(): void },
): Promise<void> {
  const snapshots = createSnapshotStore({
    disk: createNodeDisk(),
    directory: `${directory}/snapshots`,
    nowMs: () => 1000,
  });
  const meta = { index: asIndex(5), term: asTerm(1), peers: SERVERS, configurationIndex: asIndex(1) };
  const sink = await snapshots.create(meta);
  for await (const chunk of view.chunks()) await sink.write(chunk);
  await sink.finish();
  view.release();
}

function setKey(key: string, value: string) {
  return {
    type: 'kv',
    verb: 'set',
    key,
    value: Buffer.from(value),
    flags: 0,
  };
}

function writeAgentFiles(dataDir: string): void {
  for (const folder of ['serf', 'services', 'checks', 'checks/state']) mkdirSync(join(dataDir, folder));
  const write = (path: string, content: string) => writeFileSync(join(dataDir, path), content);
  write('serf/local.snapshot', 'alive: s1 10.0.0.1:8301\nclock: 4\nevent-clock: 2\nquery-clock: 1\n');
  write('serf/local.keyring', JSON.stringify([Buffer.alloc(16, 7).toString('base64')]));
  write(`services/${fileNameOf('web')}`, JSON.stringify({ Service: { ID: 'web', Service: 'web' } }));
  write(`checks/${fileNameOf('alive')}`, JSON.stringify({ Check: { CheckID: 'alive', Name: 'alive' } }));
  write(
    `checks/state/${fileNameOf('alive')}`,
    JSON.stringify({ CheckID: 'alive', Status: 'passing', Output: '', Expires: 9 }),
  );
  write('acl-tokens.json', '{"agent":"secret"}');
  write('server_metadata.json', '{"last_seen_unix":1700000000}');
}
