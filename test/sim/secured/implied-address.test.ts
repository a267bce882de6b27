/** Floating services without an address, which must never resolve to whichever agent has them. */

import { expect, test } from 'vitest';
import { createHttpLookups } from '../../../gateway/cache/dns-lookups.ts';
import { planServices } from '../../../shared/apply/plan.ts';
import { mergeInstances } from '../../../shared/apply/registry.ts';
import { resolverOf } from '../../../shared/dns/testing/example-catalog.ts';
import { sendQuery } from '../../../shared/dns/testing/fake-catalog.ts';
import { SecuredCluster } from './cluster.ts';

const REGISTER = 'agent/service/register';
const Check = { TTL: '1h', Status: 'passing' };

/** The records of a query at a server, a client agent and a gateway. */
function answers(cluster, name, type) {
  const read = async (target) => {
    const { text, ...response } = await cluster.call('GET', target.slice('/v1/'.length));
    return { ...response, body: Buffer.from(text) };
  };
  const gateway = resolverOf(createHttpLookups({ read, token: '', maxCached: 1 }));
  return Promise.all(
    [cluster.agent('server1').dns, cluster.agent('client1').dns, gateway].map(async (resolver) => {
      const { additional, answers: records, rcode } = await sendQuery(resolver, `${name}.consul.`, type);
      expect(rcode).toBe('NOERROR');
      return [...records, ...additional].map((record) => record.split(' ').at(-1));
    }),
  );
}

test.each([
  ['drained', (cluster, via) => cluster.ok('PUT', 'agent/maintenance?enable=true', { via })],
  ['killed', (cluster, node) => cluster.kill(node)],
])('a port without an address keeps the machine that it meant, when its agent is %s', (_, evict) =>
  SecuredCluster.run(async (cluster) => {
    const body = { Name: 'web', Port: 80, Check };
    const entry = async () => (await cluster.ok('GET', 'health/service/web'))[0];
    // A cluster of several machines accepts it only as a restored service.
    await cluster.ok('PUT', `${REGISTER}?restored`, { body });
    const { Address, Node } = (await entry()).Node;
    await evict(cluster, Node);
    await cluster.eventually(async () => expect((await entry()).Node.Node).not.toBe(Node));
    await cluster.eventually(async () => expect(await cluster.resolve('web')).toEqual([Address]));

    const again = await cluster.call('PUT', REGISTER, { body: { ...body, Tags: ['again'] } });
    expect([again.status, again.text, again.headers.join()]).toEqual([
      200,
      '',
      expect.not.stringMatching(/warning/i),
    ]);
    await cluster.ok('PUT', REGISTER, { body });
    await cluster.sleep(70_000);
    expect((await entry()).Service.Address).toBe(Address);
    expect(await cluster.runDoctor('gateway')).not.toContain('floating-without-address');

    const registered = mergeInstances(await cluster.ok('GET', 'internal/proconsul/definitions'), []);
    const { Address: _stored, ...definition } = registered[0].Definition;
    expect(planServices([{ location: 'file', definition }], registered, { owner: '' }).steps).toEqual([]);

    expect((await cluster.call('PUT', REGISTER, { body: { Name: 'web' } })).status).toBe(400);
    await cluster.ok('PUT', REGISTER, { body: { ...body, ID: 'web', Address: '192.0.2.1' } });
    expect((await cluster.call('PUT', REGISTER, { body })).status).toBe(400);
  }),
);

test('an instance with neither address nor port has no records while it floats', () =>
  SecuredCluster.run(async (cluster) => {
    const body = { Name: 'monitor', Check };
    await cluster.ok('PUT', REGISTER, { body });
    await cluster.ok('POST', 'query', { body: { Name: 'monitor', Service: { Service: 'monitor' } } });
    await cluster.sleep(1000);
    for (const name of ['monitor.service', 'monitor.query'])
      for (const type of ['A', 'SRV']) expect(await answers(cluster, name, type)).toEqual([[], [], []]);
    expect(await cluster.runDoctor('gateway')).not.toContain('floating-without-address');

    const [{ Node }] = await cluster.ok('GET', 'health/service/monitor');
    await cluster.ok('PUT', REGISTER, { body, via: Node.Node });
    await cluster.sleep(2000);
    expect((await answers(cluster, 'monitor.service', 'A')).flat()).toEqual(Array(3).fill(Node.Address));
  }));
