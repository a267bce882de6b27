import { afterAll, afterEach, describe, expect, test, vi } from 'vitest';
import { sleep } from '../../shared/env.ts';
import { eventually, eventuallyHolds } from '../../shared/testing/eventually.ts';
import { RaftDriver } from '../raft/driver/raft-driver.ts';
import type { NodeId } from '../raft/types.ts';
import type { Backend, ReadOptions } from '../rpc/backend.ts';
import { ConnectionPool } from '../rpc/connection-pool.ts';
import {
  catalogListDatacenters,
  catalogRegister,
  healthNodeChecks,
  healthServiceNodes,
  historySearch,
  type KvApplyArgs,
  kvApply,
  kvGet,
  operatorRaftConfiguration,
  operatorRaftRemovePeer,
  operatorServerHealth,
  sessionCreate,
  sessionList,
  sessionRenew,
  statusLeader,
  statusPeers,
} from '../rpc/endpoints.ts';
import { requestOf } from '../rpc/messages.ts';
import { type RpcNetwork, tcpNetwork } from '../rpc/network.ts';
import { wholeText } from '../rpc/testing/read-body.ts';
import { notLeader } from './leadership.ts';
import { localOperations } from './local-endpoints.ts';
import { FakeLan, fakeMember, serverTags } from './testing/fake-gossip.ts';
import { healthArgs, sessionArgs } from './testing/samples.ts';
import { TestCluster, type TestServer } from './testing/test-cluster.ts';

const HERE = { datacenter: '', token: '' };
const DEFAULT: ReadOptions = { ...HERE, consistency: 'default' };
const STALE: ReadOptions = { ...HERE, consistency: 'stale' };
const CONSISTENT: ReadOptions = { ...HERE, consistency: 'consistent' };

let cluster = new TestCluster();
afterEach(async () => {
  await cluster.stop();
  cluster = new TestCluster();
});

function put(backend: Backend, key: string, value: string): Promise<boolean> {
  const args: KvApplyArgs = { verb: 'set', key, value: Buffer.from(value), flags: 0, index: 0, session: '' };
  return backend.write(kvApply, args, HERE);
}

/** Retries a write whose outcome is unknown. Setting a key is idempotent. */
async function putWithRetry(backend: Backend, key: string, value: string): Promise<boolean> {
  return eventually(() =>
    put(backend, key, value).catch((error: unknown) => {
      expect(error).toMatchObject({ code: 'outcome-unknown', applied: 'unknown' });
      return undefined;
    }),
  );
}

async function get(backend: Backend, key: string, options = DEFAULT): Promise<string | undefined> {
  const { value } = await backend.read(kvGet, { key }, options);
  const text = value[0]?.Value;
  return typeof text === 'string' ? Buffer.from(text, 'base64').toString() : undefined;
}

function registration(node: string) {
  return {
    Datacenter: '',
    ID: '',
    Node: node,
    Address: '10.0.0.9',
    TaggedAddresses: null,
    NodeMeta: null,
    Service: null,
    Check: null,
    Checks: null,
    SkipNodeUpdate: false,
  };
}

describe('one server', () => {
  test('bootstraps, registers itself and serves requests', async () => {
    const { server, id, port } = await cluster.addServer('n1', { bootstrap: true });
    expect(await put(server, 'a', '1')).toBe(true);
    expect(await get(server, 'a')).toBe('1');
    expect(await get(server, 'a', CONSISTENT)).toBe('1');
    const consul = await eventually(async () => {
      const args = healthArgs('consul', { passingOnly: true });
      const { value } = await server.read(healthServiceNodes, args, DEFAULT);
      return value[0];
    });
    expect(consul.Service).toMatchObject({
      ID: 'consul',
      Port: port,
      Meta: { non_voter: 'false', raft_version: '3' },
    });
    expect((await server.read(statusLeader, {}, DEFAULT)).value).toBe(`127.0.0.1:${port}`);
    expect((await server.read(statusPeers, {}, DEFAULT)).value).toEqual([`127.0.0.1:${port}`]);
    expect((await server.read(catalogListDatacenters, {}, { ...DEFAULT, datacenter: 'x' })).value).toEqual([
      'dc1',
    ]);
    expect((await server.read(operatorRaftConfiguration, {}, DEFAULT)).value.Servers).toMatchObject([
      {
        ID: id,
        Node: 'n1',
        Address: `127.0.0.1:${port}`,
        Leader: true,
        ProtocolVersion: '3',
        Voter: true,
        LastIndex: expect.any(Number),
      },
    ]);
    expect(server.stats()).toMatchObject({
      consul: { leader: 'true', known_datacenters: '1', leader_addr: `127.0.0.1:${port}` },
      raft: { state: 'Leader', num_peers: '0', last_contact: '0' },
    });
    expect(cluster.lan.fired).toEqual(['consul:new-leader']);
    expect(cluster.lines).toContain('[INFO]  agent.server: cluster leadership acquired');
  });

  test('without bootstrap, requests fail with no leader after the hold timeout', async () => {
    const { server } = await cluster.addServer('n1', { rpcHoldTimeoutMs: 60 });
    await expect(put(server, 'a', '1')).rejects.toMatchObject({
      message: 'No cluster leader',
      applied: 'no',
    });
    await expect(get(server, 'a')).rejects.toMatchObject({ message: 'No cluster leader', status: 500 });
    await expect(get(server, 'a', STALE)).rejects.toMatchObject({ message: 'No cluster leader' });
    expect(server.readLocal(kvGet, { key: 'a' }, '')).toBeUndefined();
    expect((await server.read(statusLeader, {}, DEFAULT)).value).toBe('');
    expect((await server.read(statusPeers, {}, DEFAULT)).value).toEqual([]);
  });

  test('a write that comes before the election waits for it', async () => {
    const { server } = await cluster.addServer('n1');
    const write = put(server, 'early', '1');
    await server.raft.bootstrap([
      { id: cluster.servers[0]?.id as never, address: server.rpcAddress(), isVoter: true },
    ]);
    expect(await write).toBe(true);
  });

  test('a failed datacenter that only another server knows is unreachable, not unknown', async () => {
    const wan = new FakeLan();
    wan.set({ ...fakeMember('far.dc2', { ...serverTags('far', 1), dc: 'dc2' }), status: 'failed' });
    await cluster.addServer('n1', { bootstrap: true, wan: wan.pool('n1.dc1') });
    const { server: added } = await cluster.addServer('n2');
    const codeOf = (datacenter) => get(added, 'a', { ...STALE, datacenter }).catch(({ code }) => code);
    await eventuallyHolds(async () => expect(await codeOf('dc2')).toBe('no-servers'));
    expect(await codeOf('dc9')).toBe('no-path-to-datacenter');
  });

  test('unknown datacenters and bad requests', async () => {
    const { server } = await cluster.addServer('n1', { bootstrap: true });
    await expect(get(server, 'a', { ...DEFAULT, datacenter: 'dc9' })).rejects.toThrow(
      'No path to datacenter',
    );
    await expect(server.write(operatorRaftRemovePeer, { id: 'x', address: '' }, HERE)).rejects.toThrow(
      'id "x" was not found in the Raft configuration',
    );
    await expect(
      server.write(operatorRaftRemovePeer, { id: '', address: '127.0.0.1:1' }, HERE),
    ).rejects.toThrow('address "127.0.0.1:1" was not found in the Raft configuration');
  });

  test('restores end blocking queries, sessions are renewed without logging', async () => {
    const { server } = await cluster.addServer('n1', { bootstrap: true });
    await server.write(catalogRegister, registration('web-1'), HERE);
    const session = await server.write(
      sessionCreate,
      {
        Name: 's',
        Node: 'web-1',
        LockDelay: 0,
        Behavior: 'release',
        TTL: '10s',
        NodeChecks: [],
        ServiceChecks: null,
      },
      HERE,
    );
    const before = server.raft.status().lastLogIndex;
    const renewed = await server.write(sessionRenew, { id: session }, HERE);
    expect(renewed.map(({ ID }) => ID)).toEqual([session]);
    expect(server.raft.status().lastLogIndex).toBe(before);
    expect(
      await server.write(sessionRenew, { id: session.replace(/^./, '0').replace(/.$/, '1') }, HERE),
    ).toEqual([]);
  });

  test.each([
    ['finds no session if the expiry commits', true, 0],
    ['succeeds if the expiry fails', false, 1],
  ])('a renewal during the expiry of its session %s', async (_, commits, found) => {
    const { server } = await cluster.addServer('n1', { bootstrap: true, sessionTtlMinMs: 20 });
    await server.write(catalogRegister, registration('web-1'), HERE);
    const [proposed, decided] = [Promise.withResolvers(), Promise.withResolvers()];
    const propose = server.raft.propose.bind(server.raft);
    vi.spyOn(server.raft, 'propose').mockImplementation(async (data) => {
      if (!Buffer.from(data).includes('session-destroy')) return propose(data);
      proposed.resolve();
      await decided.promise;
      if (!commits) throw notLeader();
      return propose(data);
    });
    const id = await server.write(sessionCreate, sessionArgs('web-1', { TTL: '50ms', NodeChecks: [] }), HERE);
    await proposed.promise;
    const renewal = server.write(sessionRenew, { id }, HERE);
    await new Promise(setImmediate);
    decided.resolve();
    expect(await renewal).toHaveLength(found);
  });

  test('a server that has lost leadership while it resolved the token does not report a session as missing', async () => {
    const { run } = localOperations({ duties: () => undefined }).find(
      ({ name }) => name === sessionRenew.name,
    );
    await expect(run({ id: 's' })).rejects.toMatchObject({ code: 'not-leader' });
  });

  test('an unrenewed session expires after twice its TTL', async () => {
    const { server } = await cluster.addServer('n1', { bootstrap: true, sessionTtlMinMs: 20 });
    await server.write(catalogRegister, registration('web-1'), HERE);
    await server.write(
      sessionCreate,
      {
        Name: '',
        Node: 'web-1',
        LockDelay: 0,
        Behavior: 'release',
        TTL: '50ms',
        NodeChecks: [],
        ServiceChecks: null,
      },
      HERE,
    );
    expect((await server.read(sessionList, {}, DEFAULT)).value).toHaveLength(1);
    await eventually(async () => (await server.read(sessionList, {}, DEFAULT)).value.length === 0);
  });
});

describe('three servers', () => {
  test('discover each other, and followers forward reads and writes', async () => {
    await cluster.startThree();
    expect(cluster.lines.some((line) => line.includes('Found expected number of peers'))).toBe(true);
    const leader = await cluster.leader();
    const follower = await cluster.follower();
    expect(await put(follower.server, 'a', '<1>')).toBe(true);
    expect(await get(follower.server, 'a')).toBe('<1>');
    expect(await get(leader.server, 'a')).toBe('<1>');
    expect(await get(follower.server, 'a', CONSISTENT)).toBe('<1>');
    const json = { ...DEFAULT, pretty: true };
    const [here, there] = await Promise.all([
      leader.server.readJson(kvGet, { key: 'a' }, json),
      follower.server.readJson(kvGet, { key: 'a' }, json),
    ]);
    expect(await wholeText(here.body)).toEqual(await wholeText(there.body));
    expect(there.meta).toEqual(here.meta);
    expect((await follower.server.read(statusPeers, {}, DEFAULT)).value).toHaveLength(3);
    const peers = (await follower.server.read(operatorRaftConfiguration, {}, DEFAULT)).value.Servers;
    expect(peers.map(({ Node, Voter }) => [Node, Voter]).sort()).toEqual([
      ['n1', true],
      ['n2', true],
      ['n3', true],
    ]);
  });

  test('errors of the leader carry the prefix on a follower and on a client, once', async () => {
    await cluster.startThree();
    const bad = { ...registration(''), Address: '' };
    const leader = await cluster.leader();
    const follower = await cluster.follower();
    const client = cluster.addClient('c1');
    const texts = await Promise.all(
      [leader.server, follower.server, client].map((backend) =>
        backend.write(catalogRegister, bad, HERE).catch((error: Error) => error.message),
      ),
    );
    expect(texts).toEqual(
      [
        'Must provide node and address',
        'rpc error making call: Must provide node and address',
        'rpc error making call: Must provide node and address',
      ].map((text) => expect.stringMatching(new RegExp(`^${text.replace(' and address', '')}`))),
    );
  });

  test('stale reads are served locally', async () => {
    await cluster.startThree();
    const follower = await cluster.follower();
    await put(follower.server, 'a', '1');
    await eventually(async () => (await get(follower.server, 'a', STALE)) === '1');
    const { meta } = await follower.server.read(kvGet, { key: 'a' }, STALE);
    expect(meta.knownLeader).toBe(true);
    expect(meta.lastContactMs).toBeLessThan(5000);
    expect(follower.server.readLocal(kvGet, { key: 'a' }, '')?.value).toHaveLength(1);
    const bounded = await follower.server.read(kvGet, { key: 'a' }, { ...STALE, maxStaleMs: 0 });
    expect(bounded.value).toHaveLength(1);
  });

  test('blocking queries through a follower and a client wake on a write elsewhere', async () => {
    await cluster.startThree();
    const leader = await cluster.leader();
    const follower = await cluster.follower();
    const client = cluster.addClient('c1');
    await put(leader.server, 'watched', 'old');
    const { meta } = await leader.server.read(kvGet, { key: 'watched' }, DEFAULT);
    const blocking = { ...DEFAULT, minIndex: meta.index, waitMs: 60_000 };
    const stale = { ...STALE, minIndex: meta.index, waitMs: 60_000 };
    await eventually(async () => (await get(follower.server, 'watched', STALE)) === 'old');
    const waiting = [
      get(leader.server, 'watched', blocking),
      get(follower.server, 'watched', blocking),
      get(follower.server, 'watched', stale),
      get(client, 'watched', blocking),
    ];
    const controller = new AbortController();
    const aborted = get(client, 'watched', { ...blocking, signal: controller.signal });
    await put(leader.server, 'other', 'x');
    controller.abort(new Error('left'));
    await expect(aborted).rejects.toThrow('left');
    await put(follower.server, 'watched', 'new');
    expect(await Promise.all(waiting)).toEqual(['new', 'new', 'new', 'new']);
  });

  test('writes and blocking queries survive the death of the leader', async () => {
    await cluster.startThree();
    const client = cluster.addClient('c1');
    await put(client, 'a', '1');
    const { meta } = await client.read(kvGet, { key: 'a' }, DEFAULT);
    const watch = get(client, 'a', { ...DEFAULT, minIndex: meta.index, waitMs: 60_000 });
    const leader = await cluster.leader();
    const survivor = await cluster.follower();
    const checksOfLeader = async () =>
      (await client.read(healthNodeChecks, { node: leader.name, filter: '' }, DEFAULT)).value;
    // A member that fails before it is registered never appears in the catalog.
    await eventually(async () => (await checksOfLeader()).length > 0);
    await cluster.kill(leader);
    expect(await putWithRetry(survivor.server, 'b', '2')).toBe(true);
    expect(await putWithRetry(client, 'a', '3')).toBe(true);
    expect(await watch).toBe('3');
    expect(await get(survivor.server, 'a')).toBe('3');
    const checks = await eventually(async () =>
      (await checksOfLeader()).find(({ Status }) => Status === 'critical'),
    );
    expect(checks.Output).toBe('Agent not live or unreachable');
  });

  test('all have the same history, including changes before the leader failed', async () => {
    await cluster.startThree();
    const dead = await cluster.leader();
    await putWithRetry(dead.server, 'before', '1');
    await cluster.kill(dead);
    const heir = await cluster.leader();
    await putWithRetry(heir.server, 'after', '2');
    const question = {
      service: '',
      node: '',
      key: '',
      kinds: ['key', 'leader'] as const,
      sinceMs: 0,
      untilMs: 0,
      limit: 100,
    };
    const ask = async (server: Backend, options: ReadOptions) =>
      (
        await server.read(
          historySearch,
          { ...question, kinds: [...question.kinds], term: '', cursor: '' },
          options,
        )
      ).value.Entries;
    const entries = await ask(heir.server, CONSISTENT);
    expect(entries.map(({ From, Key, To }) => Key ?? [From, To])).toEqual([
      'after',
      [dead.name, heir.name],
      'before',
      [undefined, dead.name],
    ]);
    const { server } = await cluster.follower();
    await eventually(async () => expect(await ask(server, STALE)).toEqual(entries));
  });

  test('a new server catches up, is promoted, and is removed after leaving', async () => {
    await cluster.startThree();
    const fourth = await cluster.addServer('n4');
    await put(fourth.server, 'a', '1');
    const leader = await cluster.leader();
    const voters = () => leader.server.raft.status().peers.filter(({ isVoter }) => isVoter).length;
    await eventually(() => voters() === 4);
    expect(cluster.lines.some((line) => line.includes('Promoting server to voter'))).toBe(true);
    await fourth.server.leave();
    await eventually(() => leader.server.raft.status().peers.length === 3);
    // A membership change takes effect on append, but the catalog is updated after it commits.
    const gone = '[INFO]  agent.server: deregistering member: member=n4 reason=left';
    await eventually(() => cluster.lines.includes(gone));
    await cluster.kill(fourth);
  });

  test('a read replica serves stale and consistent reads but does not count toward quorum', async () => {
    await cluster.startThree();
    const replica = await cluster.addServer('n4', { readReplica: true, rpcHoldTimeoutMs: 300 });
    const peers = () => replica.server.raft.status().peers;
    await eventually(() => peers().length === 4);
    await put(replica.server, 'a', '1');
    expect(await get(replica.server, 'a', CONSISTENT)).toBe('1');
    expect(await get(replica.server, 'a', STALE)).toBe('1');
    const leader = await cluster.leader();
    await eventually(async () => {
      const { value } = await leader.server.read(operatorServerHealth, {}, DEFAULT);
      return value.Healthy && value.Servers.length === 4;
    });
    const { value } = await replica.server.read(operatorServerHealth, {}, DEFAULT);
    expect(value.FailureTolerance).toBe(1);
    expect(value.Servers.filter(({ Voter }) => !Voter)).toMatchObject([{ Name: 'n4', ReadReplica: true }]);
    // Two of three voters are gone: a replica in their place would make a majority.
    for (const { server } of cluster.servers.slice(0, 2)) await server.stop();
    await expect(put(replica.server, 'a', '2')).rejects.toThrow();
    expect(await get(replica.server, 'a', STALE)).toBe('1');
  });

  test('a leader whose timers cannot fire stays in office while it reads from connections', async () => {
    // Timers wait, as they do during one long event loop turn.
    let starved: string | undefined;
    const waiting: (() => void)[] = [];
    const { clock } = cluster.env;
    for (const name of ['n1', 'n2', 'n3']) {
      const setTimer = (ms: number, fire: () => void) => {
        let isCancelled = false;
        const run = () => isCancelled || fire();
        const timer = clock.setTimer(ms, () => (starved === name ? waiting.push(run) : run()));
        return {
          cancel() {
            isCancelled = true;
            timer.cancel();
          },
        };
      };
      const own = { nowMs: () => clock.nowMs(), monotonicMs: () => clock.monotonicMs(), setTimer };
      await cluster.addServer(name, { bootstrapExpect: 3, env: { ...cluster.env, clock: own } });
    }
    await putWithRetry((await cluster.follower()).server, 'a', '1');
    const leader = await cluster.leader();
    const pool = new ConnectionPool(cluster.env);
    const { term } = leader.server.raft.status();
    starved = leader.name;
    try {
      for (const endMs = clock.monotonicMs() + 2000; clock.monotonicMs() < endMs;) {
        await pool.call(leader.server.rpcAddress(), requestOf('read', kvGet.name, { key: 'a' }, STALE));
        await sleep(clock, 10);
      }
      expect(cluster.servers.map(({ server }) => server.raft.status().term)).toEqual([term, term, term]);
    } finally {
      pool.close();
      starved = undefined;
      for (const run of waiting) run();
    }
  });

  test('a leaving leader transfers leadership', async () => {
    await cluster.startThree();
    const leader = await cluster.leader();
    await put(leader.server, 'a', '1');
    await leader.server.leave();
    await cluster.kill(leader);
    cluster.lan.setStatus(leader.name, 'left');
    const next = await cluster.leader();
    expect(await get(next.server, 'a')).toBe('1');
    await eventually(() => next.server.raft.status().peers.length === 2);
    expect(await put(next.server, 'b', '2')).toBe(true);
  });
});

test('a new leader does not re-add a leaving leader that gossip still shows alive', async () => {
  await cluster.startThree();
  const leader = await cluster.leader();
  // Run only the first step of the leave, so that the next leader starts before the rest.
  await leader.server.raft.changeMembership({ kind: 'remove', id: leader.id as NodeId });
  const next = await eventually(() =>
    cluster.servers.find(({ id, server }) => id !== leader.id && server.isLeader()),
  );
  // Members are reconciled in order, so all earlier ones are done once this one is.
  cluster.lan.set(fakeMember('c1', { role: 'node', dc: 'dc1' }));
  await eventually(() => cluster.lines.some((line) => line.endsWith('marking health alive: member=c1')));
  expect(next.server.raft.status().peers.map(({ id }) => id)).not.toContain(leader.id);
  expect(cluster.lines.filter((line) => line.includes('added raft peer'))).toEqual([]);
  await cluster.kill(leader);
});

describe('two datacenters', () => {
  const wan = new FakeLan();
  const far = new TestCluster();
  afterAll(() => far.stop());

  async function addDatacenter(lan: TestCluster, name: string, datacenter: string): Promise<TestServer> {
    const added = await lan.addServer(name, {
      bootstrap: true,
      datacenter,
      wan: wan.pool(`${name}.${datacenter}`),
    });
    wan.set(fakeMember(`${name}.${datacenter}`, { ...serverTags(added.id, added.port), dc: datacenter }));
    return added;
  }

  test('requests are forwarded to the other datacenter', async () => {
    const near = await addDatacenter(cluster, 'n1', 'dc1');
    const remote = await addDatacenter(far, 'm1', 'dc2');
    const there = { ...HERE, datacenter: 'dc2' };
    const args: KvApplyArgs = {
      verb: 'set',
      key: 'a',
      value: Buffer.from('2'),
      flags: 0,
      index: 0,
      session: '',
    };
    expect(await near.server.write(kvApply, args, there)).toBe(true);
    expect(await get(remote.server, 'a')).toBe('2');
    expect(await get(near.server, 'a')).toBeUndefined();
    expect(await get(near.server, 'a', { ...DEFAULT, ...there })).toBe('2');
    const client = cluster.addClient('c1');
    expect(await get(client, 'a', { ...STALE, ...there })).toBe('2');
    expect((await client.read(statusLeader, {}, { ...DEFAULT, ...there })).value).toBe(
      remote.server.rpcAddress(),
    );
    expect((await client.read(catalogListDatacenters, {}, DEFAULT)).value).toEqual(['dc1', 'dc2']);
    expect(near.server.stats().consul.known_datacenters).toBe('2');
    await expect(
      near.server.write(catalogRegister, { ...registration(''), Address: '' }, there),
    ).rejects.toThrow(/^rpc error making call: Must provide node/);
    await far.kill(remote);
    await expect(get(near.server, 'a', { ...DEFAULT, ...there })).rejects.toThrow(
      'Remote DC has no server currently reachable',
    );
  });
});

describe('client agents', () => {
  test('report that no servers are known', async () => {
    const client = cluster.addClient('c1');
    await expect(put(client, 'a', '1')).rejects.toMatchObject({
      message: 'No known Consul servers',
      applied: 'no',
    });
    expect(client.knownServers()).toBe(0);
  });

  test('fail over to another server', async () => {
    await cluster.startThree();
    const client = cluster.addClient('c1');
    expect(client.knownServers()).toBe(3);
    const follower = await cluster.follower();
    await follower.server.stop();
    const results = await Promise.all(
      Array.from({ length: 20 }, (_, n) => putWithRetry(client, `k${n}`, 'v')),
    );
    expect(results.every(Boolean)).toBe(true);
    await cluster.kill(follower);
  });

  test('members become nodes, failed ones critical, departed ones disappear', async () => {
    const { server } = await cluster.addServer('n1', { bootstrap: true });
    const client = cluster.addClient('c1');
    const status = async () => {
      const { value } = await client.read(healthNodeChecks, { node: 'c1', filter: '' }, DEFAULT);
      return value[0]?.Status ?? 'none';
    };
    await eventually(async () => (await status()) === 'passing');
    cluster.lan.setStatus('c1', 'failed');
    await eventually(async () => (await status()) === 'critical');
    cluster.lan.setStatus('c1', 'alive');
    await eventually(async () => (await status()) === 'passing');
    cluster.lan.set(fakeMember('stranger', { role: 'node', dc: 'dc2', id: 'x' }));
    cluster.lan.reap('c1');
    await eventually(async () => (await status()) === 'none');
    expect((await server.read(healthNodeChecks, { node: 'stranger', filter: '' }, DEFAULT)).value).toEqual(
      [],
    );
  });
});

test('followers elect a leader and forward writes while they cannot accept connections', async () => {
  let isAccepting = true;
  let established = 0;
  const network: RpcNetwork = {
    connect: (host, port) => {
      const socket = tcpNetwork.connect(host, port);
      return socket.once('data', () => {
        established++;
        socket.once('close', () => established--);
      });
    },
    listen: (host, port, accept) => tcpNetwork.listen(host, port, accept, () => isAccepting),
  };
  await cluster.startThree({ platform: { network, createRaft: (options) => new RaftDriver(options) } });
  // Each server has a Raft connection and an RPC connection to both others.
  await expect.poll(() => established).toBe(12);
  isAccepting = false;
  await cluster.kill(await cluster.leader());
  for (const { server } of cluster.servers) expect(await putWithRetry(server, 'a', '1')).toBe(true);
});
