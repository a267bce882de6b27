import { afterEach, beforeEach, expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { FakePool } from '../../testing/fake-pool.ts';
import { openTestApp, type TestApp } from '../../testing/harness.ts';

let pool: FakePool;
let gateway: TestApp;

beforeEach(async () => {
  pool = await FakePool.start(['s1'], ['c1', 'c2']);
  gateway = await openTestApp(pool);
});

afterEach(async () => {
  await gateway.stop();
  await pool.stop();
});

const put = (path: string, body: unknown = '') =>
  gateway.app.request(path, {
    method: 'PUT',
    body: JSON.stringify(body),
    headers: { 'X-Consul-Token': 't' },
  });
const ownersOf = (id: string) =>
  pool.nodes.filter(({ services }) => services.has(id)).map(({ name }) => name);

/** Kills the service's agent and waits until the gateway notices. */
async function killOwner(id: string): Promise<string> {
  const [ownerNode = ''] = ownersOf(id);
  await pool.kill(ownerNode);
  await eventually(async () =>
    (await (await gateway.app.request('/metrics')).text()).includes('state="unusable"} 1'),
  );
  return ownerNode;
}

test('a service whose agent died is deregistered from the catalog, with the caller’s token', async () => {
  await put('/v1/agent/service/register', { Name: 'web', ID: 'w' });
  const ownerNode = await killOwner('w');
  expect(ownersOf('w')).toEqual([ownerNode]);
  const response = await put('/v1/agent/service/deregister/w?token=q');
  expect([response.status, await response.text()]).toEqual([200, '']);
  expect(ownersOf('w')).toEqual([]);
  const leader = pool.node('s1');
  expect(leader.requests).toContain('PUT /v1/catalog/deregister?token=q');
  expect(leader.lastHeaders['x-consul-token']).toBe('t');
});

test('a check of a dead agent is deregistered from the catalog', async () => {
  await put('/v1/agent/service/register', { Name: 'web', ID: 'w', Check: { TTL: '10s' } });
  const ownerNode = await killOwner('w');
  expect((await put('/v1/agent/check/deregister/service:w')).status).toBe(200);
  expect(pool.node(ownerNode).checks.size).toBe(0);
  expect(ownersOf('w')).toEqual([ownerNode]);
});

test("returns the catalog's error", async () => {
  await put('/v1/agent/service/register', { Name: 'web', ID: 'w' });
  await killOwner('w');
  pool.override = (_node, request, response) => {
    if (!request.url?.startsWith('/v1/catalog/deregister')) return false;
    response.writeHead(403).end('Permission denied');
    return true;
  };
  const response = await put('/v1/agent/service/deregister/w');
  expect([response.status, await response.text()]).toEqual([403, 'Permission denied']);
});

test('registering again leaves one entry, on a live agent', async () => {
  await put('/v1/agent/service/register', { Name: 'web', ID: 'w' });
  const ownerNode = await killOwner('w');
  expect((await put('/v1/agent/service/register', { Name: 'web', ID: 'w' })).status).toBe(200);
  expect(ownersOf('w')).toEqual([ownerNode === 'c1' ? 'c2' : 'c1']);
});

test('an ID that no dead agent has leaves the catalog unchanged', async () => {
  await put('/v1/agent/service/register', { Name: 'web', ID: 'w' });
  await killOwner('w');
  expect((await put('/v1/agent/service/deregister/other')).status).toBe(200);
  expect(pool.nodes.flatMap(({ requests }) => requests).join()).not.toContain('catalog/deregister');
});
