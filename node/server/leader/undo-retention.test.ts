/** Which previous values are kept, and for how long. */

import { expect, test } from 'vitest';
import { SEMAPHORE_FLAGS } from '../../../shared/catalog/lock-flags.ts';
import { runToCompletion } from '../../lib/steps.ts';
import {
  catalogDeregister,
  catalogRegister,
  floatingDeregister,
  floatingRegister,
  kvApply,
  kvVersionsPurge,
  sessionCreate,
  sessionDestroy,
  txnApply,
  undoList,
  undoStatusGet,
} from '../../rpc/endpoints.ts';
import { stateBytes } from '../../state/tables.ts';
import { BEFORE_FIRST, Harness, streamOf } from '../testing/harness.ts';
import { fakeLeaderContext } from '../testing/leader-context.ts';
import {
  check,
  deregistration,
  floatingCheck,
  floatingPart,
  kvWrite,
  registration,
  service,
  sessionArgs,
  txnKv,
} from '../testing/samples.ts';
import { UndoRetention } from './undo-retention.ts';

const WINDOW_MS = 120_000;
const MAX_BYTES = 100_000;
const EVERYTHING = {
  service: '',
  node: '',
  key: '',
  kinds: [],
  sinceMs: 0,
  untilMs: 0,
  minIndex: 0,
  maxIndex: 0,
  author: '',
};

async function setUp(settings = {}, harness = new Harness().raiseLevel()) {
  const { clock } = harness.env;
  const skew = { ms: 0 };
  const leaderClock = {
    nowMs: () => clock.nowMs() + skew.ms,
    monotonicMs: () => clock.monotonicMs(),
    setTimer: (ms, run) => clock.setTimer(ms, run),
  };
  const retention = new UndoRetention(
    fakeLeaderContext({
      env: { ...harness.env, clock: leaderClock },
      tables: () => harness.store.tables,
      propose: async (command) => harness.apply(command),
      newestIndex: () => harness.index,
      undoWindowMs: WINDOW_MS,
      undoBytes: MAX_BYTES,
      ...settings,
    }),
  );
  await retention.start();
  const items = (query = {}) => harness.value(undoList, { ...EVERYTHING, ...query });
  return {
    harness,
    clock,
    skew,
    retention,
    items,
    kv: (...args) => harness.write(kvApply, kvWrite(...args)),
    status: () => harness.value(undoStatusGet, { sinceMs: 0 }),
    plan: (query = {}) =>
      items(query).map(({ Name, State, Before }) =>
        `${Name} ${State} ${atob(Before?.Key?.Value ?? '')}`.trim(),
      ),
    register: (id, name = 'web', token = '') =>
      harness.write(floatingRegister, {
        node: registration('n1'),
        parts: [floatingPart(service(id, name), [floatingCheck(id, id, 'passing')], token)],
        replaceChecks: false,
      }),
    deregister: (id, release = false) => harness.write(floatingDeregister, { id, generation: 0, release }),
  };
}

test('without undo_window, nothing is logged or kept', async () => {
  const { harness, clock, kv, plan } = await setUp({ undoWindowMs: 0 });
  kv('set', 'a', 'secret');
  kv('delete', 'a');
  await clock.advanceAsync(3000);
  expect(plan()).toEqual([]);
  expect(Buffer.concat(harness.log).includes('undo')).toBe(false);
});

test('a cluster that gets the setting later starts keeping values, and says since when', async () => {
  const before = new Harness().raiseLevel();
  before.write(kvApply, kvWrite('set', 'a', '1'));
  const { clock, kv, plan, status } = await setUp({}, before);
  kv('delete', 'a');
  expect(plan()).toEqual(['a restorable 1']);
  expect(status().IncompleteUntil).toBe(new Date(clock.nowMs()).toISOString());
});

test('values leave the state after the window, but not because the clock is briefly wrong', async () => {
  const { harness, clock, kv, plan, skew, status } = await setUp();
  kv('set', 'a', 'hunter2');
  kv('delete', 'a');
  for (const ms of [3e10, 0, -3e10, 0]) {
    skew.ms = ms;
    await clock.advanceAsync(WINDOW_MS / 4);
  }
  expect([plan(), status().IncompleteUntil]).toEqual([['a restorable hunter2'], undefined]);
  await clock.advanceAsync(WINDOW_MS / 2);
  expect([plan(), status().IncompleteUntil]).toEqual([[], expect.any(String)]);
  expect((await harness.snapshot()).includes('hunter2')).toBe(false);
});

test.each([3e10, -3e10])('a value that was dated %d ms off is kept for one window', async (ms) => {
  const { clock, kv, plan } = await setUp();
  kv('set', 'a', '1');
  clock.jump(ms);
  kv('delete', 'a');
  clock.jump(-ms);
  await clock.advanceAsync(WINDOW_MS);
  expect(plan()).toEqual(['a restorable 1']);
  await clock.advanceAsync(WINDOW_MS / 2);
  expect(plan()).toEqual([]);
});

test.each([3e10, -3e10])('a server that starts %d ms off keeps the values that it finds', async (ms) => {
  const { clock, harness, kv, plan, retention } = await setUp();
  kv('set', 'a', '1');
  kv('delete', 'a');
  retention.stop();
  clock.jump(ms);
  await setUp({}, harness);
  await clock.advanceAsync(WINDOW_MS - 1000);
  expect(plan()).toEqual(['a restorable 1']);
});

test('a leader without undo_window keeps nothing new, and lets older values expire', async () => {
  const first = await setUp();
  for (const value of ['1', '2']) for (const key of ['a', 'b']) first.kv('set', key, value);
  first.retention.stop();
  const { clock, kv, plan, status } = await setUp({ undoWindowMs: 0 }, first.harness);
  kv('set', 'b', '3');
  expect([plan(), status().Enabled]).toEqual([['a restorable 1', 'b superseded 1'], false]);
  await clock.advanceAsync(2 * WINDOW_MS);
  expect(status()).toMatchObject({ Bytes: 0, WindowMs: 0 });
});

test('a loop that overwrites a key does not evict the value from before it', async () => {
  const { clock, kv, plan, status } = await setUp();
  for (const value of [...'123456789', 'good']) {
    kv('set', 'a', value);
    await clock.advanceAsync(value === 'good' ? 3000 : 5000);
  }
  const sinceMs = clock.nowMs();
  for (let i = 0; i < 1000; i++) {
    kv('set', 'a', `bad ${i}`);
    clock.advance(10);
  }
  expect(plan({ sinceMs })).toEqual(['a restorable good']);
  expect(plan({ sinceMs: sinceMs + 5000 })).toEqual(['a not-kept']);
  expect(status().Bytes).toBeLessThan(4000);
});

test('deploys and a job queue evict neither an earlier deletion nor the latest one', async () => {
  const { clock, kv, plan, register, deregister, status } = await setUp();
  const ids = [...'0123456789'];
  for (const id of ids) {
    kv('set', `app/${id}`, id);
    register(id);
  }
  kv('delete-tree', 'app');
  for (const id of ids) deregister(id);
  const [deleted, untilMs] = [plan(), clock.nowMs()];
  expect(deleted).toHaveLength(20);
  for (let i = 0; i < 300; i++) {
    if (i % 20 === 0) await clock.advanceAsync(1000);
    kv('set', `app/job-${i}`, 'x');
    register(`web-${i}`);
    kv('delete', `app/job-${i}`);
    deregister(`web-${i}`);
  }
  await clock.advanceAsync(1000);
  expect(plan({ untilMs })).toEqual(deleted);
  expect(plan()).toContain('web-299 restorable');
  expect(status().Bytes).toBeLessThanOrEqual(MAX_BYTES);
  expect(status().IncompleteUntil).toBeDefined();
});

test('a burst is bounded before the leader evicts, is reported, and does not count toward the quota', async () => {
  const { harness, kv, status } = await setUp();
  for (let i = 0; i < 100; i++) kv('set', `k${i}`, 'x'.repeat(10_000));
  kv('delete-tree', '');
  expect(status().Bytes).toBeLessThan(2 * MAX_BYTES + 11_000);
  expect(status().IncompleteUntil).toBeDefined();
  expect(stateBytes(harness.store.tables)).toBe(0);
});

test('locks, semaphores, health, equal values, exclusions and released services keep nothing', async () => {
  const { harness, kv, plan, register, deregister } = await setUp({ undoExclude: ['vault/'] });
  for (const status of ['passing', 'warning'])
    harness.write(
      catalogRegister,
      registration('n2', { Service: service('db', 'db'), Check: check('c', status, { ServiceID: 'db' }) }),
    );
  const session = harness.write(sessionCreate, sessionArgs('n2', { Behavior: 'delete' }));
  for (const value of ['1', '2']) {
    kv('lock', 'leader', value, { session });
    kv('set', 'slots/.lock', value, { flags: SEMAPHORE_FLAGS });
    kv('set', 'vault/root', value);
    kv('set', 'same', '1');
    register('w1', 'web', value);
  }
  harness.write(sessionDestroy, { id: session });
  deregister('w1', true);
  expect(plan()).toEqual([]);
});

test('a transaction counts once, and one that fails not at all', async () => {
  const { harness, kv, items, plan } = await setUp();
  kv('set', 'a', '1');
  const set = (key) => txnKv('set', key, { value: Buffer.from('2') });
  harness.write(txnApply, { ops: [set('a'), txnKv('check-not-exists', 'a')] });
  expect(plan()).toEqual([]);
  harness.write(txnApply, { ops: [txnKv('delete', 'a'), set('a'), set('b'), txnKv('delete', 'b')] });
  expect(plan()).toEqual(['a restorable 1']);
  expect(items()).toMatchObject([{ Action: 'changed', Count: 1 }]);
});

test('an ID that another service reused is another object', async () => {
  const { items, register, deregister } = await setUp();
  for (const name of ['a-web', 'b-web']) {
    register('x', name);
    deregister('x');
  }
  expect(items().map(({ Service, State }) => `${Service} ${State}`)).toEqual([
    'a-web superseded',
    'b-web restorable',
  ]);
});

test('a snapshot has the same values, without tokens or purged keys', async () => {
  const { harness, kv, items, register, deregister } = await setUp();
  harness.write(
    catalogRegister,
    registration('n2', { Service: service('db', 'db'), Check: check('c', 'passing', { ServiceID: 'db' }) }),
  );
  register('w1', 'web', 'hunter2');
  for (let i = 0; i < 12; i++) kv('set', 'clé', `${i}`.repeat(1500), { flags: 2n ** 63n });
  kv('set', 'password', 'hunter2');
  const replica = new Harness();
  await replica.machine.restore(streamOf(await harness.snapshot()));
  const applied = harness.log.length;
  kv('delete-tree', '');
  harness.write(catalogDeregister, deregistration('n2'));
  deregister('w1');
  expect(harness.write(kvVersionsPurge, { key: 'password', isPrefix: false })).toBe(1);
  for (let i = applied; i < harness.log.length; i++)
    runToCompletion(replica.machine.apply(harness.log[i], BEFORE_FIRST + i + 1, 1));
  const bytes = await harness.snapshot();
  expect(bytes.includes('hunter2')).toBe(false);
  expect(bytes.equals(await replica.snapshot())).toBe(true);
  await replica.machine.restore(streamOf(bytes));
  expect(items()).toHaveLength(3);
  expect(replica.value(undoList, EVERYTHING)).toEqual(items());
  expect(bytes.equals(await replica.snapshot())).toBe(true);
});
