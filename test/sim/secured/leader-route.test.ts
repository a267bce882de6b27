/**
 * The time bounds of agents' routes to the leader, with one link cut.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { headerOf } from '../../../gateway/http/message.ts';
import { sendQuery } from '../../../shared/dns/testing/fake-catalog.ts';
import { CLIENTS, NODES, SERVERS, SecuredCluster } from './cluster.ts';

const leaderOf = (cluster) => SERVERS.find((node) => cluster.agent(node).server.isLeader());
const followersOf = (cluster) => SERVERS.filter((node) => node !== leaderOf(cluster));

/** Gossip keeps both ends alive through the other members. @returns a function that heals the link */
function cut(cluster, ...ends) {
  const [a, b] = ends.map((node) => cluster.ipOf(node));
  for (const node of NODES) cluster.keepAlive(node, true);
  cluster.links.cut(a, b);
  cluster.links.cut(b, a);
  return () => {
    cluster.links.heal(a, b);
    cluster.links.heal(b, a);
  };
}

async function registerEverywhere(cluster) {
  for (const via of NODES) {
    const body = { Name: via, Address: '10.1.0.1', Check: { TTL: '1h', Status: 'passing' } };
    await cluster.ok('PUT', 'agent/service/register', { via, body });
  }
}

async function statusOf(cluster, name) {
  const [check] = await cluster.ok('GET', `health/checks/${name}`, { via: leaderOf(cluster) });
  return check.Status;
}

/** @returns the time until the catalog has the status of every node's check */
async function report(cluster, verb, status) {
  const startMs = cluster.nowMs;
  for (const via of NODES) void cluster.ok('PUT', `agent/check/${verb}/service:${via}`, { via });
  for (const node of NODES)
    while ((await statusOf(cluster, node)) !== status && cluster.nowMs - startMs < 60_000)
      await cluster.sleep(50);
  return cluster.nowMs - startMs;
}

test('a changed check brings back an instance that was removed from the catalog', () =>
  SecuredCluster.run(async (cluster) => {
    await registerEverywhere(cluster);
    await cluster.ok('PUT', 'catalog/deregister', { body: { Node: 'client1', ServiceID: 'client1' } });
    await cluster.ok('PUT', 'agent/check/fail/service:client1', { via: 'client1' });
    await cluster.sleep(1000);
    expect(await statusOf(cluster, 'client1')).toBe('critical');
  }));

test('a client agent stays on the only server that it reaches, although that has no leader', () =>
  SecuredCluster.run(async (cluster) => {
    const [leader, [reachable, other]] = [leaderOf(cluster), followersOf(cluster)];
    cut(cluster, leader, reachable);
    for (const server of [leader, other]) cut(cluster, 'client1', server);
    await cluster.sleep(20_000);
    for (const endMs = cluster.nowMs + 400_000; cluster.nowMs < endMs; await cluster.sleep(1000)) {
      const startMs = cluster.nowMs;
      await cluster.ok('GET', 'catalog/services?stale', { via: 'client1' });
      expect(cluster.nowMs - startMs).toBeLessThan(100);
    }
  }));

test('a deposed leader counts its last contact from the last response of a quorum', () =>
  SecuredCluster.run(async (cluster) => {
    const leader = leaderOf(cluster);
    for (const follower of followersOf(cluster)) cut(cluster, leader, follower);
    await cluster.sleep(15_000);
    expect(cluster.agent(leader).server.raft.status().lastContactMs).toBeGreaterThan(14_900);
  }));

const LINKS = {
  'the leader and its first follower': (cluster) => [leaderOf(cluster), followersOf(cluster)[0]],
  'the leader and its second follower': (cluster) => [leaderOf(cluster), followersOf(cluster)[1]],
  ...Object.fromEntries(SERVERS.map((server) => [`client1 and ${server}`, () => ['client1', server]])),
};

describe.each(Object.keys(LINKS))('with the link between %s cut', (link) => {
  test.each([0, 4000, 20_000])('a check that changes after %i ms reaches the catalog within 3 s', (afterMs) =>
    SecuredCluster.run(async (cluster) => {
      await registerEverywhere(cluster);
      cut(cluster, ...LINKS[link](cluster));
      await cluster.sleep(afterMs);
      expect(await report(cluster, 'fail', 'critical')).toBeLessThan(3000);
    }),
  );

  test('an abandoned update does not overwrite a later one when the link heals', () =>
    SecuredCluster.run(async (cluster) => {
      await registerEverywhere(cluster);
      const heal = cut(cluster, ...LINKS[link](cluster));
      await report(cluster, 'warn', 'warning');
      await report(cluster, 'fail', 'critical');
      heal();
      for (const endMs = cluster.nowMs + 10_000; cluster.nowMs < endMs; await cluster.sleep(100))
        for (const node of NODES) expect(await statusOf(cluster, node), node).toBe('critical');
    }));
});

test.each([0, 1])('client agents leave follower %i within 2 s of its losing the leader, for good', (rank) =>
  SecuredCluster.run(async (cluster) => {
    const [leader, follower] = [leaderOf(cluster), followersOf(cluster)[rank]];
    const register = (Address) =>
      cluster.ok('PUT', 'catalog/register', {
        via: leader,
        body: { Node: 'external', Address, Service: { Service: 'db' } },
      });
    const paths = ['health/service/db?stale', 'health/service/db?', 'health/service/db?cached'];
    const addresses = async (via) => [
      ...(await Promise.all(paths.map((path) => cluster.ok('GET', path, { via })))).map(
        ([db]) => db.Node.Address,
      ),
      (await sendQuery(cluster.agent(via).dns, 'db.service.consul.', 'A')).answers[0].split(' ').at(-1),
    ];
    await register('10.1.0.1');
    await cluster.sleep(1000);
    for (let i = 0; i < 4; i++) for (const via of CLIENTS) await addresses(via);
    const [{ Node }] = await cluster.ok('GET', 'health/service/db', { via: leader });
    let waiting = 0;
    for (const via of CLIENTS)
      for (const path of paths) {
        waiting++;
        void cluster.ok('GET', `${path}&index=${Node.ModifyIndex}`, { via }).then(() => waiting--);
      }
    await cluster.sleep(1000);

    cut(cluster, leader, follower);
    await register('10.1.0.2');
    while (cluster.agent(follower).server.raft.status().leader !== undefined) await cluster.sleep(10);
    await cluster.sleep(2000);
    expect(waiting).toBe(0);
    // Agents choose another server every two to three minutes.
    for (const endMs = cluster.nowMs + 400_000; cluster.nowMs < endMs; await cluster.sleep(3000))
      for (const via of CLIENTS) expect(await addresses(via), via).toEqual(Array(4).fill('10.1.0.2'));
  }),
);

test('a server that has lost the leader says so in `?cached` responses', () =>
  SecuredCluster.run(async (cluster) => {
    const [via] = followersOf(cluster);
    const contact = async () => {
      const { headers } = await cluster.call('GET', 'catalog/services?cached', { via });
      return [
        headerOf(headers, 'x-consul-knownleader'),
        Number(headerOf(headers, 'x-consul-lastcontact')) > 500,
      ];
    };
    expect(await contact()).toEqual(['true', false]);
    const heal = cut(cluster, leaderOf(cluster), via);
    while (cluster.agent(via).server.raft.status().leader !== undefined) await cluster.sleep(10);
    await cluster.sleep(100);
    expect(await contact()).toEqual(['false', true]);
    heal();
    await cluster.eventually(async () => expect(await contact()).toEqual(['true', false]));
  }));

test('a server that has lost the leader says so in stale responses without query metadata', () =>
  SecuredCluster.run(async (cluster) => {
    const [via] = followersOf(cluster);
    const paths = ['query/new/execute?stale', 'connect/intentions/check?source=a&destination=b&stale'];
    const marks = () =>
      Promise.all(
        paths.map(async (path) =>
          headerOf((await cluster.call('GET', path, { via })).headers, 'x-consul-knownleader'),
        ),
      );
    expect(await marks()).toEqual([undefined, undefined]);
    cut(cluster, leaderOf(cluster), via);
    while (cluster.agent(via).server.raft.status().leader !== undefined) await cluster.sleep(10);
    await cluster.sleep(100);
    expect(await marks()).toEqual(['false', 'false']);
  }));

test('client agents and gateways leave a server that is behind', () =>
  SecuredCluster.run(async (cluster) => {
    const [leader, [behind, other]] = [leaderOf(cluster), followersOf(cluster)];
    await cluster.ok('PUT', 'kv/a', { body: 0 });
    const heals = [leader, other].map((server) => cut(cluster, 'client1', server));
    await cluster.ok('GET', 'kv/a', { via: 'client1' });
    for (const heal of heals) heal();
    await cluster.sleep(10_000);
    // Too short to look like a failure, and long enough to tell which server responded.
    for (const via of ['client1', 'gateway']) cluster.links.clog(cluster.ipOf(behind), cluster.ipOf(via), 15);
    const usesIt = async (via) => {
      const reads = Array.from({ length: 40 }, async (_, i) => {
        const startMs = cluster.nowMs;
        await cluster.call('GET', `kv/${startMs}/${i}?stale`, { via });
        return cluster.nowMs - startMs;
      });
      return Math.max(...(await Promise.all(reads))) >= 15;
    };
    expect([await usesIt('client1'), await usesIt('gateway')]).toEqual([true, true]);
    cluster.agent(behind).disk.fillUpAfter(0);
    // The follower applies entries from memory until the leader has 256 unacknowledged requests.
    for (let body = 1; body < 300; body++) await cluster.ok('PUT', 'kv/a', { body, via: leader });
    await cluster.sleep(4000);
    expect([await usesIt('client1'), await usesIt('gateway')]).toEqual([false, false]);
  }));
