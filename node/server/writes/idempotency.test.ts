/**
 * Retried writes are applied once and return the same result, with bounded memory and identically on every
 * server.
 */

import { deflateRawSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { randomInt } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import {
  EXPIRED_REQUEST_ID,
  RESULT_NOT_STORED,
  type RequestId,
  UNKNOWN_WRITE_SESSION,
} from '../../../shared/http/request-id.ts';
import type { LogIndex, Term } from '../../raft/types.ts';
import { kvApply, kvGet, writeSessionOpen } from '../../rpc/endpoints.ts';
import { Store } from '../../state/store.ts';
import {
  IDLE_MS,
  MAX_REMEMBERED_WRITES,
  MAX_RESULT_BYTES,
  MAX_SESSION_BYTES,
  MAX_WRITE_SESSIONS,
} from '../../state/writes/write-sessions.ts';
import { type Command, encodeCommand } from '../commands/commands.ts';
import { beginRestore, finishRestore, restorePiece } from '../commands/restore-commands.ts';
import { opened } from '../endpoints/write-session.ts';
import { Harness, streamOf } from '../testing/harness.ts';
import { kvWrite, txnKv } from '../testing/samples.ts';
import { createStateMachine } from './fsm.ts';
import {
  checkApplied,
  storedResultOf as lookUp,
  onceField,
  requestDigest,
  requestIdOf,
} from './idempotency.ts';

const NOW = 1_600_000_000_000;

/** These tests vary the command under one digest; `key-binding.test.ts` covers the binding. */
const requestOf = (id: RequestId) => ({ id, name: '', args: {}, digest: 'digest' });

const onceCommand = (command: Command, id: RequestId, nowMs: number): Command => ({
  ...command,
  once: [id.session, id.sequence, id.settledBelow, nowMs, 'digest', true],
});

const storedResultOf = (store: Store, id: RequestId) => lookUp(store, requestOf(id), undefined);

const set = (key: string, value = 'v'): Command => ({
  type: 'kv',
  verb: 'set',
  key,
  value: new TextEncoder().encode(value),
  flags: 0,
});
const cas = (key: string, index: number): Command => ({ ...set(key), verb: 'cas', index });

function open(harness: Harness): string {
  return harness.write(writeSessionOpen, {});
}

/**
 * Applies a command with a request ID, as a leader does.
 *
 * @throws ConsulError
 */
function once(harness: Harness, id: RequestId, command: Command, nowMs = NOW): unknown {
  return checkApplied(harness.store, requestOf(id), harness.apply(onceCommand(command, id, nowMs)));
}

function refusalOf(act: () => unknown): string {
  try {
    act();
  } catch (thrown) {
    if (thrown instanceof ConsulError) return `${thrown.status} ${thrown.message} ${thrown.applied}`;
    throw thrown;
  }
  return 'done';
}

const modifyIndex = (harness: Harness, key: string) => harness.value(kvGet, { key })[0]?.ModifyIndex;

describe('a write with a request ID', () => {
  test('is applied once and returns the same result on retry', () => {
    const harness = new Harness(1).raiseLevel();
    const session = open(harness);
    const first = { session, sequence: 1, settledBelow: 1 };
    expect(once(harness, first, cas('counter', 0))).toBe(true);
    const index = modifyIndex(harness, 'counter');
    // If it were applied again, the CAS would fail.
    expect(once(harness, first, cas('counter', 0))).toBe(true);
    expect(modifyIndex(harness, 'counter')).toBe(index);
    expect(storedResultOf(harness.store, first)).toEqual({ applied: true });
    // A failed write keeps its result despite later changes.
    const second = { ...first, sequence: 2 };
    expect(once(harness, second, cas('counter', 7))).toBe(false);
    harness.write(kvApply, kvWrite('delete', 'counter'));
    expect(once(harness, second, cas('counter', 0))).toBe(false);
  });

  test('replays results of every type, also after a snapshot', async () => {
    const harness = new Harness(1).raiseLevel();
    const session = open(harness);
    const commands: Command[] = [
      { type: 'txn', ops: [txnKv('set', 'a'), txnKv('get', 'a')], nowMs: NOW },
      { type: 'txn', ops: [txnKv('check-not-exists', 'a')], nowMs: NOW },
      { type: 'session-create', session: { ID: 's', Node: 'none' }, nowMs: NOW },
      set('b'),
    ];
    const ids = commands.map((_, i) => ({ session, sequence: i + 1, settledBelow: 1 }));
    const firsts = commands.map((command, i) => harness.apply(onceCommand(command, ids[i] ?? fail(), NOW)));
    expect(firsts[2]).toEqual({ refused: 'apply failed: Missing node registration' });
    const copy = new Store();
    await copy.restore(streamOf(await harness.snapshot(), 100));
    for (const store of [harness.store, copy])
      expect(ids.map((id) => storedResultOf(store, id))).toEqual(firsts.map((applied) => ({ applied })));
  });

  test('is rejected if it was acknowledged, its session is unknown or its result was too large', () => {
    const harness = new Harness(1).raiseLevel();
    const session = open(harness);
    once(harness, { session, sequence: 5, settledBelow: 4 }, set('a'));
    const settled = { session, sequence: 3, settledBelow: 1 };
    expect(refusalOf(() => once(harness, settled, set('late')))).toBe(`409 ${EXPIRED_REQUEST_ID} no`);
    expect(refusalOf(() => storedResultOf(harness.store, settled))).toBe(`409 ${EXPIRED_REQUEST_ID} no`);
    expect(modifyIndex(harness, 'late')).toBeUndefined();
    const stranger = { session: '0'.repeat(16), sequence: 1, settledBelow: 1 };
    expect(refusalOf(() => once(harness, stranger, set('late')))).toBe(`409 ${UNKNOWN_WRITE_SESSION} no`);
    expect(modifyIndex(harness, 'late')).toBeUndefined();
    const id = { session, sequence: 6, settledBelow: 4 };
    harness.apply(set('big', 'x'.repeat(MAX_RESULT_BYTES + 1)));
    once(harness, id, { type: 'txn', ops: [txnKv('set', 'c'), txnKv('get', 'big')], nowMs: NOW });
    expect(refusalOf(() => storedResultOf(harness.store, id))).toBe(`409 ${RESULT_NOT_STORED} no`);
  });

  test.each([
    '',
    'x',
    '0123456789abcdef',
    '0123456789abcdef.0.1',
    '0123456789abcdef.1.2',
    '0123456789ABCDEF.1.1',
    `0123456789abcdef.${'9'.repeat(16)}.1`,
  ])('can’t have the ID %j', (text) => {
    expect(refusalOf(() => requestIdOf(text))).toMatch(/^400 x-proconsul-request-id must be/);
  });
});

describe('the result store', () => {
  test('shrinks as writes are acknowledged', () => {
    const harness = new Harness(1).raiseLevel();
    const session = open(harness);
    for (let sequence = 1; sequence <= 10_000; sequence++)
      once(harness, { session, sequence, settledBelow: Math.max(1, sequence - 3) }, set(`k${sequence % 5}`));
    expect(harness.store.tables.rememberedWrites.size).toBe(4);
    expect(harness.store.tables.writeSessions.get(session)).toMatchObject({
      count: 4,
      bytes: 4,
      floor: 9997,
    });
  });

  test('is bounded by count and bytes, and evicted writes are never reapplied', () => {
    const harness = new Harness(1).raiseLevel();
    const session = open(harness);
    for (let sequence = 1; sequence <= MAX_REMEMBERED_WRITES + 10; sequence++)
      once(harness, { session, sequence, settledBelow: 1 }, set('k'));
    expect(harness.store.tables.rememberedWrites.size).toBe(MAX_REMEMBERED_WRITES);
    expect(refusalOf(() => once(harness, { session, sequence: 10, settledBelow: 1 }, set('k')))).toContain(
      '409',
    );
    const other = open(harness);
    harness.apply(set('big', 'x'.repeat(MAX_RESULT_BYTES / 2)));
    for (let sequence = 1; sequence <= 20; sequence++)
      once(
        harness,
        { session: other, sequence, settledBelow: 1 },
        { type: 'txn', ops: [txnKv('get', 'big')], nowMs: NOW },
      );
    const { bytes, count } = harness.store.tables.writeSessions.get(other) ?? fail();
    expect(bytes).toBeLessThanOrEqual(MAX_SESSION_BYTES);
    expect(count).toBeGreaterThan(1);
    expect(count).toBeLessThan(20);
  });

  test('evicts idle and excess sessions', () => {
    const harness = new Harness(1).raiseLevel();
    const ids = Array.from({ length: MAX_WRITE_SESSIONS + 1 }, (_, i) => i.toString(16).padStart(16, '0'));
    for (const id of ids.slice(0, -1)) harness.apply(opened({ id, nowMs: NOW }));
    const [first = '', second = ''] = ids;
    once(harness, { session: first, sequence: 1, settledBelow: 1 }, set('k'));
    harness.apply(opened({ id: ids.at(-1) ?? '', nowMs: NOW }));
    const { writeSessions, rememberedWrites } = harness.store.tables;
    expect(writeSessions.size).toBe(MAX_WRITE_SESSIONS);
    expect(writeSessions.get(first)).toBeDefined();
    expect(writeSessions.get(second)).toBeUndefined();
    harness.apply(opened({ id: 'f'.repeat(16), nowMs: NOW + IDLE_MS + 1 }));
    expect([...writeSessions.entries()].map(([id]) => id)).toEqual(['f'.repeat(16)]);
    expect(rememberedWrites.size).toBe(0);
  });

  test('a clock jump evicts no session', () => {
    const harness = new Harness();
    const id = open(harness);
    harness.env.clock.jump(2 * IDLE_MS);
    open(harness);
    expect(harness.store.tables.writeSessions.get(id)).toBeDefined();
  });

  test("opening many sessions does not evict another owner's", () => {
    const harness = new Harness(1).raiseLevel();
    harness.by = 'victim';
    const session = open(harness);
    harness.by = 'flooder';
    for (let i = 0; i < MAX_WRITE_SESSIONS + 10; i++) open(harness);
    expect(harness.store.tables.writeSessions.size).toBe(MAX_WRITE_SESSIONS);
    expect(harness.store.tables.writeSessions.get(session)).toBeDefined();
  });

  test('survives a snapshot restore', async () => {
    const harness = new Harness(1).raiseLevel();
    const old = open(harness);
    const archive = await harness.snapshot();
    const session = open(harness);
    const id = { session, sequence: 1, settledBelow: 1 };
    once(harness, id, set('wiped'));
    harness.apply(beginRestore({ id: 'r' }));
    harness.apply(restorePiece({ id: 'r', sequence: 0, bytes: deflateRawSync(archive) }));
    harness.apply(finishRestore({ id: 'r', pieces: 1, snapshotIndex: 1 }));
    expect(modifyIndex(harness, 'wiped')).toBeUndefined();
    expect(storedResultOf(harness.store, id)).toEqual({ applied: true });
    expect(storedResultOf(harness.store, { ...id, session: old })).toBeUndefined();
  });
});

interface Sent {
  readonly id: RequestId;
  readonly key: string;
  result: unknown;
}

/**
 * Simulates gateways with request IDs on a network that delays, duplicates and reorders. Each write
 * increments a counter, so a duplicate apply would be visible.
 */
test.each([1, 2, 3, 4, 5, 6])(
  'seed %i: each write has one effect and one result despite network faults',
  { tags: 'long' },
  async (seed) => {
    const harness = new Harness(seed).raiseLevel();
    const { random } = harness.env;
    const pick = <T>(list: readonly T[]): T => list[randomInt(random, list.length)] ?? fail();
    const gateways = Array.from({ length: 3 }, () => ({
      session: open(harness),
      next: 1,
      open: new Set<Sent>(),
    }));
    const network: Sent[] = [];
    const effects = new Map<string, number>();
    for (let step = 0; step < 3000; step++) {
      const gateway = pick(gateways);
      const choice = randomInt(random, 10);
      if (choice < 3 && gateway.open.size < 20) {
        const sequence = gateway.next++;
        const settledBelow = Math.min(sequence, ...[...gateway.open].map(({ id }) => id.sequence));
        const sent = {
          id: { session: gateway.session, sequence, settledBelow },
          key: `${gateway.session}-${sequence}`,
          result: undefined,
        };
        gateway.open.add(sent);
        network.push(sent);
      } else if (choice < 4 && gateway.open.size > 0) {
        network.push(pick([...gateway.open]));
      } else if (network.length > 0) {
        const sent = pick(network);
        // Some messages stay in the network and are delivered again.
        if (randomInt(random, 3) > 0) network.splice(network.indexOf(sent), 1);
        const isOpen = gateways.some((one) => one.open.has(sent));
        const before = modifyIndex(harness, sent.key);
        const outcome = refusalOf(() => {
          const result = once(harness, sent.id, cas(sent.key, effects.get(sent.key) ?? 0));
          if (sent.result !== undefined) expect(result).toBe(sent.result);
          sent.result = result;
        });
        const after = modifyIndex(harness, sent.key);
        if (after !== before) {
          expect(effects.has(sent.key)).toBe(false);
          effects.set(sent.key, after ?? fail());
        }
        // The result must be available as long as the gateway may retry.
        if (isOpen) expect(outcome).toBe('done');
        if (isOpen && randomInt(random, 2) === 0) for (const one of gateways) one.open.delete(sent);
      }
    }
    expect(effects.size).toBeGreaterThan(200);
    const replica = new Store();
    const machine = createStateMachine(replica);
    const first = harness.index - harness.log.length + 1;
    for (const [i, bytes] of harness.log.entries()) machine.apply(bytes, (first + i) as LogIndex, 1 as Term);
    const copy = new Store();
    await copy.restore(streamOf(await harness.snapshot()));
    for (const store of [replica, copy])
      for (const table of ['writeSessions', 'rememberedWrites', 'kv'] as const)
        expect([...store.tables[table].entries()]).toEqual([...harness.store.tables[table].entries()]);
  },
);

test('an ID makes a log entry longer by less than 64 bytes', () => {
  const id = { session: 'a'.repeat(16), sequence: 1, settledBelow: 1 };
  const request = { ...requestOf(id), digest: requestDigest('', '', {}) };
  const once = onceField(request, undefined, NOW);
  expect(encodeCommand({ ...set('k'), once }).length - encodeCommand(set('k')).length).toBeLessThan(64);
});

function fail(): never {
  throw new Error('not expected to be missing');
}
