/** Floating services while a server stops, or all servers stall. */

import { expect, test } from 'vitest';
import { inParallel } from '../../../shared/async/in-parallel.ts';
import { HEALTHY_NETWORK } from '../world/links.ts';
import { CLIENTS, SERVERS, SecuredCluster } from './cluster.ts';

const Check = { TTL: '10m', Status: 'passing' };
const idsOf = (length) => Array.from({ length }, (_, i) => `web${i}`);
const leaderOf = (cluster) => SERVERS.find((node) => cluster.agent(node).server.isLeader());
const followerOf = (cluster) => SERVERS.find((node) => node !== leaderOf(cluster));

const place = (cluster, via, ID, fields = {}) =>
  cluster.ok('PUT', 'agent/service/register', {
    via,
    headers: ['X-Proconsul-Floating', '1'],
    body: { ID, Name: 'web', Address: '192.0.2.1', Check, ...fields },
  });

async function servicesOn(cluster, node) {
  const { Services } = await cluster.ok('GET', `catalog/node/${node}`);
  return Object.keys(Services)
    .filter((id) => id !== 'consul')
    .sort();
}

async function durationOf(cluster, work) {
  const startMs = cluster.nowMs;
  await work;
  return cluster.nowMs - startMs;
}

const withoutClients = (scenario) =>
  SecuredCluster.run(async (cluster) => {
    for (const node of CLIENTS) cluster.kill(node);
    await cluster.sleep(15_000);
    await scenario(cluster);
  });

test.each([
  ['leader', leaderOf],
  ['follower', followerOf],
])('requests take under two seconds while the %s stops', (_, choose) =>
  withoutClients(async (cluster) => {
    const node = choose(cluster);
    for (const id of idsOf(9)) await place(cluster, node, id);
    cluster.links.weather = { ...HEALTHY_NETWORK, minDelayMs: 20, maxDelayMs: 20 };
    const endMs = cluster.nowMs + 4000;
    const durations = [];
    const load = idsOf(9).map(async (id, i) => {
      await cluster.sleep(i * 37);
      for (let enable = true; cluster.nowMs < endMs; enable = !enable)
        for (const path of [`check/pass/service:${id}`, `service/maintenance/${id}?enable=${enable}`])
          durations.push(await durationOf(cluster, cluster.ok('PUT', `agent/${path}`)));
    });
    await cluster.sleep(1000);
    await cluster.stop(node);
    await Promise.all(load);
    expect(Math.max(...durations)).toBeLessThan(2000);
  }),
);

test('pinned services stay, and do not delay the stop', () =>
  withoutClients(async (cluster) => {
    const node = followerOf(cluster);
    for (const id of [...idsOf(9), 'locked', 'target']) await place(cluster, node, id);
    await place(cluster, node, 'addressless', { Address: '' });
    await place(cluster, node, 'alias', { Check: { AliasService: 'target' } });
    await cluster.ok('PUT', 'session/create', {
      via: node,
      body: { Node: node, Checks: ['service:locked'] },
    });
    expect(await durationOf(cluster, cluster.agent(node).local.handOver())).toBeLessThan(200);
    expect(await servicesOn(cluster, node)).toEqual(['addressless', 'alias', 'locked', 'target']);
    expect(await cluster.ok('GET', 'session/list')).toHaveLength(1);
  }));

test('one handover moves 3,000 services at a round trip of 40 ms', { tags: ['long'] }, () =>
  withoutClients(async (cluster) => {
    const node = followerOf(cluster);
    await inParallel(idsOf(3000), 100, (id) => place(cluster, node, id));
    cluster.links.weather = { ...HEALTHY_NETWORK, minDelayMs: 20, maxDelayMs: 20 };
    await cluster.agent(node).local.handOver();
    expect((await servicesOn(cluster, node)).length).toBe(0);
  }),
);

test('the handover is brief with a leader that has just died, and skipped without one', () =>
  withoutClients(async (cluster) => {
    const node = followerOf(cluster);
    await place(cluster, node, 'web');
    for (const other of SERVERS) if (other !== node) cluster.kill(other);
    expect(await durationOf(cluster, cluster.agent(node).local.handOver())).toBeLessThan(2600);
    await cluster.sleep(10_000);
    expect(await durationOf(cluster, cluster.agent(node).local.handOver())).toBe(0);
  }));

test('a maintenance request outlasts the loss of its connection', () =>
  SecuredCluster.run(async (cluster) => {
    await place(cluster, 'client1', 'web');
    cluster.agent('client1').host.pause(500);
    const response = cluster.call('PUT', 'agent/service/maintenance/web?enable=true');
    await cluster.sleep(200);
    cluster.closeConnections('gateway', 'client1');
    expect(await response).toMatchObject({ status: 200 });
    expect(await cluster.ok('GET', 'health/service/web?passing')).toEqual([]);
  }));

test.each([3000, 9000])("requests for a dead agent's services outlast a stall of %i ms", (stallMs) =>
  SecuredCluster.run(async (cluster) => {
    for (const id of idsOf(3)) await place(cluster, 'client1', id);
    cluster.kill('client1');
    for (const node of SERVERS) cluster.agent(node).host.pause(stallMs);
    await cluster.sleep(stallMs - 2900);
    const paths = [
      'check/pass/service:web0',
      'service/maintenance/web1?enable=true',
      'service/deregister/web2',
    ];
    const responses = await Promise.all(paths.map((path) => cluster.call('PUT', `agent/${path}`)));
    expect(responses.map(({ status, text }) => `${status}${text}`)).toEqual(['200', '200', '200']);
  }),
);

test('the lookup ends at the deadline, and at once in an outage that is older', () =>
  SecuredCluster.run(
    async (cluster) => {
      for (const node of SERVERS) cluster.kill(node);
      const heartbeat = async () =>
        expect((await cluster.call('PUT', 'agent/check/pass/none')).status).toBe(503);
      expect(await durationOf(cluster, heartbeat())).toSatisfy((ms) => ms >= 10_000 && ms < 20_000);
      await cluster.sleep(2000);
      expect(await durationOf(cluster, heartbeat())).toBeLessThan(5000);
    },
    undefined,
    { gatewaySettings: { GATEWAY_RETRY_DEADLINE: '10s' } },
  ));
