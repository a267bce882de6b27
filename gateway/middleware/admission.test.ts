import { expect, onTestFinished, test, vi } from 'vitest';
import { parseDurationMs } from '../../shared/formats/durations.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { FakePool } from '../testing/fake-pool.ts';
import { openTestApp } from '../testing/harness.ts';

/** The agent holds the requests for keys under `held/` until `release`. */
async function open(changes = {}) {
  const pool = await FakePool.start(['s1']);
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  const arrived: string[] = [];
  pool.override = (_, { url }, response) => {
    if (!url.startsWith('/v1/kv/')) return false;
    arrived.push(url);
    void Promise.resolve(url.includes('held/') && released).then(() => response.end('[]'));
    return true;
  };
  const gateway = await openTestApp(pool, changes);
  onTestFinished(async () => {
    release();
    await gateway.stop();
    await pool.stop();
  });
  const get = async (token: string, key: string, signal?: AbortSignal) =>
    gateway.app.request(`/v1/kv/${key}`, { headers: { 'X-Consul-Token': token }, signal });
  return { gateway, get, arrived, release };
}

test('requests that wait for an agent hold up no other, and queued requests of clients that left are never sent', async () => {
  const { gateway, get, arrived, release } = await open();
  await get('a', 'first');
  const leaving = new AbortController();
  const kept = Array.from({ length: 30 }, (_, i) => get('b', `held/${i}?recurse`));
  const left = get('b', 'left?recurse', leaving.signal);
  leaving.abort();
  expect((await left).status).toBe(499);
  expect((await get('b', 'second?recurse')).status).toBe(200);
  release();
  expect(new Set((await Promise.all(kept)).map(({ status }) => status))).toEqual(new Set([200]));
  expect(arrived.filter((url) => !url.includes('held/'))).toEqual(['/v1/kv/first', '/v1/kv/second?recurse']);
  expect(gateway.inFlight.total()).toBe(0);
});

test('a queued write outlives its client', async () => {
  const { gateway, get, arrived } = await open();
  await get('a', 'first');
  const leaving = new AbortController();
  const ahead = Array.from({ length: 30 }, (_, i) => get('b', `${i}?recurse`));
  const left = gateway.app.request('/v1/kv/lock', { method: 'DELETE', signal: leaving.signal });
  leaving.abort();
  await Promise.all([...ahead, left]);
  expect(arrived).toContain('/v1/kv/lock');
});

test('a full gateway refuses the caller that filled it, and admits another', async () => {
  const { get, arrived } = await open({ maxInFlight: 20 });
  for (let i = 0; i < 20; i++) void get('b', `held/${i}?index=9`);
  await eventually(async () => arrived.length === 20, 'the watchers');
  const refused = await get('b', 'more');
  expect([refused.status, refused.headers.get('Retry-After')]).toEqual([503, '1']);
  expect((await get('a', 'key')).status).toBe(200);
});

test.each([
  ['a blocking query is no failure', 'index=9', 499, 0],
  ['a slow read is a failure', 'recurse', 503, 1],
])('abandoning %s', async (_, query, status, failures) => {
  const { gateway, get, arrived } = await open();
  const leaving = new AbortController();
  const left = get('a', `held/a?${query}`, leaving.signal);
  await eventually(async () => arrived.length > 0, 'the request');
  leaving.abort();
  expect((await left).status).toBe(status);
  expect(await (await gateway.app.request('/metrics')).text()).toContain(
    `proconsul_gateway_requests_total{code="5xx"} ${failures}`,
  );
});

test("the time in the queue counts towards a blocking query's wait", async () => {
  const { gateway, get, arrived } = await open();
  await get('a', 'first');
  const ahead = Array.from({ length: 30 }, (_, i) => get('b', `${i}?recurse`));
  const watch = get('b', 'watched?index=1&wait=120s');
  const nowMs = gateway.clock.monotonicMs.bind(gateway.clock);
  using _ = vi.spyOn(gateway.clock, 'monotonicMs').mockImplementation(() => nowMs() + 20_000);
  await Promise.all([...ahead, watch]);
  const wait = new URLSearchParams(arrived.find((url) => url.includes('watched'))).get('wait');
  expect(parseDurationMs(wait)).toBeLessThanOrEqual(100_000);
});
