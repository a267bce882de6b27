import { beforeEach, describe, expect, test } from 'vitest';
import { ConsulError } from '../../shared/errors.ts';
import { EXPIRED_REQUEST_ID } from '../../shared/http/request-id.ts';
import { expectSync } from '../../shared/testing/expect-sync.ts';
import { type SimulatedEnv, simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { Metrics } from '../lib/metrics.ts';
import type { NodeId, Term } from '../raft/types.ts';
import { ConnectionPool } from '../rpc/connection-pool.ts';
import type { RpcRequest } from '../rpc/messages.ts';
import { Store } from '../state/store.ts';
import { recordWrite } from '../state/writes/write-sessions.ts';
import { Datacenters } from './datacenters.ts';
import type { AnyReadHandler, AnyWriteHandler } from './handlers.ts';
import { Leadership } from './leadership.ts';
import { LevelGate } from './level-gate.ts';
import { ReadCache } from './reads/read-cache.ts';
import { type ReadCall, ReadPath } from './reads/read-path.ts';
import { Routing } from './routing.ts';
import { createServerMetrics } from './server-metrics.ts';
import { FakeLan } from './testing/fake-gossip.ts';
import { FakeRaft } from './testing/fake-raft.ts';
import { requestDigest } from './writes/idempotency.ts';
import { WritePath, type WritePathOptions } from './writes/write-path.ts';

const WRITE: AnyWriteHandler = {
  endpoint: { kind: 'write', name: 'Test.Write' },
  logs: [],
  command: () => ({ type: 'test' }),
};
const READ: AnyReadHandler = {
  endpoint: { kind: 'read', name: 'Test.Read' },
  query: () => ({ value: ['v'], indexOf: () => 7, topics: ['t'] }),
};
const READ_CALL: ReadCall = {
  kind: 'read',
  name: 'Test.Read',
  args: {},
  datacenter: '',
  token: '',
  consistency: 'default',
  maxStaleMs: undefined,
  minIndex: 0,
  waitMs: 0,
  pretty: false,
  isForwarded: false,
  traceparent: undefined,
  signal: undefined,
};
const WRITE_CALL: RpcRequest = { ...READ_CALL, kind: 'write', name: 'Test.Write' };

let env: SimulatedEnv;
let raft: FakeRaft;
let leadership: Leadership;
let writes: WritePath;
let writeOptions: WritePathOptions;
let reads: ReadPath;
let applied: string[];
let store: Store;

const SESSION = '0123456789abcdef';

beforeEach(() => {
  env = simulatedEnv(1);
  raft = new FakeRaft();
  leadership = new Leadership(raft, env);
  applied = [];
  store = new Store();
  const datacenter = 'dc1';
  const routing = new Routing({
    datacenter,
    leadership,
    datacenters: new Datacenters(datacenter, new FakeLan().pool('n1'), undefined, env),
    pool: new ConnectionPool(env),
    env,
    holdMs: 7000,
  });
  const shared = {
    raft,
    leadership,
    routing,
    env,
    metrics: createServerMetrics(new Metrics()),
    guard: undefined,
    homeRouter: undefined,
  };
  writeOptions = {
    ...shared,
    store,
    quota: { admit() {} },
    levels: new LevelGate({ nodeId: 'n1', raft, tables: () => store.tables, servers: () => [] }),
    holdMs: 7000,
    context: { env, datacenter, nodeName: 'n1', sessionTtlMinMs: 0 },
    handlers: new Map([['Test.Write', WRITE]]),
    operations: new Map(),
    onApplied: (name) => void applied.push(name),
  };
  writes = new WritePath(writeOptions);
  const queryCache = new ReadCache(store, env);
  reads = new ReadPath({
    ...shared,
    readCache: queryCache,
    isShared: false,
    handlers: new Map([['Test.Read', READ]]),
    liveReads: new Map(),
  });
});

/** A follower knows a leader only when `leaderAddress` is given. */
function become(role: 'leader' | 'follower', leaderAddress = role === 'leader' ? '127.0.0.1:1' : ''): void {
  const leader = leaderAddress === '' ? undefined : { id: 'n1' as NodeId, address: leaderAddress };
  leadership.update({ kind: 'leadership', role, term: 1 as Term, leader });
}

const notLeader = () => new ConsulError('not-leader', 500, 'node is not the leader');
const lost = () => new ConsulError('outcome-unknown', 500, 'leadership lost while committing log');

describe('writes', () => {
  test("to a token wait for the leader, if only a new server's state could tell its datacenter", async () => {
    const name = 'ACL.TokenDelete';
    raft.isNew = () => true;
    const homeRouter = () => (raft.isNew() ? 'primary' : 'dc1');
    const path = new WritePath({ ...writeOptions, homeRouter, handlers: new Map([[name, WRITE]]) });
    const write = path.apply({ ...WRITE_CALL, name });
    await env.clock.advanceAsync(1000);
    raft.isNew = () => false;
    become('leader');
    leadership.markReady();
    await env.clock.advanceAsync(1000);
    expect(await write).toBe(true);
  });

  test('are retried if they were not appended', async () => {
    become('leader');
    leadership.markReady();
    raft.failures.push(notLeader(), notLeader());
    const write = writes.apply(WRITE_CALL);
    await env.clock.advanceAsync(2000);
    expect(await write).toBe(true);
    expect(raft.calls).toEqual(['propose test', 'propose test', 'propose test']);
    expect(applied).toEqual(['Test.Write']);
  });

  test('are not retried if the outcome is unknown', async () => {
    become('leader');
    leadership.markReady();
    raft.failures.push(lost());
    await expect(writes.apply(WRITE_CALL)).rejects.toMatchObject({
      message: 'leadership lost while committing log',
      applied: 'unknown',
    });
    expect(raft.calls).toHaveLength(1);
    expect(applied).toEqual([]);
  });

  test('with a request ID are retried even if the outcome is unknown', async () => {
    become('leader');
    leadership.markReady();
    store.tables.writeSessions.set(SESSION, {
      id: SESSION,
      floor: 2,
      count: 0,
      bytes: 0,
      index: 1,
      usedMs: 0,
      owner: '',
      guests: { floor: 1, count: 0, bytes: 0 },
    });
    raft.failures.push(lost(), lost());
    const write = writes.apply({ ...WRITE_CALL, requestId: `${SESSION}.2.2` });
    await env.clock.advanceAsync(2000);
    expect(await write).toBe(true);
    expect(raft.calls).toHaveLength(3);
    const settled = writes.apply({ ...WRITE_CALL, requestId: `${SESSION}.1.1` });
    await expect(settled).rejects.toMatchObject({ status: 409, message: EXPIRED_REQUEST_ID });
    const bad = writes.apply({ ...WRITE_CALL, requestId: 'x' });
    await expect(bad).rejects.toMatchObject({ status: 400 });
    const digest = requestDigest(WRITE_CALL.token, WRITE_CALL.name, WRITE_CALL.args);
    const id = { session: SESSION, sequence: 3, settledBelow: 2, by: '' };
    recordWrite(store.tables, id, { result: true, bytes: 1, digest }, 9, 0);
    expect(await writes.apply({ ...WRITE_CALL, requestId: `${SESSION}.3.2` })).toBe(true);
    expect(raft.calls).toHaveLength(3);
  });

  test('without a leader fail only after the hold timeout', async () => {
    let failure: unknown;
    const write = writes.apply(WRITE_CALL).catch((error: unknown) => {
      failure = error;
    });
    await env.clock.advanceAsync(6900);
    expect(failure).toBeUndefined();
    await env.clock.advanceAsync(600);
    await write;
    expect(failure).toMatchObject({ message: 'No cluster leader', code: 'no-leader' });
  });

  test('that waited for an election resume over several event loop turns, in order', async () => {
    const order = [];
    const held = Array.from({ length: 1000 }, (_, n) => writes.apply(WRITE_CALL).then(() => order.push(n)));
    await env.clock.advanceAsync(3000);
    become('leader');
    leadership.markReady();
    await new Promise(setImmediate);
    expect(order.length).toBeGreaterThan(0);
    expect(order.length).toBeLessThan(200);
    await Promise.all(held);
    expect(order).toEqual(held.map((_, n) => n));
  });

  test('a new leader waits until it is ready, and for a limited time', async () => {
    become('leader');
    const early = writes.apply(WRITE_CALL);
    await env.clock.advanceAsync(1000);
    expect(raft.calls).toEqual([]);
    leadership.markReady();
    expect(await early).toBe(true);
    become('follower');
    become('leader');
    const failure = writes.apply(WRITE_CALL).catch((error: unknown) => error);
    await env.clock.advanceAsync(15_000);
    expect(await failure).toMatchObject({ code: 'no-leader' });
  });

  test('a forwarded write is not forwarded again', async () => {
    await expect(writes.apply({ ...WRITE_CALL, isForwarded: true })).rejects.toMatchObject({
      code: 'not-leader',
    });
  });

  test('unknown names are refused', async () => {
    await expect(writes.apply({ ...WRITE_CALL, name: 'No.Such' })).rejects.toThrow(
      "rpc: can't find method No.Such",
    );
    await expect(reads.serve({ ...READ_CALL, name: 'No.Such' })).rejects.toThrow(
      "rpc: can't find method No.Such",
    );
  });
});

describe('reads', () => {
  const options = { datacenter: '', token: '', consistency: 'default' } as const;

  test('under the lease need no round and wait for nothing', () => {
    become('leader');
    expect(reads.fast('Test.Read', {}, options)).toBeUndefined();
    leadership.markReady();
    expect(expectSync(reads.fast('Test.Read', {}, { ...options, datacenter: 'dc1' }))?.index).toBe(7);
    expect(reads.fast('Test.Read', {}, { ...options, consistency: 'consistent' })).toBeUndefined();
    expect(reads.fast('Test.Read', {}, { ...options, minIndex: 1 })).toBeUndefined();
    expect(reads.fast('Test.Read', {}, { ...options, datacenter: 'dc2' })).toBeUndefined();
    expect(raft.calls).toEqual([]);
  });

  test('consistent ones, and those without the lease, take a quorum round first', async () => {
    become('leader');
    leadership.markReady();
    await reads.serve({ ...READ_CALL, consistency: 'consistent' });
    raft.lease = false;
    await reads.serve(READ_CALL);
    expect(raft.calls).toEqual(['barrier', 'barrier']);
  });

  test('consistent reads are served by a follower after the leader confirms the read index', async () => {
    become('follower', 'h1:8300');
    raft.failures.push(notLeader());
    const read = reads.serve({ ...READ_CALL, consistency: 'consistent' });
    await env.clock.advanceAsync(2000);
    expect((await read).reply.meta).toEqual({ index: 7, knownLeader: true, lastContactMs: 0 });
    expect(raft.calls).toEqual(['barrier', 'barrier']);
  });

  test('are retried after any leadership error', async () => {
    become('leader');
    raft.failures.push(notLeader(), lost());
    const read = reads.serve(READ_CALL);
    await env.clock.advanceAsync(2000);
    expect(await read).toMatchObject({
      kind: 'read',
      reply: { value: ['v'], meta: { index: 7, lastContactMs: 0 } },
    });
  });

  test('stale reads require only one earlier leader contact', async () => {
    become('follower');
    expect(reads.local('Test.Read', {}, '')).toBeUndefined();
    raft.lastContactMs = 30_000.7;
    env.clock.advance(11);
    const { reply } = await reads.serve({ ...READ_CALL, consistency: 'stale' });
    expect(reply.meta).toEqual({ index: 7, knownLeader: false, lastContactMs: 30_000 });
    expect(reads.local('Test.Read', {}, '')?.meta.lastContactMs).toBe(30_000);
  });

  test('stale reads beyond their staleness bound go to the leader', async () => {
    become('follower');
    raft.lastContactMs = 30_000;
    const read = reads
      .serve({ ...READ_CALL, consistency: 'stale', maxStaleMs: 1000 })
      .catch((error: Error) => error);
    await env.clock.advanceAsync(8000);
    expect(await read).toMatchObject({ message: 'No cluster leader' });
  });

  test('an abort ends the hold', async () => {
    const controller = new AbortController();
    const read = reads.serve({ ...READ_CALL, signal: controller.signal });
    controller.abort(new Error('left'));
    await expect(read).rejects.toThrow('left');
  });

  test('a blocking query on a deposed leader continues elsewhere with its remaining wait', async () => {
    become('leader');
    leadership.markReady();
    const read = reads.serve({ ...READ_CALL, minIndex: 7, waitMs: 60_000 }).catch((error: Error) => error);
    await env.clock.advanceAsync(1000);
    become('follower');
    become('leader');
    leadership.markReady();
    await env.clock.advanceAsync(70_000);
    expect(await read).toMatchObject({ kind: 'read', reply: { meta: { index: 7 } } });
  });
});
