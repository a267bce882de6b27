import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { serve } from '@hono/node-server';
import { Hono } from 'hono';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { elapse } from '../../shared/client/testing/fake-server.ts';
import { HeldRequests, KEEPALIVE_MS, MAX_AGE_MS } from '../../shared/http/held-requests.ts';
import { VIRTUAL_HEADER } from '../../shared/http/virtual-agent.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { request } from '../../shared/testing/request.ts';
import { SimulatedClock, simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { mountable } from '../adapters/mountable.ts';
import { textResponse } from '../http/message.ts';
import type { GatewaySettings } from '../settings.ts';
import { FakePool } from '../testing/fake-pool.ts';
import { openTestApp, startTestGateway, type TestApp } from '../testing/harness.ts';
import { createHolds } from './hold.ts';

const HOLD = '/v1/agent/service/hold/web';
const RECHECK = '/v1/agent/service/recheck/web';

let pool: FakePool;
let gateway: TestApp | undefined;
let rechecks: string[];
let respondToRecheck: (response: ServerResponse) => void;

beforeEach(async () => {
  pool = await FakePool.start(['s1']);
  pool.node('s1').services.set('web', { ID: 'web', Service: 'web', Port: 80 });
  rechecks = [];
  respondToRecheck = (response) => response.end();
  pool.override = (_, { headers, method, url = '' }, response) => {
    if (!url.startsWith(`${RECHECK}?`) || VIRTUAL_HEADER in headers) return false;
    rechecks.push(
      `${method} ${url.slice(RECHECK.length)} ${headers['x-consul-token'] ?? ''}`.replace(
        / (anonymous)?$/,
        '',
      ),
    );
    respondToRecheck(response);
    return true;
  };
});

afterEach(async () => {
  await gateway?.stop();
  await pool.stop();
});

async function open(settings: Partial<GatewaySettings> = {}): Promise<TestApp> {
  gateway = await openTestApp(pool, settings);
  return gateway;
}

test.each([
  ['', { 'X-Consul-Token': 'secret' }, ['PUT ?hold=opened secret', 'PUT ?hold=closed secret']],
  ['?hold=x&token=secret', {}, ['PUT ?token=secret&hold=opened', 'PUT ?token=secret&hold=closed']],
])("a disconnection causes a recheck with the caller's token: %j", async (query, headers, expected) => {
  const running = await startTestGateway(pool);
  const caller = new AbortController();
  const response = await fetch(running.url + HOLD + query, { headers, signal: caller.signal });
  expect(response.headers.get('x-accel-buffering')).toBe('no');
  expect((await response.body?.getReader().read())?.done).toBe(false);
  expect((await request(`${running.url}/metrics`)).text).toContain('proconsul_gateway_held_requests 1\n');
  expect(rechecks).toEqual(expected.slice(0, 1));
  caller.abort();
  await eventually(() => rechecks.length === 2);
  expect(rechecks).toEqual(expected);
  await running.stop();
});

test('a refusal is passed on', async () => {
  const { app, holds } = await open();
  respondToRecheck = (response) => response.writeHead(403).end('Permission denied');
  const response = await app.request(HOLD);
  expect([response.status, await response.text(), holds.size()]).toEqual([403, 'Permission denied', 0]);
});

test.each([
  ['hold/db', 'hold/db'],
  ['hold%2Fweb', 'hold/web'],
  ['hold/', 'hold/'],
  ['hold', 'hold'],
])('the path %s reads the service %s', async (path, ID) => {
  const { app } = await open();
  pool.node('s1').services.set(ID, { ID, Service: 'other', Port: 80 });
  expect(await (await app.request(`/v1/agent/service/${path}`)).json()).toMatchObject({ ID });
});

test('agents without the route cause a 404', async () => {
  const { app } = await open();
  pool.override = () => false;
  expect((await app.request(HOLD)).status).toBe(404);
});

test('draining ends held requests without a recheck, and refuses new ones', async () => {
  const { app, drain, holds } = await open();
  const held = await app.request(HOLD);
  drain();
  await held.text();
  expect((await app.request(HOLD)).status).toBe(503);
  expect((await app.request('/v1/agent/service/web')).status).toBe(200);
  expect([rechecks, holds.size()]).toEqual([['PUT ?hold=opened'], 0]);
});

test('held requests have a limit of their own', async () => {
  const { app, inFlight } = await open({ maxInFlight: 2 });
  const statuses: number[] = [];
  for (const path of [HOLD, HOLD, HOLD, '/v1/agent/service/web'])
    statuses.push((await app.request(path)).status);
  expect([statuses, inFlight.total()]).toEqual([[200, 200, 503, 200], 0]);
});

test("a proxy's held requests are limited together, and an ended one makes room", async () => {
  const { app } = await open({ maxHeldPerAddress: 2 });
  const from = (hostname: string, path = HOLD) => app.request(path, {}, { remoteAddr: { hostname } });
  const responses = await Promise.all(['10.0.0.1', '10.0.0.1', '10.0.0.1'].map((each) => from(each)));
  expect(responses.map(({ status }) => status).sort()).toEqual([200, 200, 429]);
  expect((await from('10.0.0.2')).status).toBe(200);
  expect((await from('10.0.0.1', '/v1/agent/service/web')).status).toBe(200);
  await responses.find(({ ok }) => ok)?.body?.cancel();
  expect((await from('10.0.0.1')).status).toBe(200);
});

test('an embedding server closes before the gateway, without a recheck', async () => {
  const { app, holds } = await open();
  const server = serve({
    fetch: mountable(app).fetch,
    hostname: '127.0.0.1',
    port: 0,
    overrideGlobalObjects: false,
  });
  await once(server, 'listening');
  const held = await fetch(`http://127.0.0.1:${server.address().port}${HOLD}`);
  expect(held.headers.get('connection')).toBe('close');
  await Promise.all([once(server.close(), 'close'), held.text()]);
  expect((await app.request(HOLD)).status).toBe(200);
  expect([rechecks, holds.size()]).toEqual([['PUT ?hold=opened', 'PUT ?hold=opened'], 1]);
});

test.each([
  ['Node.js', true],
  ['Workers', false],
])('on %s, old requests end at different times and without a recheck', async (_, isLongRunning) => {
  const env = simulatedEnv(1);
  const virtualAgent = vi.fn(async () => textResponse(200, ''));
  const holds = createHolds({ ...(await open()), ...env, virtualAgent, isLongRunning });
  const app = new Hono().get('*', holds.route(vi.fn()));
  const endsMs: number[] = [];
  for (let n = 0; n < 20; n++)
    void (await app.request(HOLD)).text().then(() => endsMs.push(env.clock.monotonicMs()));
  await elapse(env, MAX_AGE_MS / 2 - 1);
  expect(endsMs).toEqual([]);
  await elapse(env, MAX_AGE_MS / 2 + 1);
  expect(new Set(endsMs).size).toBeGreaterThan(5);
  expect([endsMs.length, virtualAgent.mock.calls.length, env.clock.nextDueMs()]).toEqual([20, 20, undefined]);
});

test('a mass disconnection sends at most 64 rechecks at once, and a silent agent does not block the rest', async () => {
  const { app, clock } = await open({ maxConnections: 200 });
  const responses = await Promise.all(Array.from({ length: 100 }, () => app.request(HOLD)));
  const unanswered: ServerResponse[] = [];
  respondToRecheck = (response) => unanswered.push(response);
  const limits = new SimulatedClock();
  const setTimer = vi.spyOn(clock, 'setTimer').mockImplementation((ms, fire) => limits.setTimer(ms, fire));
  await Promise.all(responses.map(({ body }) => body?.cancel()));
  setTimer.mockRestore();
  await eventually(() => unanswered.length >= 64);
  await app.request('/v1/agent/service/web');
  expect(unanswered).toHaveLength(64);
  limits.advance(1000);
  await eventually(() => unanswered.length === 100);
  for (const response of unanswered) response.end();
});

test('one timer keeps all requests alive, and ends with the last', () => {
  const env = simulatedEnv(1);
  const { clock } = env;
  const requests = new HeldRequests(env);
  const held = Array.from({ length: 600 }, () => ({ keepalive: vi.fn() }));
  for (const each of held) requests.add(each);
  clock.advance(2 * KEEPALIVE_MS);
  expect(new Set(held.map(({ keepalive }) => keepalive.mock.calls.length))).toEqual(new Set([2]));
  for (const each of held) requests.delete(each);
  expect(clock.nextDueMs()).toBeUndefined();
});
