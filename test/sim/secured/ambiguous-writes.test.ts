/**
 * Writes through a gateway that could be meant for another host, and their innocent neighbours.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { SecuredCluster } from './cluster.ts';

const REGISTER = 'agent/service/register';

test("a dead namesake does not stop a live instance's heartbeats, but makes its removal ambiguous", () =>
  SecuredCluster.run(async (cluster) => {
    for (const via of ['client1', 'client2'])
      await cluster.ok('PUT', REGISTER, { via, body: { Name: 'web', Port: 80, Check: { TTL: '1h' } } });
    await cluster.sleep(1000);
    expect((await cluster.call('PUT', 'agent/check/pass/service:web')).status).toBe(400);
    cluster.kill('client2');
    await cluster.sleep(20_000);
    await cluster.ok('PUT', 'agent/check/pass/service:web');
    await cluster.sleep(1000);
    expect(await cluster.resolve('web')).toEqual([cluster.ipOf('client1')]);
    expect((await cluster.call('PUT', 'agent/service/deregister/web')).text).toMatch(/client2 \(dead\)/);
    expect((await cluster.call('PUT', 'agent/maintenance?enable=true')).text).toMatch(/client2 \(dead\)/);
  }));

test.each(['gateway', 'client1'])(
  "heartbeats from one address stop passing a check of %s once a second agent has the check's ID",
  (via) =>
    SecuredCluster.run(async (cluster) => {
      const body = (Address) => ({ Name: 'web', Address, Check: { TTL: '1h' } });
      const beat = async () => (await cluster.call('PUT', 'agent/check/pass/service:web')).status;
      await cluster.ok('PUT', REGISTER, { via, body: body('192.0.2.1') });
      await cluster.sleep(3000);
      expect(await beat()).toBe(200);
      const [{ Node }] = await cluster.ok('GET', 'catalog/service/web');
      const other = Node === 'client1' ? 'client2' : 'client1';
      await cluster.ok('PUT', REGISTER, { via: other, body: body('192.0.2.2') });
      await cluster.sleep(1500);
      expect(await beat()).toBe(400);
      await cluster.ok('PUT', 'agent/service/deregister/web', { via: other });
      await cluster.sleep(1000);
      expect(await beat()).toBe(200);
    }),
);

test('services that already share a check ID can register again, and a third gets a derived one', () =>
  SecuredCluster.run(async (cluster) => {
    const body = (ID) => ({ ID, Name: 'web', Address: '192.0.2.1', Check: { CheckID: 'up', TTL: '1h' } });
    // `cas` at an agent registers a floating service without a gateway.
    for (const via of ['client1', 'client2'])
      await cluster.ok('PUT', `${REGISTER}?cas=0`, { via, body: body(via) });
    for (const id of ['client1', 'client2']) await cluster.ok('PUT', REGISTER, { body: body(id) });
    await cluster.ok('PUT', REGISTER, { body: body('third') });
    const ids = (await cluster.ok('GET', 'health/checks/web')).map(({ CheckID }) => CheckID);
    expect(ids.sort()).toEqual(['up', 'up', 'up@third']);
  }));

test('a cluster session cannot rely on serfHealth alone', () =>
  SecuredCluster.run(async (cluster) => {
    const create = async (body, via = 'gateway') =>
      (await cluster.call('PUT', 'session/create', { via, body })).status;
    await cluster.ok('PUT', REGISTER, { body: { Name: 'web', Check: { TTL: '1h', Status: 'passing' } } });
    const serf = ['serfHealth'];
    for (const body of [{ Checks: serf }, { NodeChecks: ['SERFHEALTH'], TTL: '0s' }])
      expect(await create(body)).toBe(400);
    expect(await cluster.ok('GET', 'session/list')).toEqual([]);
    for (const body of [
      {},
      { Name: 'tutorial' },
      { Checks: [], NodeChecks: serf },
      { Checks: serf, TTL: '15s' },
      { Checks: serf, Node: 'client1' },
      { Checks: [...serf, 'service:web'] },
      { NodeChecks: serf, ServiceChecks: [{ ID: 'service:web' }] },
    ])
      expect([body, await create(body)]).toEqual([body, 200]);
    expect(await create({ Checks: serf }, 'client1')).toBe(200);
  }));

const addressesOf = async (cluster) =>
  (await cluster.ok('GET', 'catalog/service/api')).map(({ ServiceAddress }) => ServiceAddress).sort();

describe.each(['gateway', 'client1'])('a registration without ID, if the first was made at %s,', (via) => {
  const at = (Address, rest = {}) => ({ Name: 'api', Address, Port: 80, Check: { TTL: '30s' }, ...rest });
  const run = (scenario) =>
    SecuredCluster.run(async (cluster) => {
      await cluster.ok('PUT', REGISTER, { via, body: at('2001:db8::1') });
      const register = async (body) => (await cluster.call('PUT', REGISTER, { body })).status;
      await scenario(cluster, register);
    });

  test('adds another host, whatever the first does', () =>
    run(async (cluster, register) => {
      await cluster.ok('PUT', 'agent/service/maintenance/api?enable=true');
      for (const ID of [undefined, '', null]) expect(await register(at('192.0.2.2', { ID }))).toBe(200);
      expect(await addressesOf(cluster)).toEqual(['192.0.2.2', '2001:db8::1']);
    }));

  test('may change its port or spell its address differently, and an ID replaces or adds', () =>
    run(async (cluster, register) => {
      expect(await register(at('2001:DB8:0::1', { Port: 81 }))).toBe(200);
      for (const ID of ['api', 'api-2']) expect(await register(at('192.0.2.2', { ID }))).toBe(200);
      expect(await cluster.ok('GET', 'catalog/service/api')).toHaveLength(2);
    }));

  test('adds another host while the gateway cannot reach the agent', () =>
    run(async (cluster, register) => {
      const [{ Node }] = await cluster.ok('GET', 'catalog/service/api');
      cluster.links.cut(cluster.ipOf('gateway'), cluster.ipOf(Node));
      expect(await register(at('192.0.2.2'))).toBe(200);
      expect(await addressesOf(cluster)).toEqual(['192.0.2.2', '2001:db8::1']);
    }));
});

test('two hosts that register without ID at once, at two gateways, both stay', () =>
  SecuredCluster.run(
    async (cluster) => {
      const responses = await Promise.all(
        ['gateway', 'gateway2'].map((via, i) =>
          cluster.call('PUT', REGISTER, {
            via,
            body: { Name: 'api', Address: `192.0.2.${i + 1}`, Check: { TTL: '1h' } },
          }),
        ),
      );
      expect(responses.map(({ status }) => status).sort()).toEqual([200, 200]);
      expect(await addressesOf(cluster)).toEqual(['192.0.2.1', '192.0.2.2']);
    },
    undefined,
    { hasSecondGateway: true },
  ));

test("a registration without ID replaces a dead agent's instance that has no check", () =>
  SecuredCluster.run(async (cluster) => {
    await cluster.ok('PUT', REGISTER, { via: 'client1', body: { Name: 'api', Port: 80 } });
    const body = { Name: 'api', Address: '192.0.2.2', Port: 80 };
    cluster.kill('client1');
    await cluster.sleep(20_000);
    await cluster.ok('PUT', REGISTER, { body });
    expect(await addressesOf(cluster)).toEqual(['192.0.2.2']);
  }));
