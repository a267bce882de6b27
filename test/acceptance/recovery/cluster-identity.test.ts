/** Wrong joins, drills, recoveries and lost disks, while Prometheus discovers services that curl has registered. */

import { execFile } from 'node:child_process';
import { cpSync, existsSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, test } from 'vitest';
import { LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { type AgentMember, CURRENT, type Member } from '../../../launch/member.ts';
import { freePorts } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { untilVoters } from '../../e2e/server-group.ts';
import { findPrometheus } from '../../e2e/tools.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';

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

const isSetAside = ({ dataDir }) => readdirSync(dataDir).some((name) => name.startsWith('raft.dropped-'));

async function operator(cluster: LocalCluster, agent: AgentMember, ...args: string[]): Promise<string> {
  const { code, output } = await cluster.cli(agent, ['operator', ...args, `-data-dir=${agent.dataDir}`]);
  expect(code, output).toBe(0);
  return output;
}

/** Runs the command that `doctor` prints at these servers, and restarts them. @returns the flag that reverses it */
async function moveAsAdvised(cluster: LocalCluster, servers: AgentMember[]): Promise<string> {
  const flag = await eventually(
    async () =>
      /foreign-cluster: .* here with (-to=\S+)/.exec((await cluster.cli(servers[0], ['doctor'])).output)?.[1],
    'doctor to name both clusters',
  );
  return move(cluster, servers, flag);
}

async function move(cluster: LocalCluster, servers: AgentMember[], flag: string): Promise<string> {
  const [output] = await Promise.all(servers.map((server) => operator(cluster, server, 'move', flag)));
  await Promise.all(servers.map((server) => server.run(CURRENT, 'SIGKILL')));
  return /-to=\S+/.exec(output)[0];
}

async function untilAllRead(
  cluster: LocalCluster,
  value: string,
  members = [...cluster.agents, ...cluster.gateways],
) {
  for (const member of members)
    await eventually(
      async () => (await cluster.call(member, 'kv/state?raw&stale')) === value,
      `${member.name} to read ${value}`,
    );
}

/** Copies the volume as a storage snapshot would, and prepares its recovery at a new address. */
async function recoverCopy(lab: LocalCluster, original: AgentMember, settings = {}): Promise<AgentMember> {
  const copy = await lab.agent(original.name, { server: true, ...settings });
  process.kill(original.process.pid, 'SIGSTOP');
  for (const name of ['raft', 'serf', 'node-id'])
    cpSync(join(original.dataDir, name), join(copy.dataDir, name), { recursive: true });
  process.kill(original.process.pid, 'SIGCONT');
  await operator(lab, copy, 'raft', 'recover', `-address=${copy.rpcAddress}`);
  return copy;
}

/** Agents with different keys cannot reach each other, as on an isolated network. */
const keyed = (byte: number) => ({
  encrypt: Buffer.alloc(32, byte).toString('base64'),
  disable_keyring_file: true,
});

/** Tests a recovered copy with a client agent, destroys the copy, and starts that client in production. */
async function drill(production: LocalCluster, release = CURRENT): Promise<void> {
  await using lab = new LocalCluster({ release });
  const copy = await recoverCopy(lab, production.servers[0], keyed(2));
  const client = await lab.agent('tester', { ...keyed(2), data_dir: join(production.folder, 'tester') });
  copy.start();
  client.start();
  await eventually(() => lab.call(client, 'kv/state', 'drill'), 'the copy to lead');
  await expect.poll(() => operator(lab, client, 'move'), { interval: 1000 }).toMatch(/\.1\.\d+ +serf/);
  await lab.stop();
  (await production.agent('tester', keyed(1))).start();
}

describe.skipIf(program === undefined)('cluster identity', () => {
  test('a cluster upgraded from 0.5.0 refuses a wrong join, and its gateway ignores the other cluster', async () => {
    await using production = await startCluster({
      ...THREE,
      clients: 1,
      hasGateway: false,
      release: releaseBuild('0.5.0'),
    });
    await Promise.all(production.agents.map((agent) => agent.crash()));
    for (const agent of production.agents) await agent.run(CURRENT);
    await production.waitUntilReady();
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

  test('dropped servers cannot undo a recovery, keep their data, and move there and back with one command', async () => {
    await using cluster = await startCluster({ ...THREE, clients: 1, isSecured: true });
    const [survivor, ...dropped] = cluster.servers;
    const gateway = cluster.firstGateway;
    await cluster.call(gateway, 'kv/state', 'old');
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
    await untilAllRead(cluster, 'recovered', cluster.clients);
    await eventually(() => register(cluster, IDS.slice(3)).then(() => true), 'the registrations');
    await using targets = await watchTargets(gateway, cluster.token);
    await targets.start();

    await survivor.crash();
    for (const server of dropped) server.start();
    await eventually(() => cluster.call(dropped[0], 'kv/state', 'dropped'), 'the dropped servers to lead');
    await expect(cluster.call(cluster.clients[0], 'kv/state?raw')).rejects.toThrow();
    survivor.start();
    await untilAllRead(cluster, 'recovered', [...cluster.clients, gateway]);
    const metrics = async () => (await cluster.fetch(survivor, 'agent/metrics?format=prometheus')).text();
    await expect
      .poll(metrics)
      .toMatch(
        /consul_server_foreign_servers\{(?=.*other_cluster="\w{16}")(?=.*own_cluster="\w{16}\.1\.).*\} [12]/,
      );
    expect(cluster.servers.some(isSetAside)).toBe(false);

    const back = await moveAsAdvised(cluster, dropped);
    await untilAllRead(cluster, 'recovered');
    await cluster.waitUntilReady();
    for (const member of [...cluster.agents, gateway])
      expect(await cluster.call(member, 'kv/state?raw&stale')).toBe('recovered');
    await cluster.transferLeader(dropped[0]);
    await targets.expectKept(cluster);
    await expect.poll(metrics).not.toContain('other_cluster="');

    await move(cluster, cluster.servers, back);
    await untilAllRead(cluster, 'dropped');
  });

  test("production outlasts a copy's recovery, a drill's client and starts without its volume", async () => {
    await using cluster = await startCluster({ servers: 1, clients: 1, settings: keyed(1) });
    const [server] = cluster.servers;
    await register(cluster, IDS);
    await cluster.call(server, 'kv/state', 'real');
    await using targets = await watchTargets(cluster.firstGateway);
    await targets.start();

    await using routable = new LocalCluster();
    const copy = await recoverCopy(routable, server, keyed(1));
    copy.start();
    await eventually(() => /refused to recover|successful recovery/.test(copy.process.output()));
    expect(copy.process.output()).toContain('refused to recover');

    await drill(cluster);
    await untilAllRead(cluster, 'real');
    expect(isSetAside(server)).toBe(false);

    await server.crash();
    renameSync(server.dataDir, `${server.dataDir}.volume`);
    for (const state of ['empty', 'empty again']) {
      server.start();
      await eventually(() => cluster.call(server, 'kv/state', state), 'the empty server to lead');
      await untilAllRead(cluster, state);
      await expect.poll(() => passing(cluster)).toEqual(IDS);
      await server.crash();
      rmSync(server.dataDir, { recursive: true });
    }
    const isFailed = ({ Name, Status }) => Name === server.name && Status !== 1;
    await eventually(
      async () => (await cluster.call(cluster.clients[0], 'agent/members')).some(isFailed),
      'the failure',
    );
    renameSync(`${server.dataDir}.volume`, server.dataDir);
    server.start();
    await untilAllRead(cluster, 'real');
    await cluster.waitUntilReady();
    await targets.expectKept(cluster);
  });

  test('a recreated -bootstrap server rejoins, and without a join address is reported and moved', async () => {
    await using cluster = new LocalCluster();
    // A join ends at its first success, so agents that could join each other might never meet the first server.
    const settings = { ...THREE.settings, bootstrap_expect: 0 };
    await cluster.add({ servers: 3, clients: 1, settings });
    const [first, second] = cluster.servers;
    Object.assign(first.settings, { bootstrap: true, retry_join: [] });
    await cluster.start();
    await register(cluster, IDS);
    await cluster.call(first, 'kv/state', 'real');
    await using targets = await watchTargets(cluster.firstGateway);
    await targets.start();
    const recreate = async (...flags: string[]) => {
      await first.crash();
      rmSync(first.dataDir, { recursive: true });
      if (flags.length === 0)
        await eventually(async () => {
          await cluster.cli(second, ['force-leave', first.name]);
          return (await cluster.call(second, 'status/peers')).length === 2;
        }, 'its removal');
      first.start(flags);
    };

    await recreate(`-retry-join=${second.gossipAddress}`);
    await untilAllRead(cluster, 'real');
    await cluster.waitUntilReady();

    await recreate();
    await expect
      .poll(async () => (await cluster.cli(second, ['doctor'])).output, { interval: 1000 })
      .toMatch(/foreign-cluster: .*'server1'/);
    await moveAsAdvised(cluster, [first]);
    await eventually(() => cluster.cli(first, ['join', second.gossipAddress]).then(({ code }) => code === 0));
    await untilAllRead(cluster, 'real');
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
    await expect
      .poll(doctor, { interval: 1000 })
      .toMatch(/(orphaned-services: client\d.*\n){2}.*proconsul services reclaim/);
    expect(await passing(cluster)).toEqual([]);
    const [kept] = Object.keys(await cluster.call(cluster.clients[0], 'agent/services'));
    const patch = { method: 'PATCH', headers: { 'X-Consul-Token': cluster.token }, body: '{"Port": 1}' };
    expect((await cluster.fetch(cluster.clients[0], `agent/service/${kept}`, patch)).status).toBe(409);

    expect(await cluster.cli(gateway, ['services', 'reclaim'])).toMatchObject({ code: 0 });
    expect(await passing(cluster)).toEqual(IDS);
    expect(cluster.clients.some(isKept)).toBe(false);
    await expect.poll(doctor, { interval: 1000 }).not.toContain('orphaned-services');
    await targets.expectKept(cluster);
  });
});

test('an upgrade and one command bring back a log that 0.6.0 has set aside', async () => {
  const release = releaseBuild('0.6.0');
  await using cluster = await startCluster({ servers: 1, hasGateway: false, settings: keyed(1), release });
  const [server] = cluster.servers;
  await cluster.call(server, 'kv/state', 'real');
  await idOf(cluster, server);
  await drill(cluster, release);
  await eventually(
    () => server.process.output().includes('rejoins with an empty log'),
    'the loss of the log',
  );

  const [, name] = /^(\S+) +raft\.dropped/m.exec(await operator(cluster, server, 'move'));
  await move(cluster, [server], `-to=${name}`);
  await untilAllRead(cluster, 'real', [server]);
  await move(cluster, cluster.clients, `-to=${name}`);
  await untilAllRead(cluster, 'real');
});

test('members of this release and of the last one follow a recovery', async () => {
  const previous = releaseBuild(LAST_RELEASE);
  await using cluster = await startCluster({ servers: 1, clients: 2 });
  const [[server], [, older]] = [cluster.servers, cluster.clients];
  const olderGateway = await cluster.gateway('older-gateway', {
    GATEWAY_CLUSTER_ID: await idOf(cluster, server),
  });
  await older.run(previous, 'SIGKILL');
  await olderGateway.run(previous);
  await cluster.waitUntilReady();
  const write = (state: string) => eventually(() => cluster.call(server, 'kv/state', state), 'a leader');
  await server.crash();
  await operator(cluster, server, 'raft', 'recover');
  server.start();
  await write('recovered');
  await untilAllRead(cluster, 'recovered');
  await olderGateway.run(previous, 'SIGKILL');
  await untilAllRead(cluster, 'recovered');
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

test('a gateway that may not list the pool follows a recovery and a loss of all disks', async () => {
  await using cluster = await startCluster({ servers: 1, hasGateway: false, isSecured: true });
  const [server] = cluster.servers;
  const gateway = await cluster.gateway('gateway', { GATEWAY_TOKEN: '' });
  await idOf(cluster, server);
  await gateway.run(CURRENT);
  const write = (state: string) => eventually(() => cluster.call(gateway, 'kv/state', state), state);
  await write('first');
  expect(gateway.process.output()).toContain('lacks permission to list the pool');
  await server.crash();
  await operator(cluster, server, 'raft', 'recover');
  server.start();
  await write('recovered');
  await wipeServers(cluster);
  await write('wiped');
});

test('a restore keeps the newer services that were reclaimed through a server, unless it is exact', async () => {
  await using cluster = await startCluster({ servers: 1, isSecured: true });
  const [server] = cluster.servers;
  const client = await cluster.agent('client', {}, 'client');
  // The certificate that client agents share does not name this address.
  client.address = '127.0.0.9';
  await client.run(CURRENT);
  const body = await (await cluster.fetch(server, 'snapshot')).arrayBuffer();
  const { SecretID } = await cluster.call(server, 'acl/token', {
    ServiceIdentities: [{ ServiceName: 'web' }],
  });
  await register(cluster, IDS, SecretID);
  await expect.poll(async () => Object.keys(await cluster.call(client, 'agent/services'))).toEqual(IDS);
  await wipeServers(cluster);
  await eventually(async () =>
    (await cluster.call(server, 'internal/proconsul/pool')).some(({ orphans }) => orphans),
  );

  const url = `https://127.0.0.1:${server.settings.ports.https}`;
  const trust = `-ca-file=${join(cluster.folder, 'init/consul-agent-ca.pem')}`;
  expect(await cluster.cli({ url }, ['services', 'reclaim', trust])).toEqual({
    code: 0,
    output: 'Reclaimed the services of client.\n',
  });
  const file = join(cluster.folder, 'backup.snap');
  writeFileSync(file, Buffer.from(body));
  const { output } = await cluster.cli(client, ['snapshot', 'restore', file]);
  expect(output).toMatch(/Warning: the restore kept .*-exact.*"web5" and 1 more\n/);
  expect(await cluster.call(server, 'catalog/service/web')).toHaveLength(IDS.length);

  await eventually(() => cluster.call(cluster.firstGateway, 'kv/switched', 'yes'));
  for (const member of [client, cluster.firstGateway]) {
    await register(cluster, ['bad']);
    expect(await cluster.cli(member, ['snapshot', 'restore', '-exact', file])).toEqual({
      code: 0,
      output: 'Restored snapshot\n',
    });
    await expect.poll(() => cluster.call(client, 'agent/services')).toEqual({});
    expect(await cluster.call(server, 'catalog/service/web')).toEqual([]);
  }
});
