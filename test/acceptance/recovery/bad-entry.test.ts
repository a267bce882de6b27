/** A cluster from `init` reports its backups, and recovers from bad log entries by the advice in its errors. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { appendCommands, readLog } from '../../../node/agent/testing/data-dir.ts';
import { encodeCommand } from '../../../node/server/commands/commands.ts';
import { eventually } from '../../../shared/testing/eventually.ts';

const LATER = encodeCommand({ type: 'kv', verb: 'delete-tree', key: 'kept/' });
const keys: string[] = [];
let cluster: LocalCluster;

beforeAll(async () => {
  const settings = { autopilot: { min_quorum: 3, server_stabilization_time: '500ms' } };
  cluster = await startCluster({ servers: 3, isSecured: true, joinsAll: true, settings });
});
afterAll(() => cluster?.stop());

/** Writes a key through the gateway, and waits until each server holds exactly the keys written so far. */
async function writeAndCompare(servers: readonly AgentMember[]): Promise<void> {
  const key = `kept/${keys.length}`;
  keys.push(key);
  await eventually(() => cluster.call(cluster.firstGateway, `kv/${key}`, 'x').catch(() => false), 'a write');
  for (const server of servers)
    await expect.poll(() => cluster.call(server, 'kv/kept/?keys&stale')).toEqual(keys);
}

/** Stops the cluster, and commits the entry on `holders` as a leader would have. @returns its index */
async function commit(entry: Uint8Array, holders: readonly AgentMember[]): Promise<number> {
  await Promise.all(cluster.servers.map((server) => server.crash()));
  const logs = await Promise.all(cluster.servers.map(({ dataDir }) => readLog(dataDir)));
  const [{ entries }] = logs.sort(
    ({ entries: a }, { entries: b }) => b.at(-1).term - a.at(-1).term || b.at(-1).index - a.at(-1).index,
  );
  for (const { dataDir } of holders) await appendCommands(dataDir, [entry, LATER], entries);
  return entries.at(-1).index + 1;
}

async function failAndFollowAdvice(server: AgentMember, index: number): Promise<void> {
  server.start();
  expect((await server.process.exited).code).toBe(1);
  const advice = new RegExp(`cannot apply raft log entry ${index}: .* proconsul (operator [^"\\n]*)`);
  expect(server.process.output()).toMatch(advice);
  const { output } = await cluster.cli(server, advice.exec(server.process.output())[1].split(' '));
  expect(output).toMatch(new RegExp(`^${index + 1} +kv delete-tree +kept/$`, 'm'));
  server.start();
}

test('an entry that cannot be decoded: a majority recovers, and the last server follows later', async () => {
  const [first, second, last] = cluster.servers;
  await writeAndCompare(cluster.servers);
  const index = await commit(Uint8Array.of(1, 0x85), cluster.servers);
  await Promise.all([first, second].map((server) => failAndFollowAdvice(server, index)));
  await writeAndCompare([first, second]);
  await failAndFollowAdvice(last, index);
  await writeAndCompare(cluster.servers);
  await cluster.waitUntilReady();
});

test('an entry that cannot be applied: a server that is not recovered gives no vote, and rejoins once it is moved', async () => {
  const [first, second, lagging] = cluster.servers;
  const index = await commit(encodeCommand({ type: 'unknown' }), [first, second]);
  lagging.start();
  await failAndFollowAdvice(first, index);
  await expect
    .poll(() => first.process.output() + lagging.process.output())
    .toMatch(/Raft peer \S+ belongs to/);
  expect(await cluster.call(lagging, 'status/leader')).toBe('');
  await failAndFollowAdvice(second, index);
  await writeAndCompare([first, second]);
  const to = await eventually(() => /or here with (-to=[\w.]+)/.exec(lagging.process.output())?.[1]);
  await cluster.cli(lagging, ['operator', 'move', `-data-dir=${lagging.dataDir}`, to]);
  await lagging.crash();
  lagging.start();
  await writeAndCompare(cluster.servers);
});

test('after these restarts and elections, doctor reports the age of the newest backup', async () => {
  const doctor = async () => (await cluster.cli(await cluster.leader(), ['doctor'])).output;
  await expect
    .poll(doctor, { interval: 3000 })
    .toMatch(/^Backups: the newest backup that loaded is \w+ old/m);
  const metrics = () => Promise.all(cluster.servers.map((server) => cluster.call(server, 'agent/metrics')));
  await expect.poll(async () => JSON.stringify(await metrics())).toMatch(/snapshot_agent\.age","Value":\d/);
});
