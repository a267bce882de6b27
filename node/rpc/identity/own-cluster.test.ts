import { expect, test } from 'vitest';
import { formatIdentity, formatReport } from '../../../shared/cluster-identity.ts';
import { silentLogger } from '../../../shared/log.ts';
import { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { ClientCluster } from './client-cluster.ts';
import { decodeRecord, encodeRecord } from './identity-store.ts';
import { ServerCluster } from './server-cluster.ts';

const OLD = { id: 'a'.repeat(16), createdMs: 1000, recoveries: 0, survivors: 0 };
const NEW = { ...OLD, id: 'b'.repeat(16), createdMs: 9000 };
const hello = (identity, aliveMs, datacenter = 'dc1') => ({
  service: 'rpc',
  cluster: formatReport({ identity, aliveMs }),
  datacenter,
});

function optionsWith(members = []) {
  let text = encodeRecord({ identity: OLD, aliveMs: 5000 });
  const save = async (record) => {
    text = encodeRecord(record);
  };
  const store = { load: async () => decodeRecord(text), save };
  return {
    nodeName: 'n',
    datacenter: 'dc1',
    store,
    members: () => members,
    clock: new SimulatedClock(),
    log: silentLogger,
  };
}

async function recovered(...attempts: string[][]): Promise<ServerCluster> {
  const options = optionsWith();
  let server: ServerCluster;
  for (const survivors of attempts) {
    server = new ServerCluster(options);
    await server.load();
    await server.recover(survivors);
    server.applied(OLD);
  }
  return server;
}

test('a repeated recovery counts once, and is announced only once it is committed', async () => {
  const [one, two] = [await recovered(['a', 'c'], ['a', 'b']), await recovered(['b', 'a'])];
  expect(one.raftProblem('b', formatIdentity(two.raftIdentity))).toBeUndefined();
  expect(one.raftProblem('c', formatIdentity(OLD))).toContain('(recovery 1.');
  expect(one.identity).toEqual(OLD);
  one.applied(two.raftIdentity);
  expect(one.identity.recoveries).toBe(1);
});

test('survivors that were recovered separately refuse each other', async () => {
  const [one, two] = [await recovered(['a']), await recovered(['b'])];
  expect(one.raftProblem('b', formatIdentity(two.raftIdentity))).toContain('Raft peer b belongs to');
});

test('the servers of another datacenter may have another ID', async () => {
  const server = await recovered(['a']);
  expect(server.serverProblem('h:1', hello(NEW, 9000, 'dc2'))).toBeUndefined();
  expect(server.serverProblem('h:1', hello(NEW, 9000))).toContain(NEW.id);
});

test('a client follows a newer cluster only once its own server is gone', async () => {
  const tags = { role: 'consul', port: '8300', build: '1.16.4', vsn: '2', pc_cluster: formatIdentity(OLD) };
  const client = new ClientCluster(optionsWith([{ name: 's', address: '10.0.0.1', status: 'alive', tags }]));
  await client.load();
  client.greeted('10.0.0.2:8300', hello(NEW, 9000));
  expect(client.identity).toEqual(OLD);
  client.missed('10.0.0.1:8300');
  client.greeted('10.0.0.2:8300', hello(NEW, 9000));
  expect(client.identity).toEqual(NEW);
});

test.each(['', 'null', '{}', '{"identity":"x","aliveMs":1}'])('the record %j is damaged', (text) => {
  expect(() => decodeRecord(text)).toThrow();
});
