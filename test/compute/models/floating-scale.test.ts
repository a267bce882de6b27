/** Floating services in large numbers, on the simulated cluster, where times and probe counts are exact. */

import { expect, test } from 'vitest';
import { critical, passing } from '../../../node/agent/checks/types.ts';
import { healthServiceChecks, historySearch } from '../../../node/rpc/endpoints.ts';
import { MANAGEMENT, SecuredCluster } from '../../sim/secured/cluster.ts';

const NO_FILTER = { node: '', key: '', sinceMs: 0, untilMs: 0, term: '', cursor: '' };
/** Together they give 467 probes per second, which exceeds the limit on concurrent probes if they time out. */
const [TARGETS, INTERVAL_MS] = [3500, 7500];
const idsOf = (count) => Array.from({ length: count }, (_, n) => `s${n}`);

async function register(cluster, ids, checkOf) {
  for (let at = 0; at < ids.length; at += 100)
    await Promise.all(
      ids.slice(at, at + 100).map((ID, n) => {
        const body = { ID, Name: 'app', Address: '192.0.2.1', Check: { ...checkOf(n), Status: 'passing' } };
        return cluster.ok('PUT', 'agent/service/register', { body });
      }),
    );
}

/** Simulated HTTP cannot stream large responses. */
async function read(cluster, endpoint, args) {
  const options = { datacenter: '', token: MANAGEMENT, consistency: 'default' };
  return (await cluster.agent('server1').server.read(endpoint, args, options)).value;
}

async function countsBy(cluster, field) {
  const checks = await read(cluster, healthServiceChecks, {
    service: 'app',
    filter: '',
    near: '',
    nodeMeta: {},
  });
  return Object.fromEntries(
    Object.entries(Object.groupBy(checks, (check) => check[field])).map(([key, { length }]) => [key, length]),
  );
}

test('a returning agent gets its share of 500 services back gradually, and nothing notices', async () => {
  let cluster: SecuredCluster;
  const probe = () => () => cluster.sleep(5).then(() => passing('ok'));
  const scenario = async (started) => {
    cluster = started;
    const ids = idsOf(500);
    await register(cluster, ids, (n) =>
      n % 2 === 0 ? { TTL: '15s' } : { TCP: 'target:80', Interval: '10s' },
    );
    const statuses = new Set();
    const beat = async (id, at) => {
      for (await cluster.sleep(at * 5); ; await cluster.sleep(5000))
        void cluster.call('PUT', `agent/check/pass/service:${id}`).then(({ status }) => statuses.add(status));
    };
    for (const [at, id] of ids.entries()) if (at % 2 === 0) void beat(id, at);
    for (const id of ids.slice(0, 20))
      await cluster.ok('PUT', 'session/create', { body: { Checks: [`service:${id}`] } });
    const shares = await countsBy(cluster, 'Node');
    cluster.kill('client2');
    await cluster.eventually(async () =>
      expect(await countsBy(cluster, 'Node')).toEqual({ client1: ids.length }),
    );
    await cluster.sleep(15_000);
    statuses.clear();

    await cluster.restart('client2');
    const perSecond = [0];
    while (perSecond.at(-1) < shares.client2 && perSecond.length <= 120) {
      await cluster.sleep(1000);
      perSecond.push((await countsBy(cluster, 'Node')).client2 ?? 0);
    }
    expect(await countsBy(cluster, 'Node')).toEqual(shares);
    expect(Math.max(...perSecond.slice(1).map((count, at) => count - perSecond[at]))).toBeLessThanOrEqual(50);
    await cluster.sleep(30_000);
    expect([...statuses]).toEqual([200]);
    const { Entries: changes } = await read(cluster, historySearch, {
      ...NO_FILTER,
      service: 'app',
      kinds: ['health', 'service'],
      limit: 10_000,
    });
    const recorded = changes.filter(({ Kind }) => Kind === 'health').map(({ To }) => To);
    expect(recorded).toEqual(ids.map(() => 'passing'));
    expect(changes.filter(({ From }) => From === 'client2').length).toBeGreaterThanOrEqual(shares.client2);
    expect(await cluster.ok('GET', 'session/list')).toHaveLength(20);
  };
  await SecuredCluster.run(scenario, undefined, { probe });
});

test.each([
  ['refuse connections', 5],
  ['time out', 5000],
])('3,500 targets that %s together cause no stampede', async (_, failMs) => {
  let cluster: SecuredCluster;
  let isDown = false;
  const counts = { running: 0, mostRunning: 0, total: 0 };
  const probe = () => async () => {
    counts.total++;
    counts.mostRunning = Math.max(counts.mostRunning, ++counts.running);
    const result = isDown ? critical('down') : passing('ok');
    await cluster.sleep(isDown ? failMs : 5);
    counts.running--;
    return result;
  };
  const scenario = async (started) => {
    cluster = started;
    await register(cluster, idsOf(TARGETS), () => ({ TCP: 'target:80', Interval: `${INTERVAL_MS}ms` }));
    await cluster.sleep(INTERVAL_MS);
    const placed = await countsBy(cluster, 'Node');
    [isDown, counts.total] = [true, 0];
    // Each of the two client agents runs 256 of its own probes at a time.
    const roundMs = Math.max(INTERVAL_MS, (Math.max(...Object.values(placed)) / 256) * failMs) + failMs;
    await cluster.sleep(roundMs + 3000);
    expect(await countsBy(cluster, 'Status')).toEqual({ critical: TARGETS });
    expect(counts.total).toBeLessThan(TARGETS * 3);
    await cluster.sleep(4 * INTERVAL_MS);
    expect(counts.mostRunning).toBeLessThanOrEqual(2 * 256 + 2 * 640);
    expect(await countsBy(cluster, 'Node')).toEqual(placed);
  };
  await SecuredCluster.run(scenario, undefined, { probe });
});
