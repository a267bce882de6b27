import { expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../shared/testing/eventually.ts';
import { FakePool } from '../testing/fake-pool.ts';
import { openTestApp } from '../testing/harness.ts';
import { createUpstream } from '../upstream/upstream.ts';

const headers = { 'X-Consul-Token': 'the-secret' };

async function open(changes = {}) {
  const pool = await FakePool.start(['s1']);
  pool.tokens = new Map([['the-secret', '{"AccessorID":"the-accessor","SecretID":"the-secret"}']]);
  const upstream = { marks: new Set(), reports: pool.reports, held: 0 };
  pool.override = (_, request, response) => {
    upstream.marks.add(request.headers['x-proconsul-lookup']);
    if (request.url.includes('index=')) upstream.held++;
    else if (request.url.startsWith('/v1/catalog/services'))
      response.setHeader('X-Consul-Index', 7).end('{"a":[],"b":[]}');
    else
      response.setHeader('X-Consul-Index', 7).end(request.url.includes('/nodes') ? '[{"Node":"s1"}]' : '[]');
    return true;
  };
  const gateway = await openTestApp(pool, { datacenter: 'dc1', ...changes });
  onTestFinished(async () => {
    await gateway.stop();
    await pool.stop();
  });
  const get = (path: string, init = {}) => gateway.app.request(path, { headers, ...init });
  const counted = () =>
    gateway.lookups
      .due()
      .map(({ protocol, kind, name, datacenter, count, watchers }) =>
        [protocol, kind, name, datacenter, count, watchers].filter((each) => each !== '').join(' '),
      )
      .sort();
  return { gateway, get, counted, upstream };
}

test('every way of looking a service up is counted once, also from a view, and not again by the agent', async () => {
  const { counted, get, upstream } = await open();
  for (let i = 0; i < 6; i++) await get('/v1/health/service/web?stale');
  for (const path of [
    '/v1/catalog/service/web?dc=dc2',
    '/v1/query/near/execute',
    '/resolve?name=web.service.consul',
    '/resolve?name=near.query.consul',
    '/v1/prometheus/sd',
    '/v1/prometheus/health?service=a',
    '/v1/query/near/explain',
    '/v1/health/node/web',
    '/resolve?name=web.node.consul',
  ])
    await get(path);
  await get('/v1/health/service/inspected', { headers: { ...headers, 'X-Proconsul-Lookup': 'ignored' } });
  expect(counted()).toEqual([
    'doh query near dc1 1 0',
    'doh service web dc1 1 0',
    'http query near 1 0',
    'http service web 6 0',
    'http service web dc2 1 0',
    'prometheus service a 2 0',
    'prometheus service b 1 0',
  ]);
  expect([...upstream.marks]).toEqual(['ignored']);
});

test('blocking queries and streams are watchers while they are open', async () => {
  const { counted, get } = await open();
  const client = new AbortController();
  const blocked = Promise.allSettled([get('/v1/health/service/web?index=7', { signal: client.signal })]);
  const stream = await get('/v1/watch?health=web&service=db&kv=web');
  const watching = ['http service web 1 1', 'stream service db 1 1', 'stream service web 1 1'];
  await expect.poll(counted).toEqual(watching);
  client.abort();
  await Promise.all([stream.body.cancel(), blocked]);
  await expect.poll(counted).toEqual(watching.map((each) => each.replace(/1$/, '0')));
});

test('a report has the accessor and not the secret', async () => {
  const { gateway, get, upstream } = await open({ consumerReportIntervalMs: 1000 });
  await get('/v1/health/service/web?token=the-secret', { headers: {} });
  gateway.start();
  const report = await eventually(() => upstream.reports.find((body) => 'counts' in JSON.parse(body)));
  expect(JSON.parse(report).counts.lookups).toMatchObject([
    { name: 'web', accessor: 'the-accessor', count: 1 },
  ]);
  expect(report).not.toContain('the-secret');
});

test('with the setting off there is no counter, and on Workers the agents count', async () => {
  const { gateway, get, upstream } = await open({ consumerReportIntervalMs: 0 });
  await get('/v1/health/service/web');
  expect([gateway.lookups, [...upstream.marks]]).toEqual([undefined, ['ignored']]);
  const settings = { ...gateway.settings, consumerReportIntervalMs: 1000 };
  const worker = createUpstream({ ...gateway, settings, isLongRunning: false });
  const request = { method: 'GET', target: '/v1/health/service/web', headers: [], body: { kind: 'none' } };
  await worker.transport.send(settings.nodes[0], { ...request, delivery: 'whole', timeoutMs: 0 });
  expect([worker.lookups, [...upstream.marks]]).toEqual([undefined, ['ignored', 'relayed']]);
});
