import { afterEach, beforeEach, expect, test } from 'vitest';
import { FakePool } from '../../../testing/fake-pool.ts';
import { openTestApp, type TestApp } from '../../../testing/harness.ts';

let pool: FakePool;
let gateway: TestApp;

beforeEach(async () => {
  pool = await FakePool.start(['s1'], ['c1', 'c2']);
  pool.hasPoolRoute = false;
  gateway = await openTestApp(pool, { retryDeadlineMs: 200 });
  for (const name of ['c1', 'c2'])
    pool.node(name).services.set(`on-${name}`, { ID: `on-${name}`, Service: 'x', Port: 1 });
});

afterEach(async () => {
  await gateway.stop();
  await pool.stop();
});

test('an unresponsive agent is omitted after two seconds and named in a header', async () => {
  pool.node('c2').state = 'frozen';
  const startedMs = pool.env.clock.monotonicMs();
  const response = await gateway.app.request('/v1/agent/services');
  expect(pool.env.clock.monotonicMs() - startedMs).toBeLessThan(4000);
  expect(Object.keys((await response.json()) as object)).toEqual(['on-c1']);
  expect(response.headers.get('x-proconsul-missing-agents')).toBe('c2');
});

test('a dead agent is omitted immediately', async () => {
  await pool.kill('c2');
  const response = await gateway.app.request('/v1/agent/services');
  expect(Object.keys((await response.json()) as object)).toEqual(['on-c1']);
});

test('the error includes a remedy when all agents are down', async () => {
  for (const name of ['s1', 'c1', 'c2']) await pool.kill(name);
  const response = await gateway.app.request('/v1/agent/checks');
  expect(response.status).toBe(503);
  expect(await response.text()).toContain('GATEWAY_NODES');
});
