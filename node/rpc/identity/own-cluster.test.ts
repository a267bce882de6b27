import { expect, test } from 'vitest';
import { formatIdentity, formatReport } from '../../../shared/cluster-identity.ts';
import { silentLogger } from '../../../shared/log.ts';
import { SeededRandom, SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { ClientCluster } from './client-cluster.ts';
import { decodeRecord, encodeRecord } from './identity-store.ts';
import { SURVEY_MS } from './own-cluster.ts';
import { ServerCluster } from './server-cluster.ts';

const OLD = { id: 'a'.repeat(16), createdMs: 1000, recoveries: 0, survivors: 0 };
const NEW = { ...OLD, id: 'b'.repeat(16), createdMs: 9000 };
const FORK = { ...OLD, recoveries: 1, survivors: 7 };
const random = new SeededRandom(1);
const hello = (identity, datacenter = 'dc1') => ({
  service: 'rpc',
  cluster: formatReport(identity),
  datacenter,
});
const peers = (...addresses: string[]) => addresses.map((address) => ({ id: address[0], address }));
const serverOf = (identity) => ({
  name: 's',
  address: 'h',
  status: 'alive',
  tags: {
    role: 'consul',
    dc: 'dc1',
    port: '1',
    build: '1.16.4',
    vsn: '2',
    pc_cluster: formatIdentity(identity),
  },
});

/** @param running the identities of the servers that respond, by address */
function optionsWith(running = {}, members = []) {
  // As 0.6.0 wrote it, with a last contact after the creation of NEW.
  let text = JSON.stringify({ identity: formatIdentity(OLD), aliveMs: 20_000, servers: ['old:1'] });
  const save = async (record) => {
    text = encodeRecord(record);
  };
  const lan = {
    members: () => members,
    peek: async () => ({ members: [serverOf(NEW)] }),
    join: async () => 1,
  };
  const probed = [];
  return {
    nodeName: 'n',
    datacenter: 'dc1',
    store: { load: async () => decodeRecord(text), save },
    lan: () => lan,
    probed,
    async probe(addresses) {
      probed.push(addresses);
      return [...addresses].flatMap((address) =>
        running[address] ? { address, identity: running[address], hasLeader: true } : [],
      );
    },
    env: { clock: new SimulatedClock(), random },
    log: silentLogger,
  };
}

async function loaded(Kind, options = optionsWith()) {
  const cluster = new Kind(options);
  await cluster.load();
  return cluster;
}

async function recovered(...attempts: string[][]): Promise<ServerCluster> {
  const options = optionsWith();
  let server: ServerCluster;
  for (const survivors of attempts) {
    server = await loaded(ServerCluster, options);
    await server.recover(peers(...survivors), []);
    server.applied(OLD);
  }
  return server;
}

test('a repeated recovery counts once, and is announced only once it is committed', async () => {
  const [one, two] = [await recovered(['a', 'c'], ['a', 'b']), await recovered(['b', 'a'])];
  expect(one.raftProblem('b', 'b', formatIdentity(two.raftIdentity))).toBeUndefined();
  expect(one.raftProblem('c', 'c', formatIdentity(OLD))).toContain(`${OLD.id}.1.`);
  expect([one.tag, one.greeting().cluster]).toEqual([undefined, 'empty']);
  one.applied(two.raftIdentity);
  expect(one.identity.recoveries).toBe(1);
});

test.each([
  [['a'], ['a']],
  [
    ['a:1', 'b:1'],
    ['a:2', 'b:2'],
  ],
])('separate recoveries with the same IDs refuse each other: %j and %j', async (first, second) => {
  const [one, two] = [await recovered(first), await recovered(second)];
  expect(one.raftProblem('b', 'b', formatIdentity(two.raftIdentity))).toContain('Raft peer b belongs to');
});

test("a recovery is refused only beside another leader of the server's own cluster", async () => {
  const recover = async (running) =>
    (await loaded(ServerCluster, optionsWith(running))).recover(peers('a:2', 'b:2'), peers('a:1', 'b:1'));
  await expect(recover({ 'a:1': OLD })).rejects.toThrow('refused to recover');
  await expect(recover({ 'b:2': OLD })).rejects.toThrow('refused to recover');
  await recover({ 'a:1': NEW, 'b:2': (await recovered(['a:2', 'b:2'])).raftIdentity });
});

test("an empty server announces a peer's recovery only once its log has it", () => {
  const server = new ServerCluster(optionsWith());
  expect(server.raftProblem('a', 'a', formatIdentity(FORK))).toBeUndefined();
  server.applied(OLD);
  expect(server.tag).toBeUndefined();
  server.applied(FORK);
  expect(server.identity).toEqual(FORK);
});

test('a server reports a fork while it runs, and a wrongly joined cluster only briefly', async () => {
  const running = { 'fork:1': FORK, 'other:1': NEW };
  const options = optionsWith(running);
  const server = await loaded(ServerCluster, options);
  const reportedAfter = async (ms: number) => {
    for (let passedMs = 0; passedMs < ms; passedMs += SURVEY_MS) {
      options.env.clock.advance(SURVEY_MS);
      await server.survey();
    }
    return server.foreignServers.map(({ address }) => address).sort();
  };
  for (const [address, identity] of Object.entries(running)) server.serverProblem(address, hello(identity));
  expect(await reportedAfter(1)).toEqual(['fork:1', 'other:1']);
  expect(await reportedAfter(150_000)).toEqual(['fork:1']);
  running['fork:1'] = OLD;
  expect(await reportedAfter(1)).toEqual([]);
  expect(server.recentRefusal).toBeUndefined();
});

test('the servers of another datacenter may have another ID', async () => {
  const server = await recovered(['a']);
  expect(server.serverProblem('h:1', hello(NEW, 'dc2'))).toBeUndefined();
  expect(server.serverProblem('h:1', hello(NEW))).toContain(NEW.id);
});

test.each([
  ['stays while a stored server responds', { 'h:1': NEW, 'old:1': OLD }, OLD],
  ['believes no gossip tag', {}, OLD],
  ['follows its only servers, whatever the clocks say', { 'h:1': NEW }, NEW],
])('a client %s', async (_, running, expected) => {
  const options = { ...optionsWith(running), joinAddresses: async () => ['h'] };
  const client = await loaded(ClientCluster, options);
  const surveyed = client.survey();
  await options.env.clock.advanceAsync(SURVEY_MS);
  await surveyed;
  expect(client.identity).toEqual(expected);
});

test('in a large pool, a client surveys nothing while all is well, and within 20 s once it is cut off', async () => {
  const options = optionsWith({}, Array(5000).fill(serverOf(OLD)));
  const client = await loaded(ClientCluster, options);
  const surveysIn20s = async () => {
    for (let ms = 0; ms < 20_000; ms += SURVEY_MS) await client.survey();
    return options.probed.length;
  };
  expect(await surveysIn20s()).toBe(0);
  client.contacted('unreachable');
  expect(await surveysIn20s()).toBeGreaterThan(0);
});

test.each(['', 'null', '{}', '{"identity":"x","aliveMs":1}'])('the record %j is damaged', (text) => {
  expect(() => decodeRecord(text)).toThrow();
});

test('a refusal across a recovery warns against moving a listed survivor', async () => {
  const survivor = await loaded(ServerCluster, optionsWith());
  const warns = (identity) =>
    survivor.raftProblem('b', 'b', formatIdentity(identity)).includes('recover it with the same file');
  expect([FORK, NEW].map(warns)).toEqual([true, false]);
});
