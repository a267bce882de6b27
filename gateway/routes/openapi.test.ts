import { afterEach, beforeEach, expect, test } from 'vitest';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { GATEWAY_OPERATIONS } from '../http/operations.ts';
import { FakePool } from '../testing/fake-pool.ts';
import { openTestApp, type TestApp } from '../testing/harness.ts';

let pool: FakePool;
let gateway: TestApp;

beforeEach(async () => {
  pool = await FakePool.start(['s1'], []);
  gateway = await openTestApp(pool);
});

afterEach(async () => {
  await gateway.stop();
  await pool.stop();
});

/** Routes excluded from the comparison: the proxy and the web UI. */
const UNDESCRIBED = /^\/(?:\*|v1\/agent\/\*|ui\b.*|robots\.txt)?$/;

test('the documented built-in endpoints match the routes', () => {
  const served = gateway.app.routes.map(({ path }) => path).filter((path) => !UNDESCRIBED.test(path));
  const described = [...Object.values(GATEWAY_OPERATIONS).map(({ path }) => path), '/openapi.json'];
  const wrapped = [OPERATIONS.agentServiceHold.route, OPERATIONS.internalConditions.route];
  expect(new Set(served)).toEqual(new Set([...described, ...wrapped]));
});

test('the OpenAPI document is served without an upstream request', async () => {
  const before = pool.nodes.map(({ requests }) => requests.length);
  const response = await gateway.app.request('/openapi.json');
  expect(response.headers.get('content-type')).toBe('application/json');
  const { openapi, paths } = (await response.json()) as { openapi: string; paths: Record<string, unknown> };
  expect(openapi).toBe('3.1.0');
  expect(Object.keys(paths)).toEqual(expect.arrayContaining(['/v1/kv/{key}', '/dns-query']));
  expect(pool.nodes.map(({ requests }) => requests.length)).toEqual(before);
});

test('the ID of every operation is pinned, and no other', async () => {
  const { paths } = await (await gateway.app.request('/openapi.json')).json();
  const ids = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, each]) => [`${method.toUpperCase()} ${path}`, each.operationId]),
  );
  const listed = Object.fromEntries(ids.sort(([a], [b]) => (a < b ? -1 : 1)));
  await expect(`${JSON.stringify(listed, undefined, 2)}\n`).toMatchFileSnapshot(
    '../../shared/model/api/operation-ids.json',
  );
});
