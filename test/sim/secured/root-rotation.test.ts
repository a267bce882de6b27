/** The Connect root's automatic rotation with a cut link and after a restore. */

import { expect, test } from 'vitest';
import { NODES, SERVERS, SecuredCluster } from './cluster.ts';

const LONG = { tags: ['long'] };
const OPTIONS = { hasAllFeatures: true, agentSettings: { caConfig: { RootCertTTL: '3m' } } };

/** Expects every agent and the gateway to serve an unexpired root. @returns its ID */
async function activeRoot(cluster, except?) {
  const ids = {};
  for (const via of [...NODES, 'gateway'].filter((each) => each !== except)) {
    const { Roots } = await cluster.ok('GET', 'agent/connect/ca/roots', { via });
    const { ID, NotAfter } = Roots.find(({ Active }) => Active);
    expect(Date.parse(NotAfter), via).toBeGreaterThan(cluster.clock.nowMs());
    ids[via] = ID;
  }
  expect(new Set(Object.values(ids)).size, JSON.stringify(ids)).toBe(1);
  return ids.gateway;
}

test.each(['follower', 'client1', 'gateway'])(
  'the root rotates in time with %s cut from the leader',
  LONG,
  (end) =>
    SecuredCluster.run(
      async (cluster) => {
        const first = await activeRoot(cluster);
        const [{ NotAfter }] = (await cluster.ok('GET', 'connect/ca/roots')).Roots;
        const leader = SERVERS.find((node) => cluster.agent(node).server.isLeader());
        const other = end === 'follower' ? SERVERS.find((node) => node !== leader) : end;
        cluster.links.cut(cluster.ipOf(leader), cluster.ipOf(other));
        await cluster.sleep(Date.parse(NotAfter) - cluster.clock.nowMs() - 20_000);
        const second = await activeRoot(cluster, end === 'follower' && other);
        expect(second).not.toBe(first);
        if (end !== 'follower') return;
        const { headers } = await cluster.call('GET', 'agent/connect/ca/roots', { via: other });
        expect(headers.join()).toContain('X-Consul-Knownleader,false');
        cluster.links.heal(cluster.ipOf(leader), cluster.ipOf(other));
        await cluster.sleep(30_000);
        expect(await activeRoot(cluster)).toBe(second);
      },
      undefined,
      OPTIONS,
    ),
);

test('a restored root that has expired is replaced', LONG, () =>
  SecuredCluster.run(
    async (cluster) => {
      const archive = await cluster.save();
      await cluster.sleep(190_000);
      const beforeRestore = await activeRoot(cluster);
      await cluster.restore(archive);
      await cluster.sleep(5000);
      expect(await activeRoot(cluster)).not.toBe(beforeRestore);
    },
    undefined,
    OPTIONS,
  ),
);
