/** The leader as the virtual agent, with default-deny ACLs. `test/sim/instances` has the histories of absent agents. */

import { expect, test } from 'vitest';
import { CLIENTS, NODES, SERVERS, SecuredCluster } from './cluster.ts';
import { createTeams } from './teams.ts';

const Check = { TTL: '1h', Status: 'passing' };
const WEB = { ID: 'web-1', Name: 'a-web', Address: '192.0.2.1', Port: 80, Check };
const REGISTER = 'agent/service/register';

const leaderOf = (cluster) =>
  SERVERS.map((node) => cluster.agent(node).server).find((each) => each.isLeader());
const lastIndex = (cluster) => Number(leaderOf(cluster).stats().raft.last_log_index);
const nodesOf = async (cluster) =>
  (await cluster.ok('GET', 'catalog/service/a-web')).map(({ Node }) => Node).sort();

function cutOff(cluster, node) {
  const links = [...NODES, 'gateway']
    .filter((peer) => peer !== node)
    .map((peer) => [cluster.ipOf(node), cluster.ipOf(peer)])
    .flatMap((link) => [link, link.toReversed()]);
  for (const link of links) cluster.links.cut(...link);
  return () => {
    for (const link of links) cluster.links.heal(...link);
  };
}

test("another team's writes and anonymous ones are denied, and log nothing", () =>
  SecuredCluster.run(async (cluster) => {
    const teams = await createTeams(cluster);
    await cluster.ok('PUT', REGISTER, { token: teams.a.SecretID, body: WEB });
    await cluster.ok('PUT', REGISTER, {
      token: teams.a.SecretID,
      via: 'client1',
      body: { ...WEB, ID: 'web-2' },
    });
    await cluster.sleep(5000);
    const before = lastIndex(cluster);
    for (const token of [teams.b.SecretID, ''])
      for (const ID of ['web-1', 'web-2'])
        for (const [method, path, body] of [
          ['PUT', REGISTER, { ...WEB, ID, Name: 'b-web' }],
          ['PUT', REGISTER, { ...WEB, ID: 'new' }],
          ['PATCH', `agent/service/${ID}`, { Port: 81 }],
          ['PUT', `agent/service/maintenance/${ID}?enable=true`],
          ['PUT', `agent/service/deregister/${ID}`],
          ['PUT', 'agent/check/register', { Name: 'more', ServiceID: ID, ...Check }],
          ['PUT', `agent/check/deregister/service:${ID}`],
          ['PUT', `agent/check/fail/service:${ID}`],
        ])
          expect((await cluster.call(method, path, { token, body })).status, `${method} ${path}`).toBe(403);
    expect(lastIndex(cluster)).toBe(before);
  }));

test('a registration is one log entry, and the lists show it and its heartbeats at once', () =>
  SecuredCluster.run(async (cluster) => {
    // The first one opens the gateway's write session.
    await cluster.ok('PUT', REGISTER, { body: { Name: 'first' } });
    await cluster.sleep(5000);
    const before = lastIndex(cluster);
    await cluster.ok('PUT', REGISTER, { body: WEB });
    expect(await cluster.ok('GET', 'agent/services')).toHaveProperty('web-1');
    await cluster.sleep(1000);
    expect(lastIndex(cluster)).toBe(before + 1);
    for (const [verb, Status, Output] of [
      ['warn', 'warning', 'a'],
      ['warn', 'warning', 'b'],
      ['pass', 'passing', ''],
    ]) {
      await cluster.ok('PUT', `agent/check/${verb}/service:web-1?note=${Output}`);
      expect((await cluster.ok('GET', 'agent/checks'))['service:web-1']).toMatchObject({ Status, Output });
    }
  }));

test('simultaneous registrations of an ID leave one instance', () =>
  SecuredCluster.run(
    async (cluster) => {
      const vias = ['gateway', 'gateway2', 'gateway', 'gateway2'];
      await Promise.all(
        vias.map((via, i) => cluster.ok('PUT', REGISTER, { via, body: { ...WEB, Port: 80 + i } })),
      );
      expect(await nodesOf(cluster)).toHaveLength(1);
    },
    undefined,
    { hasSecondGateway: true },
  ));

test('the record of a replaced instance ends when its agent has dropped it, and the ID can return there', () =>
  SecuredCluster.run(async (cluster) => {
    await cluster.ok('PUT', REGISTER, { via: 'client1', body: WEB });
    const heal = cutOff(cluster, 'client1');
    await cluster.sleep(30_000);
    await cluster.ok('PUT', REGISTER, { body: { ...WEB, Address: '192.0.2.2' } });
    heal();
    await cluster.sleep(30_000);
    expect(cluster.agent('client1').local.ownDefinition('web-1')).toBeUndefined();
    cluster.kill('client2');
    await cluster.sleep(30_000);
    expect(await cluster.ok('GET', 'health/service/a-web?passing')).toMatchObject([
      { Node: { Node: 'client1' }, Service: { Address: '192.0.2.2' } },
    ]);
  }));

test('an agent declines a placement whose ID it has itself, and both instances stay', () =>
  SecuredCluster.run(async (cluster) => {
    await cluster.ok('PUT', REGISTER, { body: WEB });
    const [assigned] = await nodesOf(cluster);
    await cluster.ok('PUT', 'agent/service/deregister/web-1');
    await cluster.sleep(1000);
    // The agent has its own before it hears of the placement.
    for (const server of SERVERS) cluster.links.cut(cluster.ipOf(server), cluster.ipOf(assigned));
    await cluster.ok('PUT', REGISTER, { body: WEB });
    expect(await nodesOf(cluster)).toEqual([assigned]);
    const own = cluster.call('PUT', REGISTER, { via: assigned, body: { ...WEB, Address: '192.0.2.2' } });
    await cluster.sleep(1500);
    for (const server of SERVERS) cluster.links.heal(cluster.ipOf(server), cluster.ipOf(assigned));
    expect((await own).status).toBe(200);
    await cluster.sleep(60_000);
    expect(await nodesOf(cluster)).toEqual(CLIENTS);
  }));
