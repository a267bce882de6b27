import { expect, test } from 'vitest';
import { noKnownServers } from '../../../shared/errors.ts';
import { createViews } from '../../cache/views.ts';
import { textOf, textResponse } from '../../http/message.ts';
import { fakeRead } from '../../testing/fake-read.ts';
import { internalRead } from '../../upstream/request.ts';
import { createHealthMetrics, type HealthMetricsOptions } from './health-metrics.ts';

const DUMP = '/v1/internal/ui/nodes?stale';
const json = (value: unknown, headers: string[] = []) => textResponse(200, JSON.stringify(value), headers);
const dump = (Status: string, Notes = '') => [
  {
    Node: 'n1',
    Services: [{ ID: 'web', Service: 'web', Tags: null, Meta: null }],
    Checks: [{ Node: 'n1', CheckID: 'c', Name: 'c', ServiceID: 'web', ServiceName: 'web', Status, Notes }],
  },
];

function setUp(options: Partial<HealthMetricsOptions> = {}) {
  const agent = fakeRead({ body: JSON.stringify(dump('passing')) });
  const views = createViews({
    dispatch: agent.dispatch,
    maxViews: () => 1,
    maxBytes: 1e8,
    onHit: () => undefined,
    ...agent.env,
  });
  const route = createHealthMetrics({
    read: async (target, headers, idleMs) => {
      const request = internalRead(target, headers);
      return (await views.hold(request, idleMs)) ?? agent.dispatch(request);
    },
    concurrency: 2,
    live: async ({ target }) => {
      agent.asked.push(target);
      return json(target.includes('peers') ? ['10.0.0.1:8300'] : []);
    },
    poller: { hasLeader: () => true, backend: () => ({ product: 'proconsul' }) },
    clock: agent.env.clock,
    ...options,
  });
  const scrape = async (query = '') => {
    const response = await route({ method: 'GET', target: `/v1/prometheus/health?${query}`, headers: [] });
    return `${response.status}\n${textOf(response)}`;
  };
  return { agent, views, scrape, clock: agent.env.clock };
}

test('scrapes of an unchanged catalog cause no upstream read', async () => {
  const { agent, clock, scrape } = setUp();
  for (let i = 0; i < 10; i++) {
    expect(await scrape(i % 2 === 0 ? '' : 'summary')).toContain('{service_name="web",status="passing"} 1');
    await clock.advanceAsync(5000);
  }
  expect(agent.asked).toEqual([
    DUMP,
    '/v1/status/peers?stale',
    '/v1/internal/ui/retirements?',
    `${DUMP}&index=5&wait=55000ms`,
  ]);
});

test('the view of a changing catalog is paced by its size, never expires, and serves no other reader', async () => {
  const { agent, clock, scrape, views } = setUp();
  await scrape();
  await clock.advanceAsync(100);
  const padding = 'x'.repeat(8 * 1024 * 1024);
  agent.change(6, JSON.stringify(dump('warning', padding)));
  await clock.advanceAsync(100);
  agent.change(7, JSON.stringify(dump('critical', padding)));
  await clock.advanceAsync(7000);
  expect(await scrape()).toContain('{service_name="web",status="warning"} 1');
  expect(views.lookup(internalRead(DUMP, []))).toBeUndefined();
  await clock.advanceAsync(1000);
  for (let i = 0; i < 70; i++) {
    expect(await scrape()).toContain('{service_name="web",status="critical"} 1');
    await clock.advanceAsync(1000);
  }
  expect(agent.asked.filter((target) => target === DUMP)).toHaveLength(1);
});

test('fails instead of returning a part of the catalog', async () => {
  const { scrape } = setUp({
    read: async (target) =>
      target.includes('/service/db')
        ? textResponse(500, 'rpc error')
        : json(target.includes('/nodes') ? [{}] : []),
  });
  expect(await scrape('service=web')).toMatch(/^200/);
  expect(await scrape('service=web&service=db')).toBe('500\nrpc error');
  await expect(scrape('service=web&service=a//b')).rejects.toMatchObject({ status: 400 });
  await expect(setUp({ read: async () => textResponse(200, '[{"No') }).scrape()).rejects.toMatchObject({
    status: 502,
  });
});

test.each([
  ['is the last known state', { read: async () => json(dump('passing'), ['X-Proconsul-Stale', 'true']) }],
  ['is known but the peers are not', { live: () => Promise.reject(noKnownServers()) }],
])('reports consul_up 0 if the catalog %s', async (_, options) => {
  const text = await setUp(options).scrape();
  expect(text).toMatch(/^consul_up 0$.*status="passing"} 1$/ms);
  expect(text).not.toContain('consul_raft_peers');
});

test.each([
  ['an older agent', async () => textResponse(404, '')],
  ['an unreachable leader', () => Promise.reject(noKnownServers())],
  ['unknown lookups', async () => json([{ Service: 'old' }])],
])('with %s, a scrape succeeds and retires nothing', async (_, retirements) => {
  const live = async ({ target }) => (target.includes('peers') ? json([]) : retirements());
  const text = await setUp({ live }).scrape();
  expect(text).toContain('\nconsul_up 1\n');
  expect(text).not.toContain('retired');
});

test('lets other requests run while it renders a large catalog', async () => {
  const Services = Array.from({ length: 2000 }, (_, i) => ({ ID: `s${i}`, Service: `s${i}`, Tags: ['a'] }));
  const read = async () => json([{ Node: 'n1', Services, Checks: [] }]);
  let [elapsedMs, pauses] = [0, 0];
  const clock = {
    nowMs: () => 0,
    monotonicMs: () => (elapsedMs += 100),
    setTimer(_: number, fire: () => void) {
      pauses++;
      queueMicrotask(fire);
      return { cancel: () => undefined };
    },
  };
  const text = await setUp({ read, clock }).scrape();
  expect(pauses).toBeGreaterThan(20);
  expect(text.match(/^consul_service_tag\{/gm)).toHaveLength(2000);
  expect(text.match(/^# TYPE consul_service_tag /gm)).toHaveLength(1);
});

test('serves the last state while the cluster has no leader', async () => {
  const read = async () => json(dump('passing'), ['X-Consul-Knownleader', 'false']);
  const poller = { hasLeader: () => false, backend: () => ({ product: 'proconsul' }) };
  expect(await setUp({ read, poller }).scrape()).toMatch(/^consul_raft_leader 0$.*status="passing"} 1$/ms);
});

test('a retirement appears within a minute, even if the catalog is unchanged', async () => {
  const catalog = json(dump('passing'));
  const retirements = [];
  const { clock, scrape } = setUp({
    read: async () => catalog,
    live: async ({ target }) => json(target.includes('peers') ? [] : retirements),
  });
  await scrape();
  retirements.push({ Service: 'old', IsInUse: false });
  await clock.advanceAsync(60_000);
  expect(await scrape()).toContain('proconsul_service_retired{service_name="old"} 1');
});
