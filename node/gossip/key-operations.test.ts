/** A successful key operation has reached every running member's keyring file. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { stallTolerantEnv } from '../../shared/testing/stall-tolerant-env.ts';
import { awaitRejoiningMembers } from './rejoining-members.ts';
import { saveResponse, summarizeKeyResponses } from './serf/key-queries.ts';
import { SHORT_TIMERS, testConfig, testPool } from './testing/pool-fixture.ts';

const [OLD, NEW] = [1, 2].map((byte) => new Uint8Array(16).fill(byte));
const base64 = (key) => Buffer.from(key).toString('base64');
/** A query outlasts a slow disk, and members learn of each other only by joining. */
const timers = {
  ...SHORT_TIMERS,
  gossipIntervalMs: 500,
  probeIntervalMs: 600_000,
  pushPullIntervalMs: 600_000,
};
const env = stallTolerantEnv();
const running = [];
let folder = '';

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'gossip-'));
});

afterEach(async () => {
  await Promise.all(running.splice(0).map((pool) => pool.shutdown()));
  await rm(folder, { recursive: true });
});

const keyringOf = (name) => join(folder, `${name}.keyring`);
const savedKeys = (name) => JSON.parse(readFileSync(keyringOf(name), 'utf8'));
const addressOf = (pool) => `127.0.0.1:${pool.localMember().port}`;

async function started(name, overrides = {}, clock = env.clock) {
  const files = { keyringPath: keyringOf(name), snapshotPath: join(folder, `${name}.snapshot`) };
  const { pool } = testPool(testConfig(name, { keys: [OLD], timers, ...files, ...overrides }), {
    ...env,
    clock,
  });
  running.push(pool);
  await pool.start();
  return pool;
}

test('a change is on disk when it is acknowledged', async () => {
  const [a, b] = [await started('a'), await started('b')];
  await b.join([addressOf(a)], true);
  for (const [operation, key, expected] of [
    ['install', NEW, [OLD, NEW]],
    ['use', NEW, [NEW, OLD]],
    ['remove', OLD, [NEW]],
  ]) {
    expect(await b.keyOperation(operation, key, 0)).toMatchObject({ numResponses: 2, error: undefined });
    for (const name of ['a', 'b']) expect(savedKeys(name), operation).toEqual(expected.map(base64));
  }
});

test('a change fails without effect, also when it is repeated, until the file can be written', async () => {
  const a = await started('a');
  const obstacle = `${keyringOf('a')}.new`;
  await mkdir(obstacle);
  for (let attempt = 0; attempt < 2; attempt++)
    expect(await a.keyOperation('install', NEW, 0)).toMatchObject({
      error: '1/1 nodes reported failure',
      messages: { a: expect.stringMatching(/^Failed to write keyring file: E[A-Z]+/) },
    });
  expect(await a.keyOperation('list', new Uint8Array(0), 0)).toMatchObject({ error: undefined });
  expect(a.gossipKeys()).toEqual([OLD]);
  await rm(obstacle, { recursive: true });
  expect(await a.keyOperation('install', NEW, 0)).toMatchObject({ error: undefined });
  expect(savedKeys('a')).toEqual([OLD, NEW].map(base64));
});

test('concurrent changes are applied in order', async () => {
  const a = await started('a');
  const results = await Promise.all([
    a.keyOperation('install', NEW, 0),
    a.keyOperation('use', NEW, 0),
    a.keyOperation('remove', NEW, 0),
    a.keyOperation('remove', OLD, 0),
  ]);
  expect(results.map(({ numErrors }) => numErrors)).toEqual([0, 0, 1, 0]);
  expect([a.gossipKeys().map(base64), savedKeys('a')]).toEqual([[base64(NEW)], [base64(NEW)]]);
});

/** Restarts a member of a pool of two on a new port, where the other's gossip does not reach it. */
async function afterRestart(clock = env.clock) {
  const [peer, first] = [await started('peer'), await started('restarted')];
  await first.join([addressOf(peer)], true);
  await first.shutdown();
  return { peer, restarted: await started('restarted', {}, clock) };
}

test('after a restart, an operation waits for the running members', async () => {
  const { peer, restarted } = await afterRestart();
  const result = restarted.keyOperation('install', NEW, 0);
  await restarted.join([addressOf(peer)], true);
  expect(await result).toMatchObject({ numNodes: 2, numResponses: 2, error: undefined });
  expect(savedKeys('peer')).toEqual([OLD, NEW].map(base64));
});

test('after a restart, an operation fails without a running member, and does not join it', async () => {
  const { restarted } = await afterRestart();
  expect(await restarted.keyOperation('install', NEW, 0)).toMatchObject({
    error: '1/2 nodes reported success',
    messages: { peer: 'not yet rejoined after the restart of restarted' },
  });
  expect(restarted.members()).toHaveLength(1);
});

test('after a restart, an operation fails while a member is paused', async () => {
  const { peer, restarted } = await afterRestart();
  const { port } = peer.localMember();
  await peer.shutdown();
  // The kernel accepts connections for a paused process.
  const paused = createServer((socket) => socket.resume()).listen(port, '127.0.0.1');
  await once(paused, 'listening');
  onTestFinished(() => void paused.close());
  expect(await restarted.keyOperation('install', NEW, 0)).toMatchObject({
    error: '1/2 nodes reported success',
    messages: { peer: expect.stringContaining('not yet rejoined') },
  });
});

test.each([
  ['a restarted member lists only itself', { m0: 'alone', m1: 'paused' }, ['m0', 'm1']],
  ['many others have stopped', { m19: 'paused' }, ['m19']],
  ['all have stopped', {}, []],
])('a member that may be running is expected when %s', async (_, states, expected) => {
  const pool = {
    members: () => [],
    recordedAddress: (address) => ({ address }),
    peek: async (names) => ({
      members: names.filter((name) => states[name] === 'alone').map((name) => ({ name })),
      isComplete: names.every((name) => states[name] === 'alone'),
      ...(names.some((name) => states[name] === undefined) && { isRefused: true }),
    }),
  };
  const { clock } = simulatedEnv(1);
  const names = Array.from({ length: 20 }, (_, i) => `m${i}`);
  const absent = awaitRejoiningMembers(pool, { atMs: clock.monotonicMs(), names }, clock);
  await clock.advanceAsync(4000);
  expect(await absent).toEqual(expected);
});

test('after a restart, an operation skips a member that has stopped', async () => {
  const { peer, restarted } = await afterRestart();
  await peer.shutdown();
  expect(await restarted.keyOperation('install', NEW, 0)).toMatchObject({ numNodes: 1, error: undefined });
});

test('a running member that never rejoins is skipped after 90 s', async () => {
  let skippedMs = 0;
  const { restarted } = await afterRestart({
    nowMs: () => env.clock.nowMs(),
    monotonicMs: () => env.clock.monotonicMs() + skippedMs,
    setTimer: (...args) => env.clock.setTimer(...args),
  });
  skippedMs = 90_000;
  expect(await restarted.keyOperation('install', NEW, 0)).toMatchObject({ numNodes: 1, error: undefined });
});

test('a shutdown ends an operation that waits for members', async () => {
  const { restarted } = await afterRestart();
  const result = restarted.keyOperation('install', NEW, 0);
  await restarted.shutdown();
  expect(await result).toMatchObject({ numResponses: 0, error: expect.stringMatching(/^0\//) });
});

test('a member that joins during an operation neither fails it nor stands in for another', () => {
  const done = (...names) => new Map(names.map((name) => [name, saveResponse(undefined)]));
  expect(summarizeKeyResponses(done('a', 'b', 'new'), ['a', 'b']).error).toBeUndefined();
  expect(summarizeKeyResponses(done('a', 'new'), ['a', 'b']).error).toBe('2/3 nodes reported success');
});
