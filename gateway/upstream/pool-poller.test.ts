import { describe, expect, test } from 'vitest';
import { CLUSTER_HEADER, formatReport } from '../../shared/cluster-identity.ts';
import { sleep } from '../../shared/env.ts';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import type { UpstreamResponse } from '../http/message.ts';
import { ClusterChoice } from './cluster-choice.ts';
import { NodePool } from './node-pool.ts';
import { POOL_PATH, parsePool } from './pool-listing.ts';
import { createPoolPoller } from './pool-poller.ts';
import { UpstreamError } from './transport.ts';

const json = (value: unknown): UpstreamResponse => ({
  status: 200,
  headers: [],
  body: new TextEncoder().encode(JSON.stringify(value)),
});
const entry = (node: string, changes: object = {}) => ({
  node,
  id: node,
  role: 'server',
  status: 'alive',
  httpAddress: `http://${node}`,
  isLeader: false,
  ...changes,
});

function setUp(
  response: (url: string, target: string) => UpstreamResponse | undefined | 'silence',
  seeds = ['http://a', 'http://b'],
) {
  const { clock, random } = simulatedEnv(1);
  const pool = new NodePool(seeds, random);
  const requested: string[] = [];
  const cluster = new ClusterChoice(undefined, clock, silentLogger);
  const poller = createPoolPoller({
    token: 'own',
    cluster,
    pool,
    transport: {
      send: async (url, { target, timeoutMs }) => {
        requested.push(url);
        const result = response(url, target);
        if (result === 'silence') {
          await sleep(clock, timeoutMs);
          throw new UpstreamError('timeout', 'response timed out');
        }
        if (result === undefined) throw new UpstreamError('not-sent', 'refused');
        return result;
      },
      forget: () => undefined,
      close: async () => undefined,
    },
    seeds,
    pollMs: 1000,
    isLongRunning: true,
    clock,
    random,
    logger: silentLogger,
  });
  return { clock, cluster, pool, poller, asked: requested };
}

test('prefers a listing with a leader over one without', async () => {
  const cutOff = [entry('a'), entry('b', { status: 'failed' })];
  const majority = [entry('a', { status: 'failed' }), entry('b', { isLeader: true }), entry('c')];
  const { pool, poller } = setUp((url) => json(url === 'http://a' ? cutOff : majority));
  await poller.refresh();
  expect(poller.hasLeader()).toBe(true);
  expect(pool.usable(0).map(({ name }) => name)).toEqual(['b', 'c']);
});

test('reports a rejected token only while that explains the missing listing', async () => {
  const refusal = (text) => ({ status: 403, headers: [], body: Buffer.from(text) });
  const unknown = refusal('ACL not found');
  let responses = [];
  const { clock, poller } = setUp((url) => responses[url === 'http://a' ? 0 : 1]);
  const isRejectedAfter = async (...given) => {
    responses = given;
    await clock.advanceAsync(60_000);
    await poller.refresh();
    return poller.isTokenRejected();
  };
  expect(await isRejectedAfter(unknown, undefined)).toBe(true);
  expect(await isRejectedAfter(undefined, undefined)).toBe(false);
  expect(await isRejectedAfter(refusal('Permission denied'), refusal('Forbidden'))).toBe(false);
  expect(await isRejectedAfter(unknown, json([entry('a'), entry('b')]))).toBe(false);
  expect(await isRejectedAfter(unknown, unknown)).toBe(true);
});

test('polls the leader first, every second and immediately after a failure', async () => {
  const { clock, poller, asked } = setUp(() => json([entry('a'), entry('b', { isLeader: true })]));
  poller.start();
  await clock.advanceAsync(10);
  const first = asked.length;
  await clock.advanceAsync(10_000);
  expect(asked.length - first).toBeGreaterThanOrEqual(8);
  expect(asked.length - first).toBeLessThanOrEqual(13);
  expect(new Set(asked.slice(first))).toEqual(new Set(['http://b']));
  const before = asked.length;
  for (let i = 0; i < 100; i++) poller.nudge();
  await clock.advanceAsync(50);
  expect(asked.length - before).toBeLessThanOrEqual(2);
  poller.stop();
  const atStop = asked.length;
  await clock.advanceAsync(10_000);
  expect(asked.length).toBe(atStop);
});

describe('an unresponsive leader', () => {
  const led = (leader: string) =>
    json(['a', 'b', 'c'].map((node) => entry(node, { isLeader: node === leader })));

  function hanging() {
    const state = { leader: 'a', isHung: false };
    const parts = setUp((url) => (state.isHung && url === 'http://a' ? 'silence' : led(state.leader)));
    return { ...parts, state };
  }

  test('is soon detected as replaced, and its requests fail over', async () => {
    const { clock, pool, poller, state } = hanging();
    poller.start();
    await clock.advanceAsync(10);
    const old = pool.leader(clock.monotonicMs());
    expect(old?.name).toBe('a');
    const abandoned: string[] = [];
    old?.abandon.add((reason) => abandoned.push(reason));
    state.isHung = true;
    await clock.advanceAsync(1700);
    expect(pool.leader(clock.monotonicMs())?.name).toBe('a');
    expect(abandoned).toEqual([]);
    state.leader = 'b';
    await clock.advanceAsync(200);
    expect(pool.leader(clock.monotonicMs())?.name).toBe('b');
    expect(abandoned).toEqual(['unresponsive', 'new leader']);
    poller.stop();
  });

  test('is detected as replaced even with no poll in flight', async () => {
    const { clock, pool, poller, state } = hanging();
    poller.start();
    await clock.advanceAsync(10);
    const abandoned: string[] = [];
    pool.leader(clock.monotonicMs())?.abandon.add((reason) => abandoned.push(reason));
    state.isHung = true;
    await clock.advanceAsync(6000);
    state.leader = 'c';
    await clock.advanceAsync(600);
    expect(pool.leader(clock.monotonicMs())?.name).toBe('c');
    expect(abandoned).toEqual(['missed poll', 'missed poll', 'unresponsive', 'new leader']);
    poller.stop();
  });

  test('gets one poll at a time, and fast polling of the others is time-limited', async () => {
    const { clock, poller, state, asked } = hanging();
    poller.start();
    await clock.advanceAsync(10);
    state.isHung = true;
    const before = asked.length;
    await clock.advanceAsync(60_000);
    const since = asked.slice(before);
    expect(since.filter((url) => url === 'http://a').length).toBeLessThanOrEqual(30);
    expect(since.length).toBeLessThanOrEqual(10_000 / 150 + 50 * 3 + 60);
    poller.stop();
  });

  test('keeps its blocking queries if it misses one poll, and those that need no leader if it is then replaced', async () => {
    const { clock, pool, poller, state } = hanging();
    poller.start();
    await clock.advanceAsync(10);
    const abandoned: string[] = [];
    pool.leader(clock.monotonicMs())?.abandon.add((reason) => abandoned.push(reason));
    state.isHung = true;
    await clock.advanceAsync(1500);
    state.isHung = false;
    await clock.advanceAsync(3000);
    expect(abandoned.splice(0)).toEqual(['missed poll']);
    state.leader = 'b';
    await clock.advanceAsync(2000);
    expect(pool.leader(clock.monotonicMs())?.name).toBe('b');
    expect(abandoned).toEqual(['new leader']);
    poller.stop();
  });
});

test('with all agents down, reports no leader and retains them for retries', async () => {
  const { pool, poller } = setUp(() => undefined);
  await poller.refresh();
  expect(poller.hasLeader()).toBe(false);
  expect(poller.refreshIfStale()).toBeUndefined();
  expect(pool.nodes().length).toBe(2);
});

test('on Consul, uses the configured agents and finds the leader by address', async () => {
  const { pool, poller } = setUp(
    (url, target) => {
      if (target === POOL_PATH) return { status: 404, headers: [], body: new Uint8Array(0) };
      if (target === '/v1/status/leader') return json('10.0.0.2:8300');
      return json({ Config: { NodeName: url.slice(7), Server: url !== 'http://10.0.0.3' } });
    },
    ['http://10.0.0.1', 'http://10.0.0.2', 'http://10.0.0.3'],
  );
  await poller.refresh();
  expect(pool.leader(0)?.url).toBe('http://10.0.0.2');
  expect(pool.owners(0).map(({ url }) => url)).toEqual(['http://10.0.0.3']);
});

test('only a conclusive listing changes what the agents are known to run', async () => {
  const status = (status: number) => ({ status, headers: [], body: new Uint8Array(0) });
  const consul = (target: string) => (target === POOL_PATH ? status(404) : json('a:8300'));
  let respond: (target: string) => UpstreamResponse | undefined;
  const { clock, poller } = setUp((_, target) => respond(target));
  for (const [next, expected] of [
    [() => status(404), { kind: 'consul', product: 'unknown' }],
    [
      (target: string) => (target === POOL_PATH ? json([]) : json('a:8300')),
      { kind: 'hidden-pool', product: 'proconsul' },
    ],
    [consul, { kind: 'consul', product: 'consul' }],
    [() => status(403), { kind: 'consul', product: 'consul' }],
    [
      () => json([entry('a', { isLeader: true, version: '0.11.1' })]),
      { kind: 'proconsul', product: 'proconsul', level: 10 },
    ],
    [() => status(404), { kind: 'hidden-pool', product: 'proconsul', level: 10 }],
    [() => undefined, { kind: 'hidden-pool', product: 'proconsul', level: 10 }],
  ]) {
    respond = next;
    await clock.advanceAsync(60_000);
    await poller.refresh();
    expect(poller.backend()).toEqual(expected);
  }
});

test('listings are checked entry by entry', () => {
  expect(parsePool(undefined)).toBeUndefined();
  expect(parsePool({})).toBeUndefined();
  const parsed = parsePool([
    null,
    { node: 1 },
    entry('x', { role: 'king' }),
    entry('y', { httpAddress: 'http://y:8500/', isLeader: true, status: 'failed' }),
    entry('z', { httpAddress: 'nonsense' }),
  ]);
  expect(parsed?.agents.map(({ name, url }) => [name, url])).toEqual([
    ['y', 'http://y:8500'],
    ['z', ''],
  ]);
  expect(parsed?.hasLeader).toBe(false);
});

test.each([
  ['is silent', ['a'], undefined, 'a'],
  ['has never been used and is unreachable', ['a'], ['http://a'], 'a'],
  ['has moved too, although the gateway cannot reach it', ['a', 'b'], ['http://a'], 'b'],
])('a configured client agent moves, and the other %s', async (_, moved, seeds, expected) => {
  let id = 'a'.repeat(16);
  const { clock, cluster, poller } = setUp((url, target) => {
    if ((id[0] === 'b' || seeds) && url === 'http://b') return 'silence';
    const agents = [
      entry('s', { isLeader: true, httpAddress: '' }),
      ...(id[0] === 'a' ? ['a', 'b'] : moved).map((node) => entry(node, { role: 'client' })),
    ];
    const headers = [CLUSTER_HEADER, formatReport({ id, createdMs: 1, recoveries: 0, survivors: 0 })];
    return target === POOL_PATH ? { ...json(agents), headers } : undefined;
  }, seeds);
  poller.start();
  await clock.advanceAsync(20_000);
  id = 'b'.repeat(16);
  await clock.advanceAsync(30_000);
  poller.stop();
  expect(cluster.known.identity.id[0]).toBe(expected);
});
