import { expect, test } from 'vitest';
import { sendQuery } from '../../../shared/dns/testing/fake-catalog.ts';
import { SecuredCluster } from './cluster.ts';

test('a port above 65535 is refused, and a stored one can be edited but gets no SRV record', () =>
  SecuredCluster.run(async (cluster) => {
    const refusal = { status: 400, text: expect.stringContaining('91000 is not a port') };
    const body = { Name: 'web', Address: '192.0.2.1', Port: 91_000 };
    for (const via of ['gateway', 'client1'])
      expect(await cluster.call('PUT', 'agent/service/register', { via, body })).toMatchObject(refusal);
    const node = { Node: 'external', Address: '192.0.2.1' };
    const Service = { ID: 'web', Service: 'web', Port: 91_000 };
    const register = () => cluster.call('PUT', 'catalog/register', { body: { ...node, Service } });
    expect(await register()).toMatchObject(refusal);

    // A transaction stands in for an earlier release.
    const ops = [
      { Node: { Verb: 'set', Node: node } },
      { Service: { Verb: 'set', Node: node.Node, Service } },
    ];
    await cluster.ok('PUT', 'txn', { body: ops });
    expect(await register()).toMatchObject({ status: 200 });
    await cluster.eventually(async () => expect(await cluster.resolve('web')).toEqual(['192.0.2.1']));
    expect((await sendQuery(cluster.agent('server1').dns, 'web.service.consul.', 'SRV')).answers).toEqual([]);
  }));

test.each([
  'health/service/consul?sameness-group=a',
  'health/service/consul?sg=a',
  'prometheus/sd?service=consul&sameness-group=a',
])('%s does not return local instances', (path) =>
  SecuredCluster.run(async (cluster) => {
    expect(await cluster.call('GET', path)).toMatchObject({
      status: 400,
      text: expect.stringContaining('Sameness groups'),
    });
  }),
);
