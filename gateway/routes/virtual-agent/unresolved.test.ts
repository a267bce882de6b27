import { afterEach, beforeEach, expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { createMemoryState } from '../../cache/store.ts';
import { FakePool } from '../../testing/fake-pool.ts';
import { openTestApp, startTestApp, type TestApp } from '../../testing/harness.ts';

const CLIENTS = ['c1', 'c2', 'c3'];
let pool: FakePool;
let gateway: TestApp;

beforeEach(async () => {
  pool = await FakePool.start(['s1'], CLIENTS);
  // One service on each agent, wherever its ID would have placed it.
  for (const name of CLIENTS) {
    const [id, CheckID] = [`on-${name}`, `service:on-${name}`];
    pool.node(name).services.set(id, { ID: id, Service: 'web', Port: 0 });
    pool
      .node(name)
      .checks.set(CheckID, { Node: name, CheckID, ServiceID: id, Status: 'critical', Output: '' });
  }
});

afterEach(async () => {
  await gateway.stop();
  await pool.stop();
});

const put = (path: string) => gateway.app.request(`/v1/agent/${path}`, { method: 'PUT' });

async function expectHeartbeatsToArrive() {
  for (const name of CLIENTS) {
    expect((await put(`check/pass/service:on-${name}`)).status).toBe(200);
    expect(pool.node(name).checks.get(`service:on-${name}`)?.Status).toBe('passing');
  }
}

async function expectUnknownIdsToGet503() {
  for (const response of [
    await put('check/pass/none'),
    await put('service/maintenance/none?enable=true'),
    await put('service/deregister/none'),
    await put('check/deregister/none'),
    await gateway.app.request('/v1/agent/service/none'),
  ])
    expect([response.status, await response.text()]).toEqual([
      503,
      expect.stringMatching(/^Could not determine/),
    ]);
}

test('without servers, heartbeats reach their agents, and no ID is reported as unknown', async () => {
  gateway = await openTestApp(pool, { retryDeadlineMs: 200 });
  await pool.kill('s1');
  pool.hidesPool = true;
  await eventually(() => gateway.poller.isOutage(), 'the outage to be detected');
  await gateway.poller.refresh();
  await expectHeartbeatsToArrive();
  for (const response of [await put('check/pass/none'), await gateway.app.request('/v1/agent/service/none')])
    expect([response.status, await response.text()]).toEqual([
      503,
      expect.stringMatching(/^Could not determine/),
    ]);
  expect((await put('service/deregister/none')).status).toBeGreaterThanOrEqual(500);
});

test('a gateway that restarts without servers finds the client agents in its saved state', async () => {
  const state = { ...createMemoryState(1e6, () => 0), close: async () => undefined };
  await (await openTestApp(pool, {}, state)).stop();
  await pool.kill('s1');
  pool.hidesPool = true;
  gateway = startTestApp(pool, {}, state);
  await eventually(() => gateway.poller.isOutage(), 'the outage to be detected');
  await gateway.poller.refresh();
  await expectHeartbeatsToArrive();
});

test('a gateway that may no longer list its saved pool uses the configured agents', async () => {
  const state = { ...createMemoryState(1e6, () => 0), close: async () => undefined };
  await (await openTestApp(pool, {}, state)).stop();
  pool.hidesPool = true;
  gateway = startTestApp(pool, {}, state);
  for (let poll = 0; poll < 2; poll++) await gateway.poller.refresh();
  for (const path of ['/ready', '/v1/agent/services'])
    expect((await gateway.app.request(path)).status, path).toBe(200);
  expect(gateway.poller.backend().kind).toBe('hidden-pool');
});

test('a pool that the gateway has listed itself outlasts a hidden listing', async () => {
  gateway = await openTestApp(pool);
  pool.hidesPool = true;
  for (let poll = 0; poll < 2; poll++) await gateway.poller.refresh();
  await expectHeartbeatsToArrive();
});

test('in front of Consul, an agent that fails is not assumed to lack the ID', async () => {
  pool.hasPoolRoute = false;
  gateway = await openTestApp(pool);
  pool.override = ({ name }, { url = '' }, response) =>
    name === 'c2' && /^\/v1\/agent\/(checks|service\/)/.test(url) && !!response.writeHead(500).end();
  expect((await put('check/pass/service:on-c1')).status).toBe(200);
  expect((await put('check/pass/service:on-c2')).status).toBe(503);
  await expectUnknownIdsToGet503();
});
