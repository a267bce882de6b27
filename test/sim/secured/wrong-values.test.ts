import { expect, test } from 'vitest';
import { decodeBytes } from '../../../node/http/routes/parts.ts';
import { catalogRegister } from '../../../node/rpc/endpoints.ts';
import { sendQuery } from '../../../shared/dns/testing/fake-catalog.ts';
import { CatalogRegistration } from '../../../shared/model/catalog.ts';
import { MANAGEMENT, SecuredCluster } from './cluster.ts';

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
    const transact = (Verb) =>
      cluster.call('PUT', 'txn', {
        body: [{ Node: { Verb: 'set', Node: node } }, { Service: { Verb, Node: node.Node, Service } }],
      });
    for (const verb of ['set', 'cas']) expect(await transact(verb)).toMatchObject(refusal);

    // An agent of an earlier release passes the port on to the servers.
    const { Token: _, ...stored } = decodeBytes(
      Buffer.from(JSON.stringify({ ...node, Service })),
      CatalogRegistration,
    );
    await cluster
      .agent('server1')
      .server.write(catalogRegister, stored, { datacenter: '', token: MANAGEMENT });
    expect([(await register()).status, (await transact('set')).status]).toEqual([200, 200]);
    await cluster.eventually(async () => expect(await cluster.resolve('web')).toEqual(['192.0.2.1']));
    expect((await sendQuery(cluster.agent('server1').dns, 'web.service.consul.', 'SRV')).answers).toEqual([]);
    expect(await transact('delete')).toMatchObject({ status: 200 });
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
