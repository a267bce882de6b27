/**
 * Deregistrations through a gateway while the instance's agent is absent.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { headerOf } from '../../../gateway/http/message.ts';
import { HTTP_PORT } from '../world/http.ts';
import { GATEWAY_TOKEN, NODES, SecuredCluster } from './cluster.ts';
import { createTeams } from './teams.ts';

const HOME = 'client1';
const Checks = ['one', 'two'].map((CheckID) => ({ CheckID, TTL: '1h', Status: 'passing' }));
const WEB = { Name: 'a-web', Port: 80, Checks };

const linksOf = (cluster, node) =>
  [...NODES, 'gateway']
    .filter((peer) => peer !== node)
    .map((peer) => [cluster.ipOf(node), cluster.ipOf(peer)])
    .flatMap((link) => [link, link.toReversed()]);

/** Cuts the agent off until it counts as dead, runs `meanwhile`, and returns what remains after its return. */
async function remaining(meanwhile, afterwards = async () => {}) {
  let result = {};
  await SecuredCluster.run(async (cluster) => {
    const token = (await createTeams(cluster)).a.SecretID;
    const put = (path, call = {}) => cluster.call('PUT', path, { token, ...call });
    const register = (via, body = WEB) => cluster.ok('PUT', 'agent/service/register', { token, via, body });
    await register(HOME);
    const links = linksOf(cluster, HOME);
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

  test.each([
    ['a chosen ID has replaced its instance', { ID: 'a-web' }, 1],
    ['a default ID has not', {}, 2],
  ])("another host's registration of %s", async (_, fields, count) => {
    const body = { ...fields, Name: 'a-web', Address: '192.0.2.9' };
    const { agent, catalog } = await remaining(({ register }) => register('gateway', body));
    expect([agent, catalog.length]).toEqual([count === 1 ? [] : KEPT.agent, count]);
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

test.each([
  ['all respond', ''],
  ['include one that has never responded', `,http://alias:${HTTP_PORT}`],
])('a live agent is not taken for dead by a gateway without a token whose agents %s', (_, more) =>
  SecuredCluster.run(async (cluster) => {
    await cluster.ok('PUT', 'agent/service/register', { via: HOME, body: WEB });
    cluster.gateway('gateway').end();
    cluster
      .gateway('gateway')
      .boot({ GATEWAY_NODES: `http://${cluster.ipOf('server1')}:${HTTP_PORT}${more}` });
    await cluster.sleep(10_000);
    for (const path of [DEREGISTER, 'agent/check/deregister/one'])
      expect((await cluster.call('PUT', path, { headers: ['X-Proconsul-Node', HOME] })).status).toBe(404);
    expect(await cluster.ok('GET', 'health/checks/a-web')).toHaveLength(2);
  }),
);

describe('while its agent has left', () => {
  const AT = { Address: '192.0.2.1' };
  const named = (node) => ({ headers: ['X-Proconsul-Node', node] });

  /** Returns the agents that still have something after their return. `meanwhile` makes them leave. */
  async function remainingAfterLeave(meanwhile) {
    let result = {};
    await SecuredCluster.run(async (cluster) => {
      const teams = await createTeams(cluster);
      const token = teams.a.SecretID;
      const put = async (path, call = {}) => (await cluster.call('PUT', path, { token, ...call })).status;
      const register = (via, body = WEB) => cluster.ok('PUT', 'agent/service/register', { token, via, body });
      const links: string[][] = [];
      // A simulated agent keeps its services only while it runs.
      const leave = async (node) => {
        await cluster.sleep(5000);
        for (const link of linksOf(cluster, node)) links.push(link);
        for (const link of links) cluster.links.cut(...link);
        await cluster.sleep(30_000);
        await cluster.ok('PUT', `agent/force-leave/${node}`, { via: 'server1' });
        await cluster.eventually(async () =>
          expect(await cluster.ok('GET', `catalog/node/${node}`)).toBeNull(),
        );
        await cluster.sleep(5000);
      };
      await meanwhile({ cluster, leave, put, register, teams });
      for (const link of links) cluster.links.heal(...link);
      await cluster.sleep(200_000);
      const checks = await cluster.ok('GET', 'health/checks/a-web');
      result = checks.map(({ CheckID, Node }) => `${Node} ${CheckID}`).sort();
    });
    return result;
  }
  const allOf = (node) => [`${node} one`, `${node} two`];

  test('a service that nobody deregisters returns', async () => {
    const result = await remainingAfterLeave(async ({ leave, put, register, teams }) => {
      await register(HOME);
      await leave(HOME);
      expect(await put(DEREGISTER, { token: teams.b.SecretID })).not.toBe(200);
      expect(await put('agent/service/deregister/other')).toBe(404);
    });
    expect(result).toEqual(allOf(HOME));
  });

  test('a deregistered service is dropped, also after a restore', async () => {
    const result = await remainingAfterLeave(async ({ cluster, leave, put, register }) => {
      await register(HOME);
      await leave(HOME);
      await cluster.restore(await cluster.save());
      expect([await put(DEREGISTER), await put(DEREGISTER)]).toEqual([200, 404]);
    });
    expect(result).toEqual([]);
  });

  test('a seed that the pool does not list is not taken for an old agent', () =>
    remainingAfterLeave(async ({ cluster, leave, register }) => {
      await register(HOME);
      await leave(HOME);
      const GATEWAY_NODES = `http://${cluster.ipOf('server1')}:${HTTP_PORT},http://alias:${HTTP_PORT}`;
      cluster.gateway('gateway').end();
      cluster.gateway('gateway').boot({ GATEWAY_NODES, GATEWAY_TOKEN });
      await cluster.sleep(10_000);
      const { headers } = await cluster.call('PUT', DEREGISTER);
      expect(headerOf(headers, 'x-proconsul-warning')).toContain('They drop the service');
    }));

  test('a deregistered check is dropped, and its service stays', async () => {
    const result = await remainingAfterLeave(async ({ leave, put, register }) => {
      await register(HOME);
      await leave(HOME);
      expect(await put('agent/check/deregister/one')).toBe(200);
    });
    expect(result).toEqual([`${HOME} two`]);
  });

  describe('through a gateway without a token', () => {
    async function dropToken(cluster) {
      cluster.gateway('gateway').end();
      cluster.gateway('gateway').boot({});
      await cluster.sleep(10_000);
    }

    test.each([
      ['service', DEREGISTER, []],
      ['check', 'agent/check/deregister/one', [`${HOME} two`]],
    ])('a deregistered %s is dropped', async (_, path, kept) => {
      const result = await remainingAfterLeave(async ({ cluster, leave, register, teams }) => {
        await register(HOME);
        await leave(HOME);
        await dropToken(cluster);
        const { headers, status } = await cluster.call('PUT', path, { token: teams.a.SecretID });
        expect([status, headerOf(headers, 'x-proconsul-warning')]).toEqual([
          200,
          expect.stringContaining('unless their configuration files define it'),
        ]);
      });
      expect(result).toEqual(kept);
    });

    test('a removal that names it works while an agent of the gateway has the ID', async () => {
      const result = await remainingAfterLeave(async ({ cluster, leave, put, register }) => {
        for (const node of [HOME, 'server2']) await register(node);
        await leave(HOME);
        await dropToken(cluster);
        expect([await put(DEREGISTER), await put(DEREGISTER, named(HOME))]).toEqual([400, 200]);
      });
      expect(result).toEqual(allOf('server2'));
    });

    test('the request has to name the agent while another has the ID', async () => {
      const result = await remainingAfterLeave(async ({ cluster, leave, put, register }) => {
        for (const node of [HOME, 'client2']) await register(node);
        await leave(HOME);
        await dropToken(cluster);
        expect([await put(DEREGISTER), await put(DEREGISTER, named(HOME))]).toEqual([404, 200]);
      });
      expect(result).toEqual(allOf('client2'));
    });
  });

  test('its copy of an instance that has registered again is dropped too', async () => {
    const result = await remainingAfterLeave(async ({ leave, put, register }) => {
      await register(HOME, { ...WEB, ...AT });
      await leave(HOME);
      await register('gateway', { ...WEB, ...AT });
      expect(await put(DEREGISTER)).toBe(200);
    });
    expect(result).toEqual([]);
  });

  test("another host's repeated deregistration spares it", async () => {
    const result = await remainingAfterLeave(async ({ leave, put, register }) => {
      for (const node of [HOME, 'client2']) await register(node);
      await leave(HOME);
      expect([await put(DEREGISTER, named('client2')), await put(DEREGISTER)]).toEqual([200, 404]);
    });
    expect(result).toEqual(allOf(HOME));
  });

  test("a write that names no agent spares another host's instance", async () => {
    const result = await remainingAfterLeave(async ({ cluster, leave, put, register }) => {
      for (const node of [HOME, 'client2']) await register(node);
      await leave(HOME);
      expect((await cluster.call('PUT', DEREGISTER)).text).toMatch(
        /X-Proconsul-Node.*client1 \(left\).*client2/s,
      );
      expect([
        await put('agent/service/maintenance/a-web?enable=true'),
        await put('agent/check/deregister/one'),
        (await cluster.call('PATCH', 'agent/service/a-web?add-tag=a')).status,
        await put(DEREGISTER, named(HOME)),
      ]).toEqual([400, 400, 400, 200]);
    });
    expect(result).toEqual(allOf('client2'));
  });

  test('a service that has moved can be deregistered from its new address', () =>
    remainingAfterLeave(async ({ cluster, leave, put, register }) => {
      await register(HOME);
      await leave(HOME);
      // The simulated clients run on the gateway's machine.
      await register('gateway', { ...WEB, Address: cluster.ipOf('gateway') });
      expect(await put(DEREGISTER)).toBe(200);
    }));

  test("its node's address needs node:read", () =>
    remainingAfterLeave(async ({ cluster, leave, register }) => {
      await register(HOME);
      await leave(HOME);
      const body = { Name: 'only-web', Rules: 'service "a-web" { policy = "read" }' };
      const Policies = [{ ID: (await cluster.ok('PUT', 'acl/policy', { body })).ID }];
      const token = (await cluster.ok('PUT', 'acl/token', { body: { Policies } })).SecretID;
      const departed = async (call) =>
        (await cluster.ok('GET', 'internal/proconsul/holders/service/a-web', call)).Departed;
      expect(await departed({})).toMatchObject([{ Address: cluster.ipOf(HOME) }]);
      expect(await departed({ token })).toMatchObject([{ Address: '' }]);
    }));

  test('of two such agents, the request has to name one', async () => {
    const result = await remainingAfterLeave(async ({ leave, put, register }) => {
      for (const node of [HOME, 'client2']) await register(node);
      for (const node of [HOME, 'client2']) await leave(node);
      const statuses = [{}, named('nobody'), named(HOME), {}];
      for (const [i, call] of statuses.entries()) statuses[i] = await put(DEREGISTER, call);
      expect(statuses).toEqual([404, 404, 200, 404]);
    });
    expect(result).toEqual(allOf('client2'));
  });
});
