/**
 * Deregistrations through a gateway while the instance's agent is absent.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { headerOf } from '../../../gateway/http/message.ts';
import { SecuredCluster } from './cluster.ts';
import { createTeams } from './teams.ts';

const HOME = 'client1';
const PEERS = ['server1', 'server2', 'server3', 'client2', 'gateway'];
const Checks = ['one', 'two'].map((CheckID) => ({ CheckID, TTL: '1h', Status: 'passing' }));
const WEB = { Name: 'a-web', Port: 80, Checks };

/** Cuts the agent off until it counts as dead, runs `meanwhile`, and returns what remains after its return. */
async function remaining(meanwhile, afterwards = async () => {}) {
  let result = {};
  await SecuredCluster.run(async (cluster) => {
    const token = (await createTeams(cluster)).a.SecretID;
    const put = (path, call = {}) => cluster.call('PUT', path, { token, ...call });
    const register = (via, body = WEB) => cluster.ok('PUT', 'agent/service/register', { token, via, body });
    await register(HOME);
    const links = PEERS.map((peer) => [cluster.ipOf(HOME), cluster.ipOf(peer)]).flatMap((link) => [
      link,
      link.toReversed(),
    ]);
    for (const link of links) cluster.links.cut(...link);
    await cluster.sleep(30_000);
    await meanwhile({ cluster, put, register });
    for (const link of links) cluster.links.heal(...link);
    await cluster.sleep(200_000);
    await afterwards({ cluster, put, register });
    const listed = await cluster.ok('GET', 'health/service/a-web');
    result = {
      catalog: listed.map(({ Node }) => Node.Node).sort(),
      agent: Object.keys(await cluster.ok('GET', 'agent/checks', { via: HOME })),
    };
  });
  return result;
}

const GONE = { catalog: [], agent: [] };
const KEPT = { catalog: [HOME], agent: ['one', 'two'] };
const DEREGISTER = 'agent/service/deregister/a-web';

describe('when its agent returns', () => {
  test('a deregistered service is dropped, although a check of it has changed meanwhile', async () => {
    const result = await remaining(async ({ put }) => {
      const { headers, status } = await put(DEREGISTER);
      expect([status, headerOf(headers, 'x-proconsul-warning')]).toEqual([
        200,
        expect.stringContaining('unless their configuration files define it'),
      ]);
      await put('agent/check/fail/one', { via: HOME });
    });
    expect(result).toEqual(GONE);
  });

  test('a deregistered check is dropped, and its service stays', async () => {
    expect(await remaining(({ put }) => put('agent/check/deregister/one'))).toEqual({
      ...KEPT,
      agent: ['two'],
    });
  });

  test('a newer registration at that agent stays, also after a restore of the removal', async () => {
    let archive = new Uint8Array();
    const result = await remaining(
      async ({ cluster, put, register }) => {
        await put(DEREGISTER);
        archive = await cluster.save();
        await register(HOME);
      },
      async ({ cluster }) => {
        await cluster.restore(archive);
        await cluster.sleep(200_000);
      },
    );
    expect(result).toEqual(KEPT);
  });

  test('the removal outlasts a restore', async () => {
    const result = await remaining(async ({ cluster, put }) => {
      await put(DEREGISTER);
      await cluster.restore(await cluster.save());
    });
    expect(result).toEqual(GONE);
  });

  test("the removal outlasts the node's entry", async () => {
    const result = await remaining(async ({ cluster, put }) => {
      await put(DEREGISTER);
      await cluster.ok('PUT', 'catalog/deregister', { body: { Node: HOME } });
    });
    expect(result).toEqual(GONE);
  });

  test('a removal that names it spares a live namesake', async () => {
    const result = await remaining(async ({ put, register }) => {
      await register('client2');
      expect((await put(DEREGISTER)).status).toBe(400);
      expect((await put(DEREGISTER, { headers: ['X-Proconsul-Node', HOME] })).status).toBe(200);
    });
    expect(result).toEqual({ catalog: ['client2'], agent: [] });
  });

  test('an entry that was removed from the catalog returns, whatever headers the client sent', async () => {
    const [body, headers] = [{ Node: HOME, ServiceID: 'a-web' }, ['X-Proconsul-Final', '1']];
    expect(await remaining(({ put }) => put('catalog/deregister', { body, headers }))).toEqual(KEPT);
  });

  test("another host's registration of the ID has not deleted its instance", async () => {
    const body = { ID: 'a-web', Name: 'a-web', Address: '192.0.2.9' };
    const { agent, catalog } = await remaining(({ register }) => register('gateway', body));
    expect([agent, catalog.length]).toEqual([KEPT.agent, 2]);
  });
});

test('an agent that only the gateway cannot reach drops its copy of a deregistered instance', () =>
  SecuredCluster.run(async (cluster) => {
    const body = { Name: 'web', Address: '192.0.2.1', Port: 80 };
    for (const via of [HOME, 'client2']) await cluster.ok('PUT', 'agent/service/register', { via, body });
    cluster.links.cut(cluster.ipOf('gateway'), cluster.ipOf(HOME));
    await cluster.ok('PUT', 'agent/service/deregister/web');
    await cluster.sleep(200_000);
    expect(await cluster.ok('GET', 'catalog/service/web')).toEqual([]);
    expect(await cluster.ok('GET', 'agent/services', { via: HOME })).toEqual({});
  }));
