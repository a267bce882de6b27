/** The procedures of docs/reference/snapshots.md lose nothing and harm nothing. */

import { execFile } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { startProcess } from '../../../launch/process.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheus, hasTool } from '../../e2e/tools.ts';
import { releaseBuild } from '../../releases.ts';

const run = promisify(execFile);
const prometheusProgram = findPrometheus();

async function loseDisks({ servers }: LocalCluster): Promise<void> {
  await Promise.all(servers.map((server) => server.crash()));
  for (const server of servers) {
    rmSync(server.dataDir, { recursive: true });
    server.start();
  }
}

test.skipIf(prometheusProgram === undefined || !hasTool('curl'))(
  'the runbook for lost disks keeps the services that were registered after the backup',
  async () => {
    await using cluster = await startCluster({ servers: 1, clients: 2, isSecured: true });
    const gateway = cluster.firstGateway;
    const cli = async (...args) => expect(await cluster.cli(gateway, args)).toMatchObject({ code: 0 });
    const curl = (path, body = {}, token = cluster.token) =>
      run('curl', [
        '-fsS',
        '-XPUT',
        `-HX-Consul-Token: ${token}`,
        '-d',
        JSON.stringify(body),
        `${gateway.url}/v1/agent/${path}`,
      ]);
    const instance = {
      Name: 'web',
      Address: '127.0.0.1',
      Port: gateway.port,
      Check: { TTL: '1h', Status: 'passing' },
    };
    const register = (ID, token?, version = '1') =>
      curl('service/register', { ...instance, ID, Meta: { version } }, token);
    const listed = async () =>
      (await cluster.call(gateway, 'health/service/web?passing'))
        .map(({ Service }) => `${Service.ID} ${Service.Meta.version}`)
        .sort();
    const discovery = {
      server: `127.0.0.1:${gateway.port}`,
      token: cluster.readInitFile('discovery.token').trim(),
      services: ['web'],
      refresh_interval: '1s',
    };
    const source_labels = ['__meta_consul_service_id', '__meta_consul_service_metadata_version'];
    const relabel_configs = [{ source_labels, separator: ' ', target_label: 'id' }];
    const config = { scrape_configs: [{ job_name: 'web', consul_sd_configs: [discovery], relabel_configs }] };
    const prometheus = startPrometheusWith(
      prometheusProgram,
      JSON.stringify(config),
      (await freePorts(1))[0],
    );
    onTestFinished(() => prometheus.stop());
    const targets = async () => (await prometheus.targets())?.map(({ labels }) => labels.id).sort();

    const [older, newest] = ['older.snap', 'newest.snap'].map((name) => join(cluster.folder, name));
    await cli('snapshot', 'save', older);
    const { SecretID: app } = await cluster.call(gateway, 'acl/token', {
      ServiceIdentities: [{ ServiceName: 'web' }],
    });
    await register('early');
    await register('edited', app);
    await cluster.call(gateway, 'kv/saved', 1);
    await cli('snapshot', 'save', newest);
    await register('edited', app, '2');
    await register('late');
    await register('late-app', app);
    await register('retired');
    const kept = ['early 1', 'edited 2', 'late 1', 'late-app 1'];
    await expect.poll(targets).toEqual([...kept, 'retired 1']);

    await loseDisks(cluster);
    await cluster.waitUntilReady();
    // The agents have never seen the callers' tokens.
    await eventually(() =>
      cluster.clients.some(({ process }) => process.output().includes('services reclaim')),
    );
    expect(await listed()).toEqual([]);
    await eventually(async () => {
      await cli('services', 'reclaim');
      return (await listed()).length === 5;
    }, 'both clients to have their services reclaimed');
    await curl('service/deregister/retired');
    // The operator picks the wrong file first.
    for (const file of [older, newest]) {
      await cli('snapshot', 'restore', file);
      expect(await listed()).toEqual(kept);
    }
    expect(await cluster.call(gateway, 'kv/saved?raw')).toBe(1);
    await register('new');
    await expect.poll(targets).toEqual([...kept, 'new 1']);
    await curl('check/fail/service:late');
    await expect.poll(listed).not.toContain('late 1');
  },
);

test("a new or recovered cluster deletes none of the original's backups, but an upgraded one deletes its own", async () => {
  await using cluster = await startCluster({ servers: 0, hasGateway: false });
  const path = join(cluster.folder, 'backups');
  const server = await cluster.agent('server', {
    server: true,
    bootstrap_expect: 1,
    snapshot_agent: { snapshot: { interval: '1s', retain: 2 }, local_storage: { path } },
  });
  const backups = () => readdirSync(path).filter((name) => name.endsWith('.snap'));
  const saveFour = async (build) => {
    await server.run(build);
    await eventually(() => server.process.output().match(/saved snapshot/g)?.length >= 4, 'four backups');
    await server.crash();
    return backups();
  };
  const recover = () => cluster.cli(server, ['operator', 'raft', 'recover', `-data-dir=${server.dataDir}`]);
  const loseDisk = () => rmSync(server.dataDir, { recursive: true });

  const beforeUpgrade = await saveFour(releaseBuild('0.6.0'));
  const real = await saveFour(CURRENT);
  expect(real.filter((name) => beforeUpgrade.includes(name))).toEqual([]);
  await recover();
  const withFork = await saveFour(CURRENT);
  expect(withFork).toEqual(expect.arrayContaining(real));
  expect(withFork).not.toContain(/consul-\S+\.snap/.exec(server.process.output())[0]);
  loseDisk();
  const lost = await saveFour(releaseBuild('0.6.0'));
  await recover();
  expect(await saveFour(CURRENT)).toEqual(expect.arrayContaining(lost));
  loseDisk();
  expect(await saveFour(CURRENT)).toEqual(expect.arrayContaining([...real, ...lost]));
});

test("a drill's client agent brings its saved services to production only on request", async () => {
  const token = randomUUID();
  // With a token of its own, the client would bring the service back in the lab.
  const acl = { enabled: true, default_policy: 'deny', tokens: { initial_management: token } };
  const options = { servers: 1, token, settings: { acl } };
  await using production = await startCluster({ ...options, hasGateway: false });
  await using lab = await startCluster({ ...options, clients: 1, gatewayEnv: { GATEWAY_TOKEN: token } });
  const [[server], [client]] = [production.servers, lab.clients];
  const app = { SecretID: randomUUID(), ServiceIdentities: [{ ServiceName: 'web' }] };
  for (const cluster of [production, lab]) await cluster.call(cluster.servers[0], 'acl/token', app);
  // The leader places nothing on an agent without a token, and passes no caller's token on.
  await lab.fetch(client, 'agent/service/register', {
    method: 'PUT',
    headers: { 'X-Consul-Token': app.SecretID, 'X-Proconsul-Floating': '1' },
    body: JSON.stringify({ Name: 'web' }),
  });
  const file = join(client.dataDir, 'orphaned-services');
  await loseDisks(lab);
  await eventually(() => existsSync(file), 'the client to save its service');
  await Promise.all([...lab.agents, ...lab.gateways].map((member) => member.crash()));
  const startInProduction = async () => {
    client.start([`-retry-join=${server.gossipAddress}`]);
    await eventually(() => !existsSync(file), 'the client to settle its service');
    const instances = await production.call(server, 'catalog/service/web');
    await client.crash();
    return instances;
  };

  expect(await startInProduction()).toEqual([]);
  renameSync(join(client.dataDir, /rename (\S+)/.exec(client.process.output())[1]), file);
  expect(await startInProduction()).toHaveLength(1);
});

test.skipIf(!hasTool('rsync'))('an rsync copy of a running server starts', async () => {
  await using cluster = await startCluster({ servers: 1, hasGateway: false });
  const [server] = cluster.servers;
  const fill = async (megabytes) => {
    for (let n = 0; n < 2 * megabytes; n++)
      await cluster.fetch(server, 'kv/large', { method: 'PUT', body: randomBytes(512 * 1024) });
  };
  let written = 0;
  const copyDuring = async (name, load) => {
    const copy = { path: join(cluster.folder, name), written };
    const rsync = run('rsync', [
      '-av',
      '--outbuf=L',
      '--delete',
      '--bwlimit=10000',
      `${server.dataDir}/`,
      copy.path,
    ]);
    // Status 24: a temporary file has vanished.
    const done = rsync.catch(({ code }) => expect(code).toBe(24));
    await once(rsync.child.stdout, 'data');
    await load();
    await eventually(
      async () => (await cluster.call(server, 'kv/count', ++written)) && rsync.child.exitCode !== null,
    );
    await done;
    return copy;
  };
  await cluster.call(server, 'kv/count', written);
  await fill(10);
  const copies = [await copyDuring('busy', () => {})];
  // While rsync copies this file, the server starts a segment that is not in rsync's list.
  writeFileSync(join(server.dataDir, 'ballast'), randomBytes(15 << 20));
  copies.push(await copyDuring('rotated', () => fill(7)));
  await server.crash();

  for (const copy of copies) {
    const flag = `-data-dir=${copy.path}`;
    const { code, output } = await cluster.cli(server, ['operator', 'storage', 'check', flag]);
    expect(code, output).not.toBe(2);
    server.start([flag]);
    await cluster.waitUntilReady();
    expect(await cluster.call(server, 'kv/count?raw')).toBeGreaterThanOrEqual(copy.written);
    await server.crash();
  }
});

test('the backup drill contacts no target of a check', async () => {
  await using cluster = await startCluster({ servers: 1 });
  const [port, ...drillPorts] = await freePorts(5);
  const target = `127.0.0.1:${port}`;
  const probes = [
    { HTTP: `http://localhost:${port}` },
    ...['TCP', 'UDP', 'GRPC', 'H2PING'].map((kind) => ({ [kind]: target })),
  ];
  const checks = [{ TTL: '1h', Status: 'passing' }, ...probes.map((probe) => ({ ...probe, Interval: '1s' }))];
  for (const [n, Check] of checks.entries())
    await cluster.call(cluster.firstGateway, 'agent/service/register', {
      Name: 'web',
      ID: `web${n}`,
      Address: '127.0.0.1',
      Port: port,
      Check,
    });
  const file = join(cluster.folder, 'backup.snap');
  await cluster.cli(cluster.firstGateway, ['snapshot', 'save', file]);
  await cluster.servers[0].crash();

  let contacts = 0;
  await using tcp = createServer((socket) => {
    contacts++;
    socket.destroy();
  }).listen(port, '127.0.0.1');
  await using udp = createSocket('udp4', () => contacts++).bind(port, '127.0.0.1');
  await Promise.all([once(tcp, 'listening'), once(udp, 'listening')]);
  const [commands] = documentedCommands('reference/snapshots.md', 'Testing a backup');
  const drill = { url: `http://127.0.0.1:${drillPorts[0]}` };
  const args = /^proconsul (agent .*?) >/ms
    .exec(commands)[1]
    .replaceAll(/18\d{3}/g, () => drillPorts.shift());
  const agent = startProcess({
    name: 'drill',
    program: 'sh',
    args: ['-c', `exec "$0" "$1" ${args}`, process.execPath, CURRENT.agent],
  });
  onTestFinished(() => agent.stop('SIGKILL'));
  await eventually(
    async () => (await cluster.cli(drill, ['snapshot', 'restore', file])).code === 0,
    'the restore',
  );
  await eventually(async () => {
    const results = await cluster.call(drill, 'agent/checks');
    const denied = Object.values(results).filter(({ Output }) => /denied|blocked/.test(Output));
    return contacts > 0 || denied.length >= probes.length;
  }, 'every check to have run');
  expect(contacts).toBe(0);
});
