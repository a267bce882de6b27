/** Ambiguous and mistaken agent writes on a cluster from `init`. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import type { Member } from '../../../launch/member.ts';

const cluster = new LocalCluster();
let strict: Member;

beforeAll(async () => {
  await cluster.add({ servers: 1, clients: 2, isSecured: true });
  strict = cluster.firstGateway;
  await cluster.start();
});
afterAll(() => cluster.stop());

async function put(at: Member, path: string, body?: object | string, token = cluster.token) {
  const response = await cluster.fetch(at, `agent/${path}`, {
    method: 'PUT',
    headers: { 'X-Consul-Token': token },
    body: typeof body === 'string' ? body : JSON.stringify(body),
  });
  return {
    status: response.status,
    text: await response.text(),
    warning: response.headers.get('x-proconsul-warning'),
  };
}

const OK = { status: 200, text: '', warning: null };
const Check = { TTL: '1h', Status: 'passing' };
const healthyOn = async (name: string) =>
  (await cluster.call(strict, `health/service/${name}?passing`)).map(({ Node }) => Node.Node).sort();
const doctor = async () => (await cluster.cli(cluster.servers[0], ['doctor'])).output;

async function onEachClient(definition: (i: number) => object): Promise<void> {
  for (const [i, agent] of cluster.clients.entries())
    expect(await put(agent, 'service/register', definition(i))).toEqual(OK);
}

async function tokenWith(Name: string, Rules: string): Promise<string> {
  await cluster.call(strict, 'acl/policy', { Name, Rules });
  return (await cluster.call(strict, 'acl/token', { Policies: [{ Name }] })).SecretID;
}

test('a gateway whose token cannot open a write session says so, until its policy allows that', async () => {
  const rules = 'node_prefix "" { policy = "read" } agent_prefix "" { policy = "read" }';
  const gateway = await cluster.gateway('read-only', { GATEWAY_TOKEN: await tokenWith('read-only', rules) });
  gateway.start();
  await cluster.waitUntilReady();
  const doctor = async () => (await cluster.cli(gateway, ['doctor'])).output;
  expect(await cluster.call(gateway, 'kv/counter?cas=0', 1)).toBe(true);
  await expect.poll(() => gateway.process.output()).toContain('GATEWAY_TOKEN cannot open a write session');
  expect(await doctor()).toMatch(/^Warning: gateway-token-denied: .*session "gateway"/m);
  const { ID } = await cluster.call(strict, 'acl/policy/name/read-only');
  await cluster.call(strict, `acl/policy/${ID}`, {
    Name: 'read-only',
    Rules: `${rules} session "gateway" { policy = "write" }`,
  });
  await expect.poll(doctor, { interval: 2000 }).not.toContain('gateway-token-denied');
  await gateway.process.stop('SIGTERM');
});

describe('an ID on several agents', () => {
  beforeAll(() => onEachClient((i) => ({ Name: 'ne', Address: `198.51.100.${i}`, Port: 9100, Check })));

  test.each([
    ['service/deregister/ne'],
    ['service/maintenance/ne?enable=true'],
    ['service/recheck/ne'],
    ['service/register', { ID: 'ne', Name: 'ne', Address: '198.51.100.9' }],
    ['check/register', { Name: 'more', ServiceID: 'ne', TTL: '1h' }],
    ['check/fail/service:ne'],
    ['check/deregister/service:ne'],
  ])('%s is refused, even after a read has cached an owner', async (path, body = undefined) => {
    await cluster.call(strict, 'agent/service/ne');
    const { status, text } = await put(strict, path, body);
    expect(status).toBe(400);
    expect(text).toMatch(/X-Proconsul-Node.*client1: service "ne" at "198.51.100.0:9100"\n {2}client2: /s);
    expect(await healthyOn('ne')).toEqual(['client1', 'client2']);
  });

  test('the refusal lists only the nodes that the token may read', async () => {
    const token = await tokenWith(
      'ne',
      'service "ne" { policy = "write" } node "client2" { policy = "read" }',
    );
    expect((await put(strict, 'service/deregister/ne', '', token)).text).toMatch(
      /Candidates:\n {2}client2.*\n {2}and others$/,
    );
  });

  test('the CLI names the node, and does not let another agent ignore that', async () => {
    const args = ['services', 'deregister', '-id=ne', '-node=client2'];
    expect((await cluster.cli(cluster.clients[0], args)).output).toContain('This is agent "client1"');
    expect((await cluster.cli(strict, args)).code).toBe(0);
    expect(await healthyOn('ne')).toEqual(['client1']);
  });

  test('copies of one instance are removed together', async () => {
    await onEachClient(() => ({ Name: 'copy', Address: '198.51.100.1', Port: 80 }));
    expect(await put(strict, 'service/deregister/copy')).toEqual(OK);
    expect(await healthyOn('copy')).toEqual([]);
  });

  test("another team's instance does not count", async () => {
    await onEachClient((i) => ({ ID: 'main', Name: `team${i}` }));
    const token = await tokenWith(
      'team',
      'service_prefix "" { policy = "read" } service "team1" { policy = "write" }',
    );
    expect(await put(strict, 'service/deregister/main', '', token)).toEqual(OK);
    expect([await healthyOn('team0'), await healthyOn('team1')]).toEqual([['client1'], []]);
  });
});

test('node maintenance needs a node', async () => {
  const marked = async () => (await cluster.call(strict, 'health/state/critical')).map(({ Node }) => Node);
  expect((await cluster.cli(strict, ['maint', '-enable'])).output).toMatch(
    /-node.*client1.*client2.*server1/s,
  );
  expect(await marked()).toEqual([]);
  await cluster.cli(strict, ['maint', '-enable', '-node=client2']);
  expect(await marked()).toEqual(['client2']);
  await cluster.cli(strict, ['maint', '-enable', '-node=client1']);
  expect((await cluster.cli(strict, ['maint'])).output).toMatch(/client1.*client2/s);
  for (const { name } of cluster.clients) await cluster.cli(strict, ['maint', '-disable', `-node=${name}`]);
  expect(await marked()).toEqual([]);
});

test('a reload through the gateway names the changes that any agent cannot apply', async () => {
  const [, client] = cluster.clients;
  writeFileSync(
    join(cluster.folder, `${client.name}.json`),
    JSON.stringify({ ...client.settings, domain: 'other' }),
  );
  expect((await cluster.cli(strict, ['reload'])).output).toContain('only after a restart: domain');
});

test("an alias check follows another agent's own service, without permission to read it", async () => {
  const token = await tokenWith('app', 'service "app" { policy = "write" }');
  await put(cluster.servers[0], 'service/register', { Name: 'db', Check });
  await put(strict, 'service/register', { Name: 'app', Check: { AliasService: 'db' } }, token);
  await expect.poll(() => healthyOn('app')).toHaveLength(1);
  await put(strict, 'check/fail/service:db');
  await expect.poll(() => healthyOn('app')).toHaveLength(0);
});

describe('mistakes', () => {
  const slow = { TCP: '127.0.0.1:1', Interval: '1h', Timeout: 5 };
  const fileWith = (content: object) => {
    const path = join(cluster.folder, 'service.json');
    writeFileSync(path, JSON.stringify(content));
    return path;
  };

  test.each([
    [{ Address: '198.51.100.3:9100' }, 'the address "198.51.100.3:9100" is not a host name'],
    [{ Address: 'http://198.51.100.3' }, 'the address "http://198.51.100.3" is not a host name'],
    [{ Check: { ...slow, Timeout: '1s', Interval: 5 } }, "a check's Interval is 5 nanoseconds"],
  ])('%j gets the same words from the API, doctor and apply', async (fields, text) => {
    const accepted = { ...OK, warning: expect.stringContaining(text) };
    expect(await put(strict, 'service/register', { Name: 'floats', ...fields })).toEqual(accepted);
    expect(await put(cluster.clients[0], 'service/register', { Name: 'own', ...fields })).toEqual(accepted);
    onTestFinished(() => put(strict, 'service/deregister/floats'));
    const report = await doctor();
    for (const subject of ['"floats"', '"own" on client1']) expect(report).toContain(`${subject}: ${text}`);
    // A file's durations must have a unit.
    const file = fileWith({
      Name: 'applied',
      ...fields,
      ...('Check' in fields && { Check: { ...slow, Timeout: '1s', Interval: '5ns' } }),
    });
    expect((await cluster.cli(strict, ['apply', '-check', '-owner=a', '-f', file])).output).toContain(text);
  });

  test('a Timeout or TTL without a unit is refused through a gateway, and only there', async () => {
    const refused = (form) => ({ status: 400, text: expect.stringContaining(form), warning: null });
    const service = { Name: 'hasty', Address: '127.0.0.1' };
    expect(await put(strict, 'service/register', { ...service, Check: slow })).toEqual(refused('"5s"'));
    expect(await put(strict, 'service/register', service)).toEqual(OK);
    const added = { Name: 'beat', ServiceID: 'hasty', TTL: 30 };
    expect(await put(strict, 'check/register', added)).toEqual(refused('"30s"'));
    expect(await cluster.call(strict, 'health/checks/hasty')).toEqual([]);

    const own = { ...service, ID: 'hasty-own', Check: slow };
    expect(await put(cluster.clients[0], 'service/register', own)).toMatchObject({ status: 200 });
    expect(await put(strict, 'service/register', own)).toEqual(refused('"5s"'));
    expect(await cluster.call(cluster.clients[0], 'agent/checks')).toHaveProperty(['service:hasty-own']);
    for (const id of ['hasty', 'hasty-own']) await put(strict, `service/deregister/${id}`);
  });

  test('a host that replaces another is reported until both have their own ID', async () => {
    const register = (Address: string, ID = 'hosts') =>
      put(strict, 'service/register', { ID, Name: 'hosts', Address });
    const text = '"198.51.100.2" replaced "198.51.100.1"';
    expect([await register('198.51.100.1'), await register('198.51.100.1')]).toEqual([OK, OK]);
    expect((await register('198.51.100.2')).warning).toContain(text);
    expect(await doctor()).toContain(`Note: "hosts": ${text}`);
    for (const address of ['198.51.100.1', '198.51.100.2']) await register(address);
    expect(await doctor()).toContain(`Warning: registration-mistake: "hosts": ${text}`);
    expect((await cluster.cli(strict, ['history', 'hosts'])).output).toContain('198.51.100.1 → 198.51.100.2');
    await register('198.51.100.1', 'first');
    expect(await doctor()).not.toContain(text);
  });

  test("an agent's own instance without an address is that agent's host", async () => {
    const text = '"198.51.100.7" replaced "127.0.0.1"';
    await put(cluster.clients[0], 'service/register', { Name: 'local' });
    await put(strict, 'service/register', { Name: 'corrected' });
    const register = (Name: string) =>
      put(strict, 'service/register', { ID: Name, Name, Address: '198.51.100.7' });
    expect((await register('local')).warning).toContain(text);
    expect(await register('corrected')).toEqual(OK);
    expect((await doctor()).split('\n').filter((line) => line.includes(text))).toEqual([
      expect.stringContaining('"local"'),
    ]);
  });

  test("the CLI registers the API's JSON, and lists the IDs behind a name", async () => {
    const file = fileWith({ ID: 'api-1', Name: 'api', Check });
    expect(await cluster.cli(strict, ['services', 'register', file])).toEqual({
      code: 0,
      output: 'Registered service: api\n',
    });
    await put(cluster.servers[0], 'service/register', { ID: 'api-2', Name: 'api' });
    expect((await cluster.cli(strict, ['services', 'deregister', '-id=api'])).output).toMatch(
      /Its IDs are "api-1", "api-2"\.\nError deregistering service "api": .*404 \(Unknown service ID .* name\.\)\n$/,
    );
    expect(await put(strict, 'service/deregister/api', '', '')).toMatchObject({ warning: null });
  });

  test("hints follow Consul's error texts", async () => {
    expect((await put(strict, 'service/register', 'n1.json')).text).toMatch(
      /^Request decode failed: invalid character '1'.*\n.*--data @/,
    );
    expect((await put(strict, 'service/register/', {})).text).toMatch(
      /^method PUT not allowed\n.*trailing slash/,
    );
    expect((await cluster.cli(strict, ['init', '-help'])).output).toMatch(/-ca=<string>.*-primary=<string>/s);
  });
});

test("removing a dead host's instance spares the live one", async () => {
  await onEachClient(() => ({ Name: 'pair' }));
  await cluster.clients[1].crash();
  await expect
    .poll(async () => (await put(strict, 'service/deregister/pair')).text)
    .toMatch(/X-Proconsul-Node.*client2 \(dead\)/s);
  expect(await healthyOn('pair')).toContain('client1');
});
