/**
 * Silences the link between the gateway and one agent of the simulated secured cluster.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { SERVERS, SecuredCluster } from './cluster.ts';

/** Packets are delayed instead of dropped, so an abandoned request still arrives in the end. */
const DELAY_MS = 40_000;
const DIRECTIONS = ['requests', 'responses'];

function silence(cluster: SecuredCluster, node: string, direction: string): void {
  const ends = [cluster.ipOf('gateway'), cluster.ipOf(node)];
  const [from, to] = direction === 'requests' ? ends : ends.reverse();
  cluster.links.clog(from, to, DELAY_MS);
}

async function durationOf(cluster: SecuredCluster, work: Promise<unknown>): Promise<number> {
  const startMs = cluster.nowMs;
  await work;
  return cluster.nowMs - startMs;
}

const leaderOf = (cluster: SecuredCluster) => SERVERS.find((node) => cluster.agent(node).server.isLeader());

describe.each(DIRECTIONS)('when the %s between the gateway and an agent stop arriving', (direction) => {
  test.each(['first', 'second'])('its %s write reaches the leader by another route, once', (which) =>
    SecuredCluster.run(async (cluster) => {
      if (which === 'second') await cluster.ok('PUT', 'kv/other', { body: 1 });
      const via = leaderOf(cluster);
      silence(cluster, via, direction);
      // A second application would fail the check-and-set.
      const write = cluster.ok('PUT', 'kv/key?cas=0', { body: 1 });
      expect(await durationOf(cluster, write)).toBeLessThan(3000);
      expect(await write).toBe(true);
      await cluster.ok('DELETE', 'kv/key', { via });
      await cluster.sleep(3 * DELAY_MS);
      expect((await cluster.call('GET', 'kv/key', { via })).status).toBe(404);
    }),
  );

  const register = (cluster, Port) =>
    cluster.ok('PUT', 'agent/service/register', { body: { Name: 'web', Address: '192.0.2.1', Port } });
  const deregister = (cluster) => cluster.ok('PUT', 'agent/service/deregister/web');
  const instances = async (cluster) =>
    (await cluster.ok('GET', 'catalog/service/web')).map(({ Node, ServicePort }) => [Node, ServicePort]);

  /** Silences the agent that the gateway chooses for the service. */
  const withSilentOwner = (isRegistered: boolean, scenario) =>
    SecuredCluster.run(async (cluster) => {
      await register(cluster, 1);
      const [[owner]] = await instances(cluster);
      if (!isRegistered) await deregister(cluster);
      silence(cluster, owner, direction);
      await scenario(cluster, owner);
    });

  test('a service is updated where it is, and the late request does not undo a later update', () =>
    withSilentOwner(true, async (cluster, owner) => {
      for (const port of [2, 3]) {
        expect(await durationOf(cluster, register(cluster, port))).toBeLessThan(2200);
        expect(await instances(cluster)).toEqual([[owner, port]]);
      }
      await cluster.sleep(3 * DELAY_MS);
      expect(await instances(cluster)).toEqual([[owner, 3]]);
    }));

  test('a new service is registered once', () =>
    withSilentOwner(false, async (cluster) => {
      expect(await durationOf(cluster, register(cluster, 2))).toBeLessThan(2200);
      await cluster.sleep(3 * DELAY_MS);
      expect(await instances(cluster)).toEqual([[expect.any(String), 2]]);
    }));

  test('a service is deregistered, and the late request does not remove its successor', () =>
    withSilentOwner(true, async (cluster) => {
      expect(await durationOf(cluster, deregister(cluster))).toBeLessThan(2200);
      expect(await instances(cluster)).toEqual([]);
      await register(cluster, 2);
      await cluster.sleep(3 * DELAY_MS);
      expect(await instances(cluster)).toEqual([[expect.any(String), 2]]);
    }));
});

test('an agent-local service is not duplicated when its agent responds late', () =>
  SecuredCluster.run(async (cluster) => {
    await cluster.ok('PUT', 'agent/service/register', { via: 'client1', body: { Name: 'web', Port: 1 } });
    cluster.links.clog(cluster.ipOf('client1'), cluster.ipOf('gateway'), 5000);
    await cluster.ok('PUT', 'agent/service/register', { body: { Name: 'web', Port: 2 } });
    expect(await cluster.ok('GET', 'catalog/service/web')).toMatchObject([
      { Node: 'client1', ServicePort: 2 },
    ]);
  }));

test.each([5000, 25_000, 45_000, 80_000, 110_000])(
  'an agent is in use within 10 s after a cut of %i ms',
  (cutMs) =>
    SecuredCluster.run(async (cluster) => {
      await cluster.ok('PUT', 'agent/service/register', { via: 'client1', body: { Name: 'web' } });
      const missing = async () => !('client1/web' in (await cluster.ok('GET', 'agent/definitions')));
      const link = [cluster.ipOf('gateway'), cluster.ipOf('client1')];
      cluster.links.cut(...link);
      expect(await missing()).toBe(true);
      await cluster.sleep(cutMs);
      cluster.links.heal(...link);
      await cluster.sleep(10_000);
      expect(await missing()).toBe(false);
    }),
);
