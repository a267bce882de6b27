import { afterEach, beforeEach, expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { FakePool } from '../../testing/fake-pool.ts';
import { openTestApp, type TestApp } from '../../testing/harness.ts';

let pool: FakePool;
let gateway: TestApp;

beforeEach(async () => {
  pool = await FakePool.start(['s1'], ['c1', 'c2', 'c3']);
  gateway = await openTestApp(pool, { retryDeadlineMs: 3000 });
});

afterEach(async () => {
  await gateway.stop();
  await pool.stop();
});

const put = (path: string, body?: string, headers: Record<string, string> = {}) =>
  gateway.app.request(path, { method: 'PUT', headers, ...(body === undefined ? {} : { body }) });
const register = (body = '{"ID":"web","Name":"web","Check":{"TTL":"1m"}}') =>
  put('/v1/agent/service/register', body);
const assignedAgents = () => pool.nodes.filter(({ services }) => services.has('web')).map(({ name }) => name);
const requested = (name: string) =>
  pool.node(name).requests.filter((line) => line.startsWith('GET /v1/agent/'));

function assignTo(name: string): void {
  const service = { ID: 'web', Service: 'web', Port: 0 };
  const check = { Node: name, CheckID: 'service:web', ServiceID: 'web', Status: 'passing', Output: '' };
  pool.node(name).services.set('web', service);
  pool.node(name).checks.set('service:web', check);
  pool.placements.set('web', name);
}

/** Kills the agent and waits until the gateway sees it as failed. */
async function die(name: string): Promise<void> {
  await pool.kill(name);
  const isKnown = async () =>
    (await (await gateway.app.request('/metrics')).text()).includes('"unusable"} 1');
  let known = false;
  void isKnown();
  await eventually(() => {
    void isKnown().then((now) => {
      known = now;
    });
    return known;
  }, 'the failure to be detected');
}

test('the gateway marks registrations as floating, and clients cannot set the header', async () => {
  await register();
  const [home = ''] = assignedAgents();
  expect(pool.node(home).lastHeaders['x-proconsul-floating']).toBe('1');
  const headers = { 'X-Proconsul-Floating': '1', 'X-Proconsul-Node': 'c1' };
  await put('/v1/agent/service/register', '{"Name":"own"}', headers);
  expect(pool.node('c1').services.has('own')).toBe(true);
  expect(pool.node('c1').lastHeaders['x-proconsul-floating']).toBeUndefined();
});

test('sessions are marked as floating, and writes carry the client address', async () => {
  await put('/v1/session/create', '{}', { 'X-Proconsul-Client-Address': '10.9.9.9' });
  const requested = pool.nodes.filter(({ requests }) => requests.includes('PUT /v1/session/create'));
  expect(requested.map(({ lastHeaders }) => lastHeaders['x-proconsul-floating'])).toEqual(['1']);
  expect(requested[0]?.lastHeaders['x-proconsul-client-address']).not.toBe('10.9.9.9');
});

test("finds a service's agent without querying every agent", async () => {
  assignTo('c2');
  expect((await put('/v1/agent/check/pass/service:web')).status).toBe(200);
  expect((await gateway.app.request('/v1/agent/service/web')).status).toBe(200);
  expect((await register()).status).toBe(200);
  expect(assignedAgents()).toEqual(['c2']);
  expect([...requested('c1'), ...requested('c3')]).toEqual([]);
});

test('a heartbeat waits until its service is reassigned from a dead agent', async () => {
  assignTo('c2');
  expect((await put('/v1/agent/check/pass/service:web')).status).toBe(200);
  await die('c2');
  const beat = put('/v1/agent/check/pass/service:web?note=later');
  const check = put('/v1/agent/check/register', '{"Name":"more","ServiceID":"web","TTL":"1m"}');
  pool.placements.set('web', 'c3');
  pool.node('c2').services.clear();
  await eventually(
    () => pool.node('c3').requests.some((line) => line.includes('/check/pass/')),
    'a first try',
  );
  assignTo('c3');
  expect([(await beat).status, (await check).status]).toEqual([200, 200]);
  expect(pool.node('c3').checks.get('service:web')).toMatchObject({ Status: 'passing', Output: 'later' });
  expect(pool.node('c3').checks.has('more')).toBe(true);
});

test('a heartbeat that times out reports the pending reassignment', async () => {
  assignTo('c2');
  await die('c2');
  const response = await put('/v1/agent/check/pass/service:web');
  expect(response.status).toBe(503);
  expect(await response.text()).toBe(
    'The agent of check "service:web" is unavailable, and no other has taken it over yet.',
  );
});

test('re-registering moves a service off a dead agent immediately', async () => {
  assignTo('c2');
  await die('c2');
  expect((await register()).status).toBe(200);
  expect(assignedAgents().filter((name) => name !== 'c2')).toHaveLength(1);
});

test('deregistering removes the placement even if its agent is dead', async () => {
  assignTo('c2');
  await die('c2');
  expect((await put('/v1/agent/service/deregister/web')).status).toBe(200);
  const reported = pool.nodes.filter(({ requests }) =>
    requests.includes('PUT /v1/agent/service/deregister/web'),
  );
  expect(reported).toHaveLength(1);
});

test("an unknown check gets an agent's error regardless of placements", async () => {
  assignTo('c2');
  expect((await put('/v1/agent/check/pass/none')).status).toBe(500);
});

test('a new service costs one lookup and one registration for any pool size', async () => {
  await register('{"ID":"new","Name":"web"}');
  const requests = pool.nodes.flatMap((node) => node.requests);
  expect(requests).toEqual([
    'GET /v1/internal/proconsul/holders/service/new',
    'PUT /v1/agent/service/register',
  ]);
});
