/** Cuts the link between the leader and one follower, and reads through a gateway that reaches both. */

import { expect, test } from 'vitest';
import { headerOf } from '../../../gateway/http/message.ts';
import { SERVERS, SecuredCluster } from './cluster.ts';

const BOUND_MS = 2000;
const SERVICES = Array.from({ length: 12 }, (_, i) => `app-${i}`);

const leaderSeenBy = (cluster: SecuredCluster, via: string) =>
  cluster.ok<string>('GET', 'status/leader', { via });

function register(cluster: SecuredCluster, Port: number): Promise<unknown> {
  const body = SERVICES.map((Service) => ({
    Service: { Verb: 'set', Node: 'host', Service: { ID: Service, Service, Port } },
  }));
  return cluster.ok('PUT', 'txn', { body });
}

/** @param nth selects one of the two followers */
async function setUp(cluster: SecuredCluster, nth: number) {
  await cluster.ok('PUT', 'catalog/register', { body: { Node: 'host', Address: '192.0.2.1' } });
  await register(cluster, 1);
  await cluster.sleep(500);
  const leader = SERVERS.find((name) => cluster.agent(name).server?.isLeader()) ?? '';
  const follower = SERVERS.filter((name) => name !== leader)[nth] ?? '';
  const change = (verb: 'cut' | 'heal') => {
    cluster.links[verb](cluster.ipOf(leader), cluster.ipOf(follower));
    cluster.links[verb](cluster.ipOf(follower), cluster.ipOf(leader));
  };
  const untilNoticed = async () => {
    while ((await leaderSeenBy(cluster, follower)) !== '') await cluster.sleep(20);
  };
  return { leader, follower, change, untilNoticed };
}

test.each([0, 1])('stale reads and views leave follower %i within 2 s of its losing the leader', (nth) =>
  SecuredCluster.run(async (cluster) => {
    const { change, untilNoticed } = await setUp(cluster, nth);
    const readAll = (query: string) =>
      Promise.all(
        SERVICES.map(async (name) => {
          const found = await cluster.ok<{ ServicePort: number }[]>(
            'GET',
            `catalog/service/${name}?${query}`,
          );
          return found[0]?.ServicePort;
        }),
      );
    for (let i = 0; i < 4; i++) await Promise.all([readAll('stale'), readAll('cached')]);
    await cluster.sleep(100);
    change('cut');
    await register(cluster, 2);
    await untilNoticed();
    await cluster.sleep(BOUND_MS);
    // No view serves a read with `near`.
    for (const query of ['stale', 'cached', 'stale&near=host', 'stale&near=_agent'])
      expect(await readAll(query), query).toEqual(SERVICES.map(() => 2));
    for (let i = 0; i < 30; i++) expect(await leaderSeenBy(cluster, 'gateway')).not.toBe('');
  }),
);

test('blocking queries that wait at the follower move to another server', () =>
  SecuredCluster.run(async (cluster) => {
    const { change, untilNoticed } = await setUp(cluster, 0);
    const changed = new Set<string>();
    const watch = async (name: string) => {
      for (let index = '0'; !changed.has(name);) {
        const { headers, text } = await cluster.call('GET', `catalog/service/${name}?stale&index=${index}`);
        index = headerOf(headers, 'x-consul-index') ?? '0';
        if (text.includes('"ServicePort":2')) changed.add(name);
      }
    };
    for (const name of SERVICES) void watch(name);
    await cluster.sleep(500);
    change('cut');
    await register(cluster, 2);
    await untilNoticed();
    expect(changed.size).toBeGreaterThan(0);
    await cluster.sleep(BOUND_MS);
    expect(changed.size).toBe(SERVICES.length);
  }));

test('the follower serves reads again once it has a leader', () =>
  SecuredCluster.run(async (cluster) => {
    const { leader, follower, change, untilNoticed } = await setUp(cluster, 0);
    /** Only the follower lags, so a response without a new key comes from it. */
    const isUsed = async (key: string) => {
      cluster.links.clog(cluster.ipOf(leader), cluster.ipOf(follower), 400);
      await cluster.ok('PUT', `kv/${key}`, { body: 1 });
      await cluster.sleep(50);
      const reads = Array.from({ length: 30 }, (_, i) => cluster.call('GET', `kv/${key}?stale&n=${i}`));
      const statuses = (await Promise.all(reads)).map(({ status }) => status);
      cluster.links.clog(cluster.ipOf(leader), cluster.ipOf(follower), -400);
      return statuses.includes(404);
    };
    change('cut');
    await untilNoticed();
    await cluster.sleep(BOUND_MS);
    expect(await isUsed('a')).toBe(false);
    change('heal');
    await cluster.eventually(async () => expect(await leaderSeenBy(cluster, follower)).not.toBe(''));
    await cluster.sleep(BOUND_MS);
    expect(await isUsed('b')).toBe(true);
  }));

test('without any leader, the remaining server serves stale reads', () =>
  SecuredCluster.run(async (cluster) => {
    const { follower, change, untilNoticed } = await setUp(cluster, 0);
    change('cut');
    await untilNoticed();
    await cluster.sleep(BOUND_MS);
    for (const name of SERVERS) if (name !== follower) cluster.kill(name);
    for (const name of SERVICES) {
      const startMs = cluster.nowMs;
      const { status, headers } = await cluster.call('GET', `catalog/service/${name}?stale`);
      expect([status, headerOf(headers, 'x-consul-knownleader')]).toEqual([200, 'false']);
      expect(cluster.nowMs - startMs).toBeLessThan(500);
      await cluster.sleep(500);
    }
  }));
