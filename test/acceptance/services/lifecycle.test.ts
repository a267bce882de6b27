/** Agent startup, shutdown, restart and leave, driven by CLI commands and signals. */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, describe, expect, test } from 'vitest';
import { fetchJson } from '../../../launch/programs.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { cli, startAgent, type TestAgent, temporaryFolder, waitForLeader } from '../../e2e/agent-process.ts';
import { dig, hasTool } from '../../e2e/tools.ts';

const folder = temporaryFolder();
let agents: TestAgent[] = [];

async function start(name: string, ...flags: string[]): Promise<TestAgent> {
  const agent = await startAgent(folder.path, name, flags);
  agents.push(agent);
  return agent;
}

const raw = async (agent: TestAgent, method: string, path: string, body?: string) =>
  (await request(agent.url + path, { method, body })).text;

/** Member names with their status as `members` prints them. */
async function members(agent: TestAgent): Promise<Record<string, string>> {
  const { stdout } = await cli(agent, 'members');
  const rows = stdout.trim().split('\n').slice(1);
  return Object.fromEntries(
    rows.map((row) => row.split(/ +/)).map(([name = '', , status = '']) => [name, status]),
  );
}

afterEach(async () => {
  await Promise.all(agents.map((agent) => agent.process.stop('SIGKILL')));
  agents = [];
});
afterAll(() => folder.remove());

describe('one server with a config directory', () => {
  test('serves configured services over DNS and HTTP, and reloads them on SIGHUP', async () => {
    const configDir = join(folder.path, 'consul.d');
    mkdirSync(configDir);
    writeFileSync(join(configDir, 'web.json'), '{"service": {"name": "web", "tags": ["rails"], "port": 80}}');
    const server = await start('solo', '-server', '-bootstrap-expect', '1', '-config-dir', configDir);
    const web = await eventually(async () => {
      const list = await fetchJson<{ ServicePort: number; ServiceTags: string[] }[]>(
        `${server.url}/v1/catalog/service/web`,
      );
      return list?.[0];
    }, 'web in the catalog');
    expect(web).toMatchObject({ ServicePort: 80, ServiceTags: ['rails'] });
    if (hasTool('dig')) {
      const response = dig(
        '@127.0.0.1',
        '-p',
        String(server.ports.dns),
        '+short',
        'web.service.consul',
        'SRV',
      );
      expect(response).toBe('1 1 80 solo.node.dc1.consul.');
    }

    writeFileSync(
      join(configDir, 'web.json'),
      '{"service": {"name": "web", "tags": ["rails"], "port": 8080}}',
    );
    server.process.kill('SIGHUP');
    await eventually(async () => {
      const list = await fetchJson<{ ServicePort: number }[]>(`${server.url}/v1/catalog/service/web`);
      return list?.[0]?.ServicePort === 8080;
    }, 'the new port');

    writeFileSync(join(configDir, 'meta.json'), '{"node_meta": {"rack": "r2"}}');
    await cli(server, 'reload');
    expect(await fetchJson(`${server.url}/v1/agent/self`)).toMatchObject({ Meta: { rack: 'r2' } });

    writeFileSync(join(configDir, 'web.json'), '{"service": {"name": "web", ');
    expect(await cli(server, 'reload')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('web.json'),
    });
    expect(await raw(server, 'GET', '/v1/catalog/service/web')).toContain('8080');
  });

  test("prints the banner and log lines in Consul's format", async () => {
    const server = await start('banner', '-server', '-bootstrap');
    await waitForLeader(server);
    await eventually(
      async () => server.process.output().includes('==> Consul agent running!'),
      'startup to finish',
    );
    const output = server.process.output();
    const { ports } = server;
    expect(output).toMatch(
      new RegExp(
        [
          '^==> Starting Consul agent\\.\\.\\.',
          " +Version: '1\\.16\\.4'",
          " +Node ID: '[0-9a-f-]{36}'",
          " +Node name: 'banner'",
          " +Datacenter: 'dc1' \\(Segment: '<all>'\\)",
          ' +Server: true \\(Bootstrap: true\\)',
          ` +Client Addr: \\[127\\.0\\.0\\.1\\] \\(HTTP: ${ports.http}, HTTPS: -1, gRPC: -1, gRPC-TLS: -1, DNS: ${ports.dns}\\)`,
          ` +Cluster Addr: 127\\.0\\.0\\.1 \\(LAN: ${ports.serfLan}, WAN: ${ports.serfWan}\\)`,
          ' +Gossip Encryption: false',
          ' +Auto-Encrypt-TLS: false',
          ' +ACL Enabled: false',
          ' +ACL Default Policy: allow',
          ' +HTTPS TLS: Verify Incoming: false, Verify Outgoing: false, Min Version: TLSv1_2',
          ' +Internal RPC TLS: Verify Incoming: false, Verify Outgoing: false \\(Verify Hostname: false\\), Min Version: TLSv1_2',
          '',
          '==> Log data will now stream in as it occurs:',
          '',
          '\\d{4}-\\d\\d-\\d\\dT\\d\\d:\\d\\d:\\d\\d\\.\\d{3}\\S+ \\[',
        ].join('\\n'),
      ),
    );
    expect(output).toMatch(/\[INFO\] {2}agent: Started HTTP server: address=127\.0\.0\.1:\d+ network=tcp/);
    expect(output).toMatch(/\[INFO\] {2}agent\.server: cluster leadership acquired/);
  });

  test('logs to log_file, persists data across SIGTERM and exits 1 like a Consul server', async () => {
    const logs = join(folder.path, 'logs');
    mkdirSync(logs);
    const file = join(folder.path, 'server.json');
    const settings = {
      log_file: join(logs, 'consul.log'),
      log_level: 'INFO',
      log_rotate_duration: '24h',
      server: true,
      bootstrap: true,
    };
    writeFileSync(file, JSON.stringify(settings));
    const server = await start('keeper', `-config-file=${file}`);
    await waitForLeader(server);
    expect(await raw(server, 'PUT', '/v1/kv/kept', 'value')).toBe('true');
    const before = await raw(server, 'GET', '/v1/kv/kept');
    server.process.kill('SIGTERM');
    expect(await server.process.exited).toEqual({ code: 1, signal: null });
    expect(server.process.output()).toContain('Graceful shutdown disabled. Exiting');

    server.start();
    await waitForLeader(server);
    expect(await raw(server, 'GET', '/v1/kv/kept')).toBe(before);
    const written = readFileSync(join(logs, 'consul.log'), 'utf8');
    expect(written).toMatch(/^\d{4}-.* \[INFO\] {2}agent: /);
    expect(written.split('Started HTTP server')).toHaveLength(3);
  });
});

test('leave returns only after releasing the ports and data directory, allowing an immediate restart', async () => {
  const server = await start('again', '-server', '-bootstrap');
  await waitForLeader(server);
  const client = await start('again-too', `-retry-join=127.0.0.1:${server.ports.serfLan}`);
  await waitForLeader(client);
  const before = await nodeId(client);
  for (const agent of [client, server]) {
    const { process } = agent;
    expect(await cli(agent, 'leave')).toEqual({ code: 0, stdout: 'Graceful leave complete\n', stderr: '' });
    agent.start();
    await eventually(() => fetchJson<unknown>(`${agent.url}/v1/agent/self`), `${agent.name} to be back`);
    expect(await process.exited).toEqual({ code: 0, signal: null });
    expect(agent.process.output()).not.toMatch(/address already in use|\[ERROR\] agent: Error starting/);
  }
  expect(await nodeId(client)).toEqual(before);
});

describe('manual bootstrapping', () => {
  test('a bootstrap server adds joining servers and restarts without -bootstrap, and the cluster survives a leader crash', async () => {
    const first = await start('web', '-server', '-bootstrap');
    await waitForLeader(first);
    const others = [await start('web1', '-server'), await start('web2', '-server')];
    for (const other of others) {
      await eventually(() => fetchJson<unknown>(`${other.url}/v1/agent/self`), `${other.name} to listen`);
      expect(await raw(other, 'GET', '/v1/status/leader')).toBe('""');
      const joined = await cli(other, 'join', `127.0.0.1:${first.ports.serfLan}`);
      expect(joined).toEqual({
        code: 0,
        stdout: 'Successfully joined cluster by contacting 1 nodes.\n',
        stderr: '',
      });
    }
    const voters = async (agent: TestAgent) =>
      (await cli(agent, 'operator', 'raft', 'list-peers')).stdout.match(/ true /g)?.length;
    await eventually(async () => (await voters(first)) === 3, 'three voters');

    first.process.kill('SIGINT');
    await first.process.exited;
    first.start(['-server']);
    await eventually(() => fetchJson<unknown>(`${first.url}/v1/agent/self`), 'web to be back');
    await cli(first, 'join', `127.0.0.1:${others[0]?.ports.serfLan}`);
    await waitForLeader(first);
    await eventuallyHolds(async () =>
      expect(await members(first)).toEqual({ web: 'alive', web1: 'alive', web2: 'alive' }),
    );
    // A server that was down for long enough has been demoted.
    await eventually(async () => (await voters(first)) === 3, 'three voters again');

    const leader = await raw(first, 'GET', '/v1/status/leader');
    const dying = [first, ...others].find((agent) => leader.includes(`:${agent.ports.server}"`));
    const remaining = [first, ...others].filter((agent) => agent !== dying);
    await dying?.process.stop('SIGKILL');
    const [survivor] = remaining;
    if (survivor === undefined) throw new Error('no survivor');
    await eventually(async () => {
      const now = await raw(survivor, 'GET', '/v1/status/leader');
      return now !== '""' && now !== leader;
    }, 'another leader');
    expect((await cli(survivor, 'info')).stdout).toMatch(/leader = (true|false)/);
    expect(await raw(survivor, 'PUT', '/v1/kv/still', 'here')).toBe('true');
  });

  test('a stopped client leaves, all servers can restart together, and peers.json recovers the survivors', async () => {
    const servers = [
      await start('s1', '-server', '-bootstrap-expect=3'),
      await start('s2', '-server', '-bootstrap-expect=3'),
      await start('s3', '-server', '-bootstrap-expect=3'),
    ];
    const [s1, s2, s3] = servers;
    if (s1 === undefined || s2 === undefined || s3 === undefined)
      throw new Error('three servers were started');
    await eventually(() => fetchJson<unknown>(`${s1.url}/v1/agent/self`), 's1 to listen');
    expect(await raw(s1, 'GET', '/v1/agent/members')).toContain('"expect":"3"');
    for (const other of [s2, s3]) {
      await eventually(() => fetchJson<unknown>(`${other.url}/v1/agent/self`), `${other.name} to listen`);
      await cli(other, 'join', `127.0.0.1:${s1.ports.serfLan}`);
    }
    await waitForLeader(s1);
    const client = await start('c1', `-retry-join=127.0.0.1:${s1.ports.serfLan}`);
    await waitForLeader(client);
    expect(await raw(client, 'PUT', '/v1/kv/a', '1')).toBe('true');
    client.process.kill('SIGTERM');
    expect(await client.process.exited).toEqual({ code: 0, signal: null });
    await eventually(async () => (await members(s1)).c1 === 'left', 'c1 to have left');

    for (const server of servers) server.process.kill('SIGKILL');
    await Promise.all(servers.map((server) => server.process.exited));
    for (const server of servers) server.start();
    await waitForLeader(s1);
    await waitForLeader(s2);
    expect(await raw(s2, 'GET', '/v1/kv/a?raw')).toBe('1');

    const { id } = await nodeId(s1);
    for (const server of servers) server.process.kill('SIGKILL');
    await Promise.all(servers.map((server) => server.process.exited));
    const peers = [{ id, address: `127.0.0.1:${s1.ports.server}`, non_voter: false }];
    writeFileSync(join(s1.dataDir, 'raft', 'peers.json'), JSON.stringify(peers));
    s1.start();
    await waitForLeader(s1);
    expect(await raw(s1, 'GET', '/v1/kv/a?raw')).toBe('1');
    expect(s1.process.output()).toContain('found peers.json file, recovering Raft configuration...');
  });
});

async function nodeId(agent: TestAgent): Promise<{ id: string }> {
  const self = await fetchJson<{ Config: { NodeID: string } }>(`${agent.url}/v1/agent/self`);
  return { id: self?.Config.NodeID ?? '' };
}

test('a requested leave that times out exits with status 0, so that systemd does not undo it', async () => {
  const server = await start(
    'slow',
    '-server',
    '-bootstrap',
    '-hcl=performance { leave_drain_time = "20s" }',
  );
  await waitForLeader(server);
  expect(await cli(server, 'leave')).toMatchObject({ code: 0 });
  expect(await server.process.exited).toEqual({ code: 0, signal: null });
});
