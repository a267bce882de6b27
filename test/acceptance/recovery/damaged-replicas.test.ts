/** Mistakes with servers' disks, on a cluster from `init` whose services curl registers and Prometheus discovers. */

import { execFile } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { createSnapshotStore } from '../../../node/raft/snapshots/snapshot-store.ts';
import { createNodeDisk } from '../../../node/raft/wal/node-disk.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { type Prometheus, startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheus } from '../../e2e/tools.ts';

const run = promisify(execFile);
const program = findPrometheus();
/** Frequent snapshots, and timeouts with which a busy machine causes no election. */
const SETTINGS = {
  raft_snapshot_threshold: 1,
  raft_snapshot_interval: '5s',
  performance: { raft_multiplier: 10 },
};

describe.skipIf(program === undefined)('a secured cluster', () => {
  let cluster: LocalCluster;
  let prometheus: Prometheus;
  let unusedPort = 0;
  const ids = [];

  beforeAll(async () => {
    cluster = await startCluster({
      servers: 3,
      clients: 1,
      isSecured: true,
      joinsAll: true,
      settings: SETTINGS,
    });
    const [port, second] = await freePorts(2);
    unusedPort = second;
    const discovery = {
      server: `127.0.0.1:${cluster.firstGateway.port}`,
      token: cluster.readInitFile('discovery.token').trim(),
      services: ['web'],
      refresh_interval: '1s',
    };
    const relabel_configs = [{ source_labels: ['__meta_consul_service_id'], target_label: 'id' }];
    const job = { job_name: 'web', consul_sd_configs: [discovery], relabel_configs };
    prometheus = startPrometheusWith(program, JSON.stringify({ scrape_configs: [job] }), port);
    await register();
  });
  afterAll(() => Promise.all([prometheus?.stop(), cluster?.stop()]));
  afterEach(async () => {
    await cluster.waitUntilReady();
    await eventuallyHolds(async () =>
      expect((await prometheus.targets()).map(({ labels }) => labels.id).sort()).toEqual(ids),
    );
  });

  async function register() {
    const ID = `web-${100 + ids.length}`;
    const body = JSON.stringify({ ID, Name: 'web', Address: '127.0.0.1', Port: unusedPort });
    const url = `${cluster.firstGateway.url}/v1/agent/service/register`;
    await run('curl', ['-fsS', '-X', 'PUT', '-H', `X-Consul-Token: ${cluster.token}`, '-d', body, url]);
    ids.push(ID);
  }

  async function roles() {
    const leader = await cluster.leader();
    return [leader, ...cluster.servers.filter((server) => server !== leader)];
  }

  const raftOf = async (server) => (await cluster.call(server, 'agent/self')).Stats.raft;
  const idsAt = async (server) =>
    (await cluster.call(server, 'catalog/service/web?stale')).map(({ ServiceID }) => ServiceID).sort();

  function copyDisk(server, target) {
    server.process.kill('SIGSTOP');
    cpSync(server.dataDir, target, { recursive: true, filter: (path) => !path.includes('agent.lock') });
    server.process.kill('SIGCONT');
  }

  test.each(['older', 'empty'])(
    'lets a follower with an %s disk catch up without an election',
    async (kind) => {
      const [leader, follower, other] = await roles();
      const image = join(cluster.folder, kind);
      copyDisk(follower, image);
      if (kind === 'empty') rmSync(join(image, 'raft'), { recursive: true });
      await register();
      await eventuallyHolds(async () => expect(await idsAt(follower)).toEqual(ids));
      const { commit_index, term } = await raftOf(leader);
      await follower.crash();
      rmSync(follower.dataDir, { recursive: true });
      cpSync(image, follower.dataDir, { recursive: true });
      follower.start();
      await eventually(async () => Number((await raftOf(follower)).applied_index) >= Number(commit_index));
      expect(await idsAt(follower)).toEqual(ids);
      await other.crash();
      await register();
      expect((await raftOf(leader)).term).toBe(term);
      other.start();
    },
  );

  test.each([
    ['a new', 'has conflicting node ID'],
    ['the same', 'Node name conflicts'],
  ])('refuses a clone with %s name', async (kind, refusal) => {
    const [leader, original] = await roles();
    const peers = await cluster.call(leader, 'status/peers');
    const name = `clone${ids.length}`;
    const clone = await cluster.agent(
      name,
      { node_name: kind === 'a new' ? name : original.name },
      original.name,
    );
    copyDisk(original, clone.dataDir);
    clone.start();
    await eventually(() => clone.process.output().includes(refusal));
    await eventually(() => leader.process.output().includes(`If ${clone.rpcAddress} is a copy`));
    await register();
    await eventuallyHolds(async () => expect(await idsAt(original)).toEqual(ids));
    expect(await cluster.call(leader, 'status/peers')).toEqual(peers);
    const nodes = await cluster.call(leader, 'catalog/nodes');
    expect(nodes.map(({ Node }) => Node)).toEqual(['client1', 'server1', 'server2', 'server3']);
    expect((await raftOf(clone)).last_contact).toBe('never');
    await cluster.agents.pop().crash();
  });

  test('refuses to recover a copy of a disk beside the working cluster', async () => {
    const [leader] = await roles();
    const copy = await cluster.agent('drill', { node_name: leader.name }, leader.name);
    copyDisk(leader, copy.dataDir);
    const recover = [
      'operator',
      'raft',
      'recover',
      `-data-dir=${copy.dataDir}`,
      `-address=${copy.rpcAddress}`,
    ];
    expect(await cluster.cli(copy, recover)).toMatchObject({ code: 0 });
    copy.start();
    await eventually(() => /refused to recover|leadership acquired/.test(copy.process.output()));
    await cluster.agents.pop().crash();
    expect(copy.process.output()).toContain(`still has a leader at ${leader.rpcAddress}`);
  });

  test('repairs a server whose snapshot has an altered row, and keeps that state', async () => {
    const [leader, follower] = await roles();
    await cluster.call(leader, 'kv/row', 'right-value');
    const { commit_index } = await raftOf(leader);
    await eventually(
      async () => Number((await raftOf(follower)).last_snapshot_index) >= Number(commit_index),
    );
    await follower.crash();
    const directory = join(follower.dataDir, 'raft/snapshots');
    const store = createSnapshotStore({ disk: createNodeDisk(), directory, nowMs: Date.now });
    const [{ meta, path }] = await store.list();
    const state = readFileSync(join(path, 'state.bin'));
    state.write('wrong', state.indexOf('right-value'));
    const sink = await store.create(meta);
    await sink.write(state);
    await sink.finish();
    follower.start();
    await register();
    await eventually(() => follower.process.output().includes('repaired the state'));
    expect(await cluster.call(follower, 'kv/row?raw&stale')).toBe('right-value');
    expect(cluster.servers.filter((each) => each.process.output().includes('differs'))).toEqual([follower]);

    const kept = join(follower.dataDir, 'raft/diverged');
    const cwd = join(kept, readdirSync(kept)[0]);
    const [makeArchive] = documentedCommands('internals/storage.md', 'Inspecting a replaced state');
    await run('sh', ['-ec', makeArchive], { cwd });
    await using scratch = await startCluster({ servers: 1, hasGateway: false });
    expect(
      await scratch.cli(scratch.servers[0], ['snapshot', 'restore', join(cwd, 'diverged.snap')]),
    ).toMatchObject({ code: 0 });
    expect(await scratch.call(scratch.servers[0], 'kv/row?raw')).toBe('wrong-value');
  });

  test('elects a leader with any two servers, and `doctor` names those to start', async () => {
    const [first, second, third] = cluster.servers;
    const serfHealthOf = async ({ name }) => (await cluster.call(first, `health/node/${name}`))[0].Status;
    // Gossip then forgets the third server, which is a second way to lose its vote.
    await Promise.all(cluster.agents.map((agent) => agent.crash()));
    first.start();
    await eventuallyHolds(async () =>
      expect((await cluster.cli(first, ['doctor'])).output).toContain(
        `start at least 1 of server2 (${second.rpcAddress}), server3 (${third.rpcAddress})`,
      ),
    );
    second.start();
    cluster.clients[0].start();
    await eventually(async () => (await serfHealthOf(third)) === 'critical');
    await second.crash();
    third.start();
    await eventually(async () => (await serfHealthOf(third)) === 'passing');
    await register();
    second.start();
  });

  test('scales down below `min_quorum` when a server leaves', async () => {
    const [leader, follower] = await roles();
    expect(await cluster.cli(follower, ['leave'])).toMatchObject({ code: 0 });
    await follower.process.exited;
    cluster.agents.splice(cluster.agents.indexOf(follower), 1);
    await eventuallyHolds(async () => expect(await cluster.call(leader, 'status/peers')).toHaveLength(2));
  });
});
