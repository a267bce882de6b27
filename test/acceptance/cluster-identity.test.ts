/** A wrong join, returning dropped servers and lost disks, while Prometheus discovers services that curl has registered. */

import { execFile } from 'node:child_process';
import { existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../launch/local-cluster.ts';
import { CURRENT, type Member } from '../../launch/member.ts';
import { freePorts } from '../../launch/programs.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { startPrometheusWith } from '../e2e/prometheus.ts';
import { untilVoters } from '../e2e/server-group.ts';
import { findPrometheus } from '../e2e/tools.ts';
import { releaseBuild } from '../releases.ts';

const program = findPrometheus();
const IDS = ['web1', 'web2', 'web3', 'web4', 'web5', 'web6'];
const THREE = { servers: 3, joinsAll: true, settings: { autopilot: { server_stabilization_time: '500ms' } } };

async function register(
  { firstGateway, token: management }: LocalCluster,
  ids: string[],
  token = management,
) {
  for (const ID of ids) {
    const body = {
      ID,
      Name: 'web',
      Address: '127.0.0.1',
      Port: firstGateway.port,
      Check: { TTL: '1h', Status: 'passing' },
    };
    const url = `${firstGateway.url}/v1/agent/service/register`;
    await promisify(execFile)('curl', [
      '-fsS',
      '-XPUT',
      `-HX-Consul-Token: ${token}`,
      '-d',
      JSON.stringify(body),
      url,
    ]);
  }
}

/** Waits until Prometheus has all targets, and then records the fewest that it ever has. */
async function watchTargets(gateway: Member, token = '') {
  const discovery = { server: new URL(gateway.url).host, token, refresh_interval: '1s' };
  const relabel_configs = [
    { source_labels: ['__meta_consul_service'], regex: 'web', action: 'keep' },
    { source_labels: ['__meta_consul_service_id'], target_label: 'id' },
  ];
  const config = { scrape_configs: [{ job_name: 'web', consul_sd_configs: [discovery], relabel_configs }] };
  const prometheus = startPrometheusWith(program, JSON.stringify(config), (await freePorts(1))(0).http);
  const count = async () => (await prometheus.targets())?.length;
  let fewest = Number.POSITIVE_INFINITY;
  let isStopped = false;
  let watching: Promise<unknown> | undefined;
  return {
    async start() {
      await eventually(async () => (await count()) === IDS.length, 'the targets');
      const sample = async () => {
        fewest = Math.min(fewest, (await count()) ?? fewest);
        return isStopped;
      };
      watching = (async () => {
        while (!isStopped) await eventually(sample, 'the end of the test').catch(() => undefined);
      })();
    },
    /** A new target shows that Prometheus has processed everything before it. */
    async expectKept(cluster: LocalCluster) {
      await register(cluster, ['last']);
      await eventually(async () => (await count()) === IDS.length + 1, 'the new target');
      expect(fewest).toBe(IDS.length);
    },
    async [Symbol.asyncDispose]() {
      isStopped = true;
      await watching;
      await prometheus.stop();
    },
  };
}

function idOf(cluster: LocalCluster, agent: Member): Promise<string> {
  return eventually(
    async () => (await cluster.call(agent, 'internal/proconsul/pool')).find(({ isSelf }) => isSelf).cluster,
    `${agent.name} to have a cluster`,
  );
}

const passing = async (cluster: LocalCluster) =>
  (await cluster.call(cluster.firstGateway, 'health/service/web?passing'))
    .map(({ Service }) => Service.ID)
    .sort();

async function wipeServers({ servers }: LocalCluster): Promise<void> {
  await Promise.all(servers.map((server) => server.crash()));
  for (const server of servers) {
    rmSync(server.dataDir, { recursive: true });
    server.start();
  }
}

describe.skipIf(program === undefined)('cluster identity', () => {
  test('a cluster upgraded from 0.5.0 refuses a wrong join, and its gateway ignores the other cluster', async () => {
    await using production = await startCluster({
      ...THREE,
      clients: 1,
      hasGateway: false,
      release: releaseBuild('0.5.0'),
    });
    for (const agent of [...production.clients, ...production.servers]) {
      await agent.run(CURRENT);
      await production.waitUntilReady();
    }
    await using staging = await startCluster({ servers: 1, hasGateway: false });
    const [other] = staging.servers;
    const [ownId, otherId] = [await idOf(production, production.servers[0]), await idOf(staging, other)];
    const GATEWAY_NODES = [...production.servers, other].map(({ url }) => url).join();
    const gateway = await production.gateway('gateway', { GATEWAY_NODES, GATEWAY_RETRY_DEADLINE: '3s' });
    await gateway.run(CURRENT);
    await production.waitUntilReady();
    await eventually(() => register(production, IDS).then(() => true), 'the registrations');
    await using targets = await watchTargets(gateway);
    await targets.start();

    for (const agent of [production.servers[1], ...production.clients]) {
      expect(await idOf(production, agent)).toBe(ownId);
      const { code, output } = await production.cli(agent, ['join', other.gossipAddress]);
      expect(output).toContain(`belongs to cluster ${otherId}, but this agent belongs to cluster ${ownId}`);
      expect(code).toBe(1);
    }
    expect(await staging.call(other, 'agent/members')).toHaveLength(1);
    expect((await production.cli(gateway, ['doctor'])).output).toContain('foreign-cluster: server2: ');
    expect(gateway.process.output()).toContain(
      `cluster ${otherId}, because this gateway uses cluster ${ownId}`,
    );
    expect(await (await fetch(`${gateway.url}/metrics`)).text()).toContain(
      'proconsul_gateway_foreign_agents 1',
    );

    await Promise.all(production.servers.map((server) => server.crash()));
    await expect(production.call(gateway, 'kv/key', 'value')).rejects.toThrow();
    expect((await staging.fetch(other, 'kv/key')).status).toBe(404);
    for (const server of production.servers) server.start();
    await production.waitUntilReady();
    await targets.expectKept(production);
  });

  test('dropped servers cannot undo a recovery, and rejoin with their data set aside', async () => {
    await using cluster = await startCluster({ ...THREE, clients: 1, isSecured: true });
    const [survivor, ...dropped] = cluster.servers;
    const gateway = cluster.firstGateway;
    await register(cluster, IDS.slice(0, 3));
    await eventually(
      async () => (await cluster.call(survivor, 'catalog/service/web?stale')).length === 3,
      'replication',
    );
    await Promise.all(cluster.servers.map((server) => server.crash()));
    expect(
      await cluster.cli(survivor, ['operator', 'raft', 'recover', `-data-dir=${survivor.dataDir}`]),
    ).toMatchObject({ code: 0 });
    survivor.start();
    await eventually(() => cluster.call(gateway, 'kv/state', 'recovered'), 'the survivor to lead');
    await register(cluster, IDS.slice(3));
    await using targets = await watchTargets(gateway, cluster.token);
    await targets.start();

    await survivor.crash();
    for (const server of dropped) server.start();
    const isSetAside = ({ dataDir }) => readdirSync(dataDir).some((name) => name.startsWith('raft.dropped-'));
    await eventually(() => dropped.every(isSetAside), 'the dropped servers to set their data aside');
    survivor.start();
    await cluster.waitUntilReady();
    for (const member of [...cluster.agents, gateway])
      expect(await cluster.call(member, 'kv/state?raw&stale')).toBe('recovered');
    await cluster.transferLeader(dropped[0]);
    await targets.expectKept(cluster);
  });

  test('floating services return unaided after an open cluster has lost all disks', async () => {
    await using cluster = await startCluster({ ...THREE, clients: 2 });
    await register(cluster, IDS);
    await using targets = await watchTargets(cluster.firstGateway);
    await targets.start();
    await wipeServers(cluster);
    await untilVoters(cluster.servers, cluster.servers);
    await expect.poll(() => passing(cluster)).toEqual(IDS);
    await targets.expectKept(cluster);
  });

  test('on a secured cluster they outlast a restart of their agent, and return with one command', async () => {
    await using cluster = await startCluster({ servers: 1, clients: 2, isSecured: true });
    const gateway = cluster.firstGateway;
    const { SecretID } = await cluster.call(gateway, 'acl/token', {
      ServiceIdentities: [{ ServiceName: 'web' }],
    });
    await register(cluster, IDS, SecretID);
    await using targets = await watchTargets(gateway, cluster.readInitFile('discovery.token').trim());
    await targets.start();
    await wipeServers(cluster);
    const isKept = ({ dataDir }) => existsSync(join(dataDir, 'orphaned-services'));
    await eventually(() => cluster.clients.every(isKept), 'the clients to save their services');
    await cluster.clients[0].run(CURRENT, 'SIGKILL');
    await cluster.waitUntilReady();
    const doctor = async () => (await cluster.cli(gateway, ['doctor'])).output;
    await expect.poll(doctor).toMatch(/(orphaned-services: client\d.*\n){2}.*proconsul services reclaim/);
    expect(await passing(cluster)).toEqual([]);

    expect(await cluster.cli(gateway, ['services', 'reclaim'])).toMatchObject({ code: 0 });
    expect(await passing(cluster)).toEqual(IDS);
    expect(cluster.clients.some(isKept)).toBe(false);
    await expect.poll(doctor).not.toContain('orphaned-services');
    await targets.expectKept(cluster);
  });
});

test('a stopped client takes a newer cluster for a successor only if its own servers are gone', async () => {
  await using production = await startCluster({ servers: 1, clients: 1, hasGateway: false });
  const [client] = production.clients;
  const ownId = await idOf(production, client);
  await client.process.stop('SIGTERM', 60_000);
  writeFileSync(
    join(production.folder, 'client1.json'),
    JSON.stringify({ ...client.settings, retry_join: [] }),
  );
  await using staging = await startCluster({ servers: 1, hasGateway: false });
  await idOf(staging, staging.servers[0]);
  client.start([`-retry-join=${staging.servers[0].gossipAddress}`]);
  await eventually(() => /has replaced|but this agent belongs/.test(client.process.output()));
  expect(client.process.output()).toContain(`but this agent belongs to cluster ${ownId}`);

  await client.crash();
  await wipeServers(production);
  const [server] = production.servers;
  const newId = await idOf(production, server);
  client.start([`-retry-join=${server.gossipAddress}`]);
  await production.waitUntilReady();
  expect(await idOf(production, client)).toBe(newId);
  expect((await production.cli(server, ['doctor'])).output).not.toContain('foreign-cluster');
});
