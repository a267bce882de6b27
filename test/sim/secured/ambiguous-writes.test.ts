/**
 * Writes through a gateway that could be meant for another host, and their innocent neighbours.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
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

test('services that already share a check ID can register again, and no third can join them', () =>
  SecuredCluster.run(async (cluster) => {
    const body = (ID) => ({ ID, Name: 'web', Address: '192.0.2.1', Check: { CheckID: 'up', TTL: '1h' } });
    // `cas` at an agent registers a floating service without a gateway.
    for (const via of ['client1', 'client2'])
      await cluster.ok('PUT', `${REGISTER}?cas=0`, { via, body: body(via) });
    for (const id of ['client1', 'client2']) await cluster.ok('PUT', REGISTER, { body: body(id) });
    expect((await cluster.call('PUT', REGISTER, { body: body('third') })).text).toMatch(/^Ambiguous write/);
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
