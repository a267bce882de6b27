/** The Web build against models of its platforms' connection limits, in front of a fake pool. */

import { afterEach, describe, expect, test } from 'vitest';
import { eventually } from '../../shared/testing/eventually.ts';
import { FakePool } from '../testing/fake-pool.ts';
import { type Call, gatewayOn } from '../testing/on-platform.ts';
import { bunPlatform, workersPlatform } from '../testing/platform-model.ts';

const network = fetch;
let pool: FakePool;

afterEach(() => pool.stop());

const names = (prefix: string, count: number) => Array.from({ length: count }, (_, i) => `${prefix}${i}`);
const urls = () => pool.nodes.map(({ url }) => url);
const requests = (pattern: RegExp) =>
  pool.nodes.flatMap((node) => node.requests).filter((line) => pattern.test(line));
const ejections = async (call: Call) =>
  (await (await call('/metrics')).text()).match(/^proconsul_gateway_\w*ejections\S* [1-9].*/gm);

describe('Workers', () => {
  test.each([true, false])('polls and fan-outs never queue (pool endpoint: %s)', async (hasPoolRoute) => {
    pool = await FakePool.start(['s1'], names('c', 19));
    pool.hasPoolRoute = hasPoolRoute;
    for (const { name, services } of pool.nodes) services.set(name, { ID: name, Service: 'web', Port: 1 });
    for (const { services } of pool.nodes)
      services.set('all', { ID: 'all', Service: 'web', Address: '192.0.2.1', Port: 1 });
    const platform = workersPlatform(network, { subrequests: 10_000 });
    const call = gatewayOn(platform, { nodes: urls(), settings: { GATEWAY_DISCOVERY: false } });

    expect(Object.keys((await (await call('/v1/agent/services')).json()) as object)).toHaveLength(21);
    expect((await call('/v1/agent/service/deregister/all', { method: 'PUT' })).status).toBe(200);
    expect(pool.nodes.filter(({ services }) => services.has('all'))).toEqual([]);
    expect(platform.counts.queued).toBe(0);
  });

  test('the subrequest limit counts against no agent', async () => {
    pool = await FakePool.start(['s1'], names('c', 9));
    const call = gatewayOn(workersPlatform(network, { subrequests: 8 }), {
      nodes: urls(),
      settings: { GATEWAY_MAX_UPSTREAM_WAIT: '5ms' },
    });
    for (let i = 0; i < 5; i++) {
      const response = await call(`/v1/kv/a?index=${pool.cluster.index}`);
      expect(await response.text()).toContain('more subrequests than the Worker may make');
      expect(response.status).toBe(503);
    }
    expect(await ejections(call)).toBeNull();
  });

  test('a poll that reaches the subrequest limit leaves all agents usable', async () => {
    pool = await FakePool.start(['s1'], names('c', 9));
    pool.hasPoolRoute = false;
    const call = gatewayOn(workersPlatform(network, { subrequests: 8 }), { nodes: urls() });
    await call('/v1/catalog/nodes');
    expect(await (await call('/metrics')).text()).toContain('pool_nodes{state="unusable"} 0');
  });

  test('without batches, a watch with six topics does not poll', async () => {
    pool = await FakePool.start(['s1']);
    const call = gatewayOn(workersPlatform(network), { nodes: urls() });
    const response = await call(`/v1/watch?kv=${names('k', 6).join('&kv=')}`);
    await eventually(() => requests(/\/v1\/kv\/.*index=/).length === 6);
    await response.body?.cancel();
  });
});

describe('Bun', () => {
  test('300 blocking queries leave room for short requests, and each sees its change', async () => {
    pool = await FakePool.start(['s1', 's2', 's3']);
    const keys = names('k', 300);
    for (const key of keys) pool.cluster.put(key, 'old');
    const platform = bunPlatform(network);
    const call = gatewayOn(platform, { nodes: urls() });
    const waiting = keys.map((key) => call(`/v1/kv/${key}?index=${pool.cluster.index}`));
    const asked = () => new Set(requests(/^GET \/v1\/kv\/k/).map((line) => line.split('?')[0])).size;
    await eventually(() => asked() === keys.length || platform.counts.queued > 0);

    expect(platform.counts.queued).toBe(0);
    expect((await call('/v1/kv/short', { method: 'PUT', body: 'v' })).status).toBe(200);
    expect((await call('/ready')).status).toBe(200);
    const seen = pool.cluster.keys.get('short')?.index;
    const timedOut = await call(`/v1/kv/short?index=${seen}&wait=50ms`);
    expect(timedOut.headers.get('x-consul-index')).toBe(String(seen));
    expect(
      (await call('/v1/agent/service/web?hash=1', { headers: { 'X-Proconsul-Node': 's2' } })).status,
    ).toBe(404);
    expect(pool.node('s2').requests).toContain('GET /v1/agent/service/web');
    for (const key of keys) pool.cluster.put(key, 'new');
    for (const [i, response] of (await Promise.all(waiting)).entries())
      expect(await response.json()).toEqual([{ Key: keys[i], Value: btoa('new') }]);
    expect(platform.counts.queued).toBe(0);
  });

  test('streams beyond their share are refused until one ends', async () => {
    pool = await FakePool.start(['s1']);
    pool.override = (_node, request, response) => {
      if (request.url === '/v1/agent/monitor') response.write('line\n');
      return request.url === '/v1/agent/monitor';
    };
    const call = gatewayOn(bunPlatform(network), { nodes: urls() });
    const streams = await Promise.all(names('', 32).map(() => call('/v1/agent/monitor')));
    expect(new Set(streams.map(({ status }) => status))).toEqual(new Set([200]));
    expect(await (await call('/v1/agent/monitor')).text()).toContain('BUN_CONFIG_MAX_HTTP_REQUESTS');
    await streams.pop()?.body?.cancel();
    streams.push(await call('/v1/agent/monitor'));
    expect(streams.at(-1)?.status).toBe(200);
    for (const { body } of streams) await body?.cancel();
  });
});
