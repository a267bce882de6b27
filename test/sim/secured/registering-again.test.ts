/**
 * The cases of a repeated registration that the comparison in `test/sim/timers` cannot reach.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import { critical, passing } from '../../../node/agent/checks/types.ts';
import { CLIENTS, SERVERS, SecuredCluster } from './cluster.ts';
import { createTeams } from './teams.ts';

const TTL = { TTL: '40s', Status: 'passing' };
const REMOVAL = { DeregisterCriticalServiceAfter: '1m' };

const register = (cluster, check, via = 'gateway', query = '') =>
  cluster.ok('PUT', `agent/service/register${query}`, {
    via,
    body: {
      Name: 'a-web',
      Address: via === 'gateway' ? '192.0.2.1' : '',
      Port: 80,
      Check: { CheckID: 'c', ...check },
    },
  });
const checkOf = async (cluster) => (await cluster.ok('GET', 'health/checks/a-web', { via: 'server1' }))[0];

test.each(['gateway', 'client1'])(
  'at %s, 40 ms from the servers, an unchanged registration keeps a lock and wakes no watcher',
  (via) =>
    SecuredCluster.run(async (cluster) => {
      for (const server of SERVERS)
        for (const other of [...CLIENTS, 'gateway'])
          cluster.links.clog(cluster.ipOf(other), cluster.ipOf(server), 40);
      await register(cluster, TTL, via);
      const { ID } = await cluster.ok('PUT', 'session/create', { via, body: { Checks: ['c'] } });
      const { ModifyIndex } = await checkOf(cluster);
      const woken = cluster.ok('GET', `health/service/a-web?index=${ModifyIndex}`);
      await cluster.sleep(30_000);
      await register(cluster, TTL, via);
      expect(await Promise.race([woken, cluster.sleep(30_000)])).toBeUndefined();
      expect(await cluster.ok('GET', `session/info/${ID}`)).toHaveLength(1);
      expect((await woken)[0].Checks).toContainEqual(expect.objectContaining({ Status: 'critical' }));
    }),
);

test('a relayed registration renews the TTL once, also after a restore', () =>
  SecuredCluster.run(async (cluster) => {
    await register(cluster, TTL);
    await cluster.restore(await cluster.save());
    const { Node } = await checkOf(cluster);
    cluster.links.cut(cluster.ipOf('gateway'), cluster.ipOf(Node));
    for (let round = 0; round < 3; round++) {
      await register(cluster, TTL);
      await cluster.sleep(25_000);
    }
    expect(await checkOf(cluster)).toMatchObject({ Node, Status: 'passing' });
    await cluster.ok('PATCH', 'agent/service/a-web?add-tag=x', { via: Node });
    await cluster.sleep(20_000);
    expect(await checkOf(cluster)).toMatchObject({ Node, Status: 'critical' });
  }));

test('an edit of a floating service renews no TTL, and a removal delay that it adds starts then', () =>
  SecuredCluster.run(async (cluster) => {
    const edit = async (check) => {
      const [{ Version }] = await cluster.ok('GET', 'internal/proconsul/definitions');
      await register(cluster, check, 'gateway', `?cas=${Version}`);
    };
    await register(cluster, TTL);
    await cluster.sleep(30_000);
    await edit(TTL);
    await cluster.sleep(15_000);
    expect(await checkOf(cluster)).toMatchObject({ Status: 'critical' });
    await cluster.sleep(60_000);
    await edit({ ...TTL, ...REMOVAL });
    await cluster.sleep(55_000);
    expect(await checkOf(cluster)).toBeDefined();
  }));

test.each([
  ['gateway', TTL],
  ['client1', TTL],
  ['gateway', { AliasService: 'a-gone' }],
])('at %s, a crashed instance with %j that registers once more is removed later', (via, check) => {
  let result = passing('');
  return SecuredCluster.run(
    async (cluster) => {
      await register(cluster, { ...check, ...REMOVAL }, via);
      await cluster.call('PUT', 'agent/check/pass/c?watch-port', { via });
      await cluster.sleep(1000);
      result = { ...critical('refused'), isRefused: true };
      await cluster.ok('PUT', 'agent/service/recheck/a-web?hold=closed', { via });
      await cluster.sleep(5000);
      expect(await checkOf(cluster)).toMatchObject({ Status: 'critical' });
      await cluster.sleep(45_000);
      await register(cluster, { ...check, ...REMOVAL }, via);
      await cluster.sleep(55_000);
      expect(await checkOf(cluster)).toBeDefined();
      await cluster.sleep(85_000);
      expect(await checkOf(cluster)).toBeUndefined();
    },
    undefined,
    { probe: () => async () => result },
  );
});

test('a wait for a content hash outlasts a move, and ends on time', () =>
  SecuredCluster.run(async (cluster) => {
    await register(cluster, { TTL: '1h' });
    const { ContentHash } = await cluster.ok('GET', 'agent/service/a-web');
    const { Node } = await checkOf(cluster);
    const endMs = cluster.nowMs + 70_000;
    const waited = cluster.call('GET', `agent/service/a-web?hash=${ContentHash}&wait=70s`);
    await cluster.sleep(44_000);
    await cluster.ok('PUT', 'agent/maintenance?enable=true', { via: Node });
    expect(await waited).toMatchObject({ status: 200 });
    expect(Math.abs(cluster.nowMs - endMs)).toBeLessThan(5000);
    expect((await checkOf(cluster)).Node).not.toBe(Node);
  }));

test("a check of an unknown service gets 404, and a held request's end after a removal logs nothing", () => {
  const lines = [];
  return SecuredCluster.run(
    async (cluster) => {
      const token = (await createTeams(cluster)).a.SecretID;
      const add = (via, ServiceID) =>
        cluster.call('PUT', 'agent/check/register', { via, token, body: { Name: 'c', ServiceID, ...TTL } });
      for (const via of ['gateway', 'client1'])
        expect
          .soft(await add(via, 'a-web'))
          .toMatchObject({ status: 404, text: 'ServiceID "a-web" does not exist' });
      expect(await add('client1', '')).toMatchObject({ status: 403 });
      await cluster.call('PUT', 'agent/service/recheck/removed?hold=closed');
      await cluster.call('PUT', 'agent/service/recheck/mistyped');
      expect(lines.filter((line) => line.includes('no agent has'))).toEqual([
        expect.stringContaining('mistyped'),
      ]);
    },
    (line) => lines.push(line),
  );
});

test.each(['gateway', 'client1'])(
  'at %s, a new header applies, and failures count across registrations',
  (via) =>
    SecuredCluster.run(
      async (cluster) => {
        const check = { HTTP: 'http://192.0.2.1/', Interval: '5s', FailuresBeforeCritical: 4 };
        const statuses = [];
        for (const key of ['right', 'wrong', 'wrong']) {
          await register(cluster, { ...check, Header: { Key: [key] } }, via);
          await cluster.sleep(12_000);
          statuses.push((await checkOf(cluster)).Status);
        }
        expect(statuses).toEqual(['passing', 'passing', 'critical']);
      },
      undefined,
      {
        probe:
          (_, { Header }) =>
          async () =>
            (Header.Key[0] === 'right' ? passing : critical)('response'),
      },
    ),
);
