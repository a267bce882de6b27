/** `proconsul undo` through a gateway on a secured agent, from the servers' previous values and from a snapshot. */

import { randomBytes, randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type DevAgent, startDevAgent } from '../../../launch/dev-agent.ts';
import { runCli } from '../../../node/cli/testing/run-cli.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { TOKENS } from '../../secured-config.ts';
import { startTestGateway, type TestGateway } from '../gateway-process.ts';
import { createToken, useSecuredCluster } from '../security.ts';

useSecuredCluster();
const folder = mkdtempSync(join(tmpdir(), 'undo-'));
let agent: DevAgent;
let gateway: TestGateway;

beforeAll(async () => {
  agent = await startDevAgent({}, ['-hcl=undo_window = "24h"']);
  gateway = await startTestGateway(agent.url);
});

afterAll(async () => {
  await gateway?.process.stop('SIGKILL');
  await agent?.process.stop('SIGKILL');
  rmSync(folder, { recursive: true });
});

async function call(method: string, path: string, body?: object | string, url = gateway.url) {
  const sent = typeof body === 'string' || Buffer.isBuffer(body) ? body : JSON.stringify(body);
  const response = await fetch(`${url}/v1/${path}`, { method, body: sent });
  const text = await response.text();
  expect(response.status, `${method} ${path}: ${text}`).toBe(200);
  return text;
}
const create = async (path, body, method = 'PUT') => JSON.parse(await call(method, path, body));
const cli = (args, token = TOKENS.management, stdin = '') =>
  runCli(args, { address: gateway.url, env: { CONSUL_HTTP_TOKEN: token }, stdin });

/** A time after all earlier writes. */
async function since() {
  const startMs = Date.now();
  await eventually(() => Date.now() > startMs + 1);
  return `-since=${new Date().toISOString()}`;
}

test.each(['since', 'snapshot'])('-%s brings back every kind of object as it was', async (name) => {
  const policy = await create('acl/policy', {
    Name: name,
    Rules: `key_prefix "${name}" { policy = "read" }`,
  });
  const role = await create('acl/role', { Name: name, Policies: [{ ID: policy.ID }] });
  const token = await create('acl/token', { Roles: [{ ID: role.ID }] });
  const query = await create(
    'query',
    { Name: name, Token: token.SecretID, Service: { Service: 'web' } },
    'POST',
  );
  await call('PUT', `kv/${name}/large?flags=18446744073709551615`, randomBytes(512 * 1024));
  await call(
    'PUT',
    'txn',
    ['/a', '/', '//../é ?'].map((key) => ({ KV: { Verb: 'set', Key: name + key, Flags: 7 } })),
  );
  const instance = { Name: name, Address: '127.0.0.1', Port: 1, Meta: { zone: 'a' } };
  const Check = { HTTP: 'http://127.0.0.1:1/', Header: { Authorization: ['hunter2'] }, Interval: '1h' };
  await call('PUT', 'agent/service/register', { ...instance, Check, Connect: { SidecarService: {} } });
  await call('PUT', `agent/service/maintenance/${name}?enable=true&reason=disk&for=1h`);
  const host = { Node: name, Address: '192.0.2.1', NodeMeta: { rack: '1' } };
  for (const Service of [`${name}-db`, `${name}-mq`]) {
    const Checks = [{ Name: 'ping' }, { Name: Service, ServiceID: Service, Status: 'passing' }];
    await call('PUT', 'catalog/register', { ...host, Service: { Service, Port: 5 }, Checks });
  }
  const paths = [
    `kv/${name}?recurse`,
    `acl/policy/${policy.ID}`,
    `acl/role/${role.ID}`,
    `query/${query.ID}`,
    `health/service/${name}-db`,
    `health/service/${name}-mq`,
  ];
  const read = async () => {
    const [{ Definition, Maintenance, MaintenanceEnd }] = JSON.parse(
      await call('GET', `internal/proconsul/definitions?service-id=${name}`),
    );
    const texts = await Promise.all(paths.map((path) => call('GET', path)));
    return [
      Definition,
      Maintenance,
      MaintenanceEnd,
      texts.map((text) => text.replace(/"(?:Create|Modify)Index": ?\d+/g, '')),
    ];
  };
  const before = await read();
  const file = join(folder, 'backup.snap');
  expect((await cli(['snapshot', 'save', file])).code).toBe(0);
  const kinds = ['key', 'service', 'query', 'acl'].map((kind) => `-kind=${kind}`);

  async function undoes(mistake, count) {
    const args = ['undo', name === 'since' ? await since() : `-snapshot=${file}`, ...kinds];
    await mistake();
    expect(await cli(args)).toMatchObject({ code: 1, err: expect.stringContaining('Nothing was changed.') });
    const { code, out, err } = await cli(args, TOKENS.management, 'y');
    expect(code, err).toBe(0);
    expect(out).toContain(`Restored ${count} objects.`);
    expect(out).not.toMatch(new RegExp(`hunter2|${token.SecretID}`));
    expect(await read()).toEqual(before);
    expect((await cli(args)).out).toMatch(/^Plan: 0 to restore, 0 left alone/);
    await eventuallyHolds(async () =>
      expect((await cli(['kv', 'get', `${name}/a`], token.SecretID)).code).toBe(0),
    );
  }
  await undoes(async () => {
    for (const path of paths.slice(0, 4)) await call('DELETE', path);
    await call('PUT', `agent/service/deregister/${name}`);
    await call('PUT', 'catalog/deregister', { Node: name });
  }, 10);
  await undoes(async () => {
    await call('PUT', `kv/${name}/large`, 'oops');
    await call('PUT', paths[1], { Name: name, Rules: '' });
    await call('PUT', paths[2], { Name: name });
    await call('PUT', paths[3], { Name: name, Service: { Service: 'oops' } });
    await call('PUT', 'agent/service/register', { ...instance, Port: 2 });
    await call('PUT', 'catalog/register', { Node: name, Address: '192.0.2.2' });
  }, 7);
  for (const path of paths.slice(1, 4)) {
    const body = JSON.stringify({
      Name: name,
      ...(path.startsWith('query') && { Service: { Service: 'x' } }),
    });
    expect((await fetch(`${gateway.url}/v1/${path}?cas=1`, { method: 'PUT', body })).status).toBe(409);
  }
});

test('the plan lists what cannot return, with the reason', async () => {
  const token = await create('acl/token', {});
  const policies = [await create('acl/policy', { Name: 'p1' }), await create('acl/policy', { Name: 'p2' })];
  await call('PUT', 'agent/service/register', { Name: 'local' }, agent.url);
  await call('PUT', 'agent/service/register', { Name: 'box', Meta: { 'proconsul-owner': 'source:docker' } });
  const Service = { Service: 'pod', Meta: { 'external-source': 'kubernetes' } };
  await call('PUT', 'catalog/register', { Node: 'k8s', Address: '192.0.2.3', Service });
  await call('PUT', 'kv/again', '1');
  const start = await since();
  for (const path of [
    'kv/again',
    `acl/token/${token.AccessorID}`,
    ...policies.map(({ ID }) => `acl/policy/${ID}`),
  ])
    await call('DELETE', path);
  for (const id of ['local', 'box']) await call('PUT', `agent/service/deregister/${id}`);
  await call('PUT', 'catalog/deregister', { Node: 'k8s' });
  await call('PUT', 'kv/again', '2');
  await create('acl/policy', { Name: 'p2' });
  expect((await cli(['undo', start, '-yes'])).out.trim().split('\n').sort()).toEqual(
    [
      /^! key again: It was changed or created again/,
      /^! policy p1: .* -key=policy\/p1/,
      /^! policy p2: Another policy has its name/,
      /^! service box: It is managed by Docker/,
      /^! service local on node .*: It was registered at agent/,
      /^! service pod on node k8s: It is managed by Kubernetes/,
      /^! token .*: A deleted token never returns/,
      /^Plan: 0 to restore, 7 left alone/,
    ].map((pattern) => expect.stringMatching(pattern)),
  );
  expect((await cli(['undo', start, '-key=policy/p1', '-yes'])).out).toContain('Restored 1 object.');
});

test('a token sees and restores only what it could read and write', async () => {
  const { secret, headers } = await createToken(
    agent.url,
    'key "t/own" { policy = "write" } key "t/shared" { policy = "read" } service "t" { policy = "read" } query "t" { policy = "write" }',
  );
  for (const key of ['own', 'shared', 'hunter2']) await call('PUT', `kv/t/${key}`, key);
  const Check = { HTTP: 'http://127.0.0.1:1/?key=hunter2', Interval: '1h' };
  await call('PUT', 'agent/service/register', { Name: 't', Check });
  const query = await create('query', { Name: 't', Token: 'hunter2', Service: { Service: 't' } }, 'POST');
  const start = await since();
  await call('DELETE', 'kv/t/?recurse');
  await call('PUT', 'agent/service/deregister/t');
  await call('PUT', `query/${query.ID}`, { Name: 'hunter2', Service: { Service: 't' } });
  const listed = await (await fetch(`${gateway.url}/v1/undo`, { headers })).text();
  expect(JSON.parse(listed).map(({ Name }) => Name)).toEqual(['t', 't/own', 't/shared', 't']);
  expect(listed).not.toMatch(/hunter2|Accessor/);
  const { code, out, err } = await cli(['undo', start, '-yes'], secret);
  expect(out).toMatch(/! service t: The token lacks service:write.*\n! query t: The token cannot read both/);
  expect(err).toMatch(
    /omits objects that the token cannot read.*Failed: key t\/shared: Permission denied.*Restored 1 of 2/s,
  );
  expect([code, await call('GET', 'kv/t/own?raw')]).toEqual([1, 'own']);
  expect((await cli(['undo', start, '-author=someone'], secret)).err).toContain('acl:read');
});

test("restoring a node's address names its other instances, and never moves a later one", async () => {
  const register = (Address, Service) =>
    call('PUT', 'catalog/register', { Node: 'shared', Address, Service: { Service } });
  await register('192.0.2.1', 'first');
  const args = ['undo', await since(), 'first'];
  await register('192.0.2.2', 'intruder');
  expect((await cli(args)).err).toContain('node shared also moves intruder to 192.0.2.1');
  await register('192.0.2.2', 'later');
  expect((await cli(args)).out).toMatch(/^! service first on node shared: .* later, .*\nPlan: 0 to restore/);
});

test('an added check stays, unless the plan says that it goes with an overwrite', async () => {
  const instance = { ID: 'w', Name: 'old-name', Address: '127.0.0.1', Check: { TTL: '1h' } };
  const entry = (Port, Check?) => ({
    Node: 'ext',
    Address: '192.0.2.1',
    Service: { Service: 'e', Port },
    Check,
  });
  await call('PUT', 'agent/service/register', instance);
  await call('PUT', 'catalog/register', entry(1));
  const start = await since();
  await call('PUT', 'agent/check/register', { Name: 'extra', ServiceID: 'w', TTL: '1h' });
  expect((await cli(['undo', start])).out).toMatch(/^Plan: 0 to restore/);
  await call('PUT', 'agent/service/register', { ...instance, Port: 2 });
  await call('PUT', 'catalog/register', entry(2, { Name: 'ping', ServiceID: 'e' }));
  const { out } = await cli(['undo', start]);
  expect(out).toContain('(port: 2 -> (none); removes check extra; overwritten');
  expect(out).toContain('(port: 2 -> 1; keeps the added check ping; overwritten');
});

test('a renamed instance is selected by its new name too, if the token can read that', async () => {
  const { secret } = await createToken(agent.url, 'service "former" { policy = "write" }');
  await call('PUT', 'agent/service/register', { ID: 'r', Name: 'former', Address: '127.0.0.1' });
  const args = ['undo', await since(), 'latter'];
  await call('PUT', 'agent/service/register', { ID: 'r', Name: 'latter', Address: '127.0.0.1' });
  expect((await cli(args)).out).toContain('~ service r (name: "latter" -> "former"');
  expect((await cli(args, secret)).out).toBe('Plan: 0 to restore, 0 left alone, 0 unchanged.\n');
  const file = join(folder, 'renamed.snap');
  await cli(['snapshot', 'save', file]);
  expect((await cli(['undo', `-snapshot=${file}`, 'latter'], secret)).err).toContain('may still exist');
});

test.each([
  [[], 'Specify -since'],
  [['-since=1h', '-key='], '-key is empty'],
  [['-since=1h', '-author='], '-author is empty'],
  [['-since=1h', ''], 'The service name is empty'],
  [['-since=1h', '-key=a', '-key=b'], 'Specify -key once'],
  [['-since=1h', '-key=a', 'web'], '-key cannot be combined'],
  [[`-snapshot=${folder}`, '-kind=key'], 'is a directory'],
  [['-since=yesterday'], 'since must be a duration'],
  [['-since=1m', '-until=1h'], 'until must not be before since'],
  [['-since=1h', '-kind=health'], 'kind must be one of'],
  [['-snapshot=x'], 'Select what to restore'],
  [['-snapshot=x', '-since=1h'], 'cannot be combined'],
  [[`-snapshot=${join(folder, 'text')}`, '-kind=key'], 'Error reading snapshot'],
])('undo %j is refused', async (args, message) => {
  writeFileSync(join(folder, 'text'), 'not a snapshot');
  expect(await cli(['undo', '-yes', ...args])).toMatchObject({
    code: 1,
    err: expect.stringContaining(message),
  });
});

test.each(['since', 'snapshot'])(
  "-%s revives no session's key, and removes no node or sidecar",
  async (source) => {
    const name = `harmless-${source}`;
    const session = await create('session/create', { Behavior: 'delete' });
    await call('PUT', `kv/${name}/leader?acquire=${session.ID}`, 'holder');
    await call('PUT', `kv/${name}/setting`, 'value');
    const [sharedId, ownId] = [randomUUID(), randomUUID()];
    const host = (node, ID) =>
      call('PUT', 'catalog/register', {
        ID,
        Node: `${name}-${node}`,
        Address: '127.0.0.1',
        Service: { Service: name },
      });
    await host('a', sharedId);
    await host('c', ownId);
    await call('PUT', 'agent/service/register', { Name: name, Port: 1 });
    const file = join(folder, `${name}.snap`);
    await cli(['snapshot', 'save', file]);
    const from = source === 'since' ? await since() : `-snapshot=${file}`;
    await call('DELETE', `kv/${name}/?recurse`);
    await call('PUT', `session/destroy/${session.ID}`);
    await host('b', sharedId);
    await call('PUT', 'catalog/deregister', { Node: `${name}-c` });
    await call('PUT', 'agent/service/register', { Name: name, Port: 2, Connect: { SidecarService: {} } });

    const { out } = await cli(['undo', from, '-yes', `-key=${name}/`]);
    expect.soft(out).toContain(`! key ${name}/leader: A session held`);
    expect.soft(JSON.parse(await call('GET', `kv/${name}/?keys`))).toEqual([`${name}/setting`]);
    expect(await cli(['undo', from, '-yes', name])).toMatchObject({ code: 0 });
    const hosts = JSON.parse(await call('GET', `catalog/service/${name}`)).filter(({ Node }) =>
      Node.startsWith(name),
    );
    expect.soft(hosts.map(({ ID }) => ID)).toEqual(['', sharedId, ownId]);
    expect(JSON.parse(await call('GET', `catalog/service/${name}-sidecar-proxy`))).toHaveLength(1);
  },
);

test('two deleted nodes with one ID both return', async () => {
  const twin = { ID: randomUUID(), Address: '127.0.0.1', Service: { Service: 'twin' } };
  const from = await since();
  for (const Node of ['twin-a', 'twin-b']) await call('PUT', 'catalog/register', { ...twin, Node });
  await call('PUT', 'catalog/deregister', { Node: 'twin-b' });
  expect(await cli(['undo', from, '-yes', 'twin'])).toMatchObject({ code: 0 });
  expect(JSON.parse(await call('GET', 'catalog/service/twin'))).toHaveLength(2);
});

test("an agent's own service that has taken a deleted instance's ID stays", async () => {
  await call('PUT', 'agent/service/register', { ID: 'reused', Name: 'former' });
  const from = await since();
  await call('PUT', 'agent/service/deregister/reused');
  await call('PUT', 'agent/service/register', { ID: 'reused', Name: 'present' }, agent.url);
  await cli(['undo', from, '-yes', 'former']);
  expect(JSON.parse(await call('GET', 'agent/service/reused', undefined, agent.url)).Service).toBe('present');
});

test('-author does not list a busy key of other authors', async () => {
  const [batch, ...others] = await Promise.all(
    ['batch', 'one', 'two'].map((Description) =>
      create('acl/token', { Description, Policies: [{ Name: 'global-management' }] }),
    ),
  );
  await call('PUT', 'kv/authors/own', 'value');
  const from = await since();
  await cli(['kv', 'delete', 'authors/own'], batch.SecretID);
  for (let n = 0; n < 30; n++) await cli(['kv', 'put', 'authors/busy', `${n}`], others[n % 2].SecretID);
  const { err, out } = await cli(['undo', from, '-yes', '-author=batch']);
  expect(out).toContain('1 to restore, 0 left alone');
  expect(out + err).toContain('too often to tell');
});

test('a snapshot restores keys whose values exceed the results of one transaction', async () => {
  for (let i = 0; i < 30; i++) await call('PUT', `kv/huge/${i}`, randomBytes(500_000));
  const file = join(folder, 'huge.snap');
  expect((await cli(['snapshot', 'save', file])).code).toBe(0);
  const before = await call('GET', 'kv/huge/7?raw');
  await call('PUT', 'kv/huge/7', 'oops');
  const { out, err } = await cli(['undo', `-snapshot=${file}`, '-key=huge/', '-yes']);
  expect(out, err).toContain('Restored 1 object');
  expect(await call('GET', 'kv/huge/7?raw')).toBe(before);
});
