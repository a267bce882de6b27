import { describe, expect, test } from 'vitest';
import { Cancellation } from '../../../shared/async/cancellation.ts';
import { refused } from '../../../shared/errors.ts';
import { expectSync } from '../../../shared/testing/expect-sync.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { wholeText } from '../../rpc/testing/read-body.ts';
import { Refusal } from '../../state/change.ts';
import type { QueryResult } from '../../state/query-result.ts';
import { Store } from '../../state/store.ts';
import type { AnyReadHandler } from '../handlers.ts';
import { type BlockOptions, PERMISSIONS_CHANGED } from './blocking-queries.ts';
import type { CachedResult } from './cached-result.ts';
import { ReadCache, type ReadCacheLimits } from './read-cache.ts';

/** A test state with one topic per cell, which counts evaluations. */
class Cells {
  readonly cells = new Map<string, QueryResult<unknown>>();
  readonly store = new Store();
  readonly env = simulatedEnv(1);
  readonly readCache: ReadCache;
  readonly handler: AnyReadHandler = {
    endpoint: { kind: 'read', name: 'Test.Get' },
    query: (_tables, args) => this.query(args),
  };
  asked = 0;

  constructor(limits?: ReadCacheLimits) {
    this.readCache = new ReadCache(this.store, this.env, limits);
  }

  query(args: unknown): QueryResult<unknown> {
    this.asked++;
    const { cell } = args as { cell: string };
    const found = this.cells.get(cell);
    if (found === undefined) throw refused(`no cell ${cell}`);
    return found;
  }

  /** A command that changes the cell. */
  set(cell: string, value: unknown, index: number, rest: Partial<QueryResult<unknown>> = {}): void {
    this.store.change(index, 0, ({ watches }) => {
      this.cells.set(cell, { value, indexOf: () => index, topics: [cell], ...rest });
      watches.touch(cell);
    });
  }

  touch(topic: string): void {
    this.store.change(1, 0, ({ watches }) => watches.touch(topic));
  }

  block(cell: string, options: Partial<BlockOptions> = {}): Promise<CachedResult> {
    const all = { minIndex: 1, waitMs: 1000, needsLeader: false, signal: undefined, ...options };
    return this.readCache.block(this.handler, { cell }, all);
  }

  current(cell: string): CachedResult {
    return expectSync(this.readCache.current(this.handler, { cell }));
  }
}

/** Whether the promise has settled by now. */
async function isSettled(promise: Promise<unknown>): Promise<boolean> {
  const marker = Symbol('pending');
  return (await Promise.race([promise.catch(() => undefined), settled().then(() => marker)])) !== marker;
}

async function settled(): Promise<void> {
  for (let i = 0; i < 20; i++) await undefined;
}

test('waking many queries yields to the event loop', async () => {
  const state = new Cells();
  const cells = Array.from({ length: 200 }, (_, i) => `c${i}`);
  for (const cell of cells) state.set(cell, 1, 1);
  let woken = 0;
  const waiting = cells.map((cell) => state.block(cell).then(() => woken++));
  // From here on, each clock read advances time by a millisecond.
  let nowMs = 0;
  Object.assign(state.env.clock, { monotonicMs: () => nowMs++ });
  for (const cell of cells) state.set(cell, 2, 2);
  await new Promise((resolve) => setImmediate(resolve));
  expect(woken).toBeLessThan(cells.length / 2);
  await Promise.all(waiting);
  expect(woken).toBe(cells.length);
});

describe('read results', () => {
  test('are cached until a dependency changes', () => {
    const state = new Cells();
    state.set('a', ['x'], 5);
    const first = state.current('a');
    expect(state.current('a')).toBe(first);
    state.set('b', [], 6);
    expect(state.current('a')).toBe(first);
    expect(state.asked).toBe(1);
    state.set('a', ['y'], 7);
    expect([state.current('a').found.value, state.current('a').index]).toEqual([['y'], 7]);
    expect(state.asked).toBe(2);
  });

  test('are invalidated by an unwatched topic', () => {
    const state = new Cells();
    state.set('a', ['x'], 5, { unwatched: ['z'] });
    expect(state.current('a').found.topics).toEqual(['a']);
    state.touch('z');
    state.current('a');
    expect(state.asked).toBe(2);
  });

  test('a leader returns the same promise and the same bytes', async () => {
    const state = new Cells();
    state.set('a', [{ A: '<' }], 5);
    const answer = state.current('a');
    expect(answer.leaderJson(false)).toBe(answer.leaderJson(false));
    expect(answer.leaderRead()).toBe(answer.leaderRead());
    const { body, isEmpty, meta } = await answer.leaderJson(false);
    expect((await wholeText(body)).toString()).toBe('[{"A":"\\u003c"}]');
    expect({ isEmpty, meta }).toEqual({
      isEmpty: false,
      meta: { index: 5, knownLeader: true, lastContactMs: 0 },
    });
  });

  test('a higher index of the same value keeps the rendered text', async () => {
    const state = new Cells();
    let index = 5;
    state.set('a', ['x'], 5, { indexOf: () => index });
    const { body } = await state.current('a').leaderJson(true);
    index = 9;
    state.touch('b');
    const later = await state.current('a').leaderJson(true);
    expect(later.meta.index).toBe(9);
    expect(later.body).toBe(body);
    expect(state.asked).toBe(1);
  });

  test('an index of 0 is reported as 1', () => {
    const state = new Cells();
    state.set('a', null, 0);
    expect(state.current('a').index).toBe(1);
  });

  test('errors are thrown and not cached, and state rejections become caller errors', () => {
    const state = new Cells();
    expect(() => state.current('a')).toThrow('no cell a');
    const refusing: AnyReadHandler = {
      ...state.handler,
      query: () => {
        throw new Refusal('not that');
      },
    };
    expect(() => state.readCache.current(refusing, {})).toThrow(refused('not that'));
    expect(state.readCache.size).toBe(0);
  });

  test('results without topics are not cached', () => {
    const state = new Cells();
    state.set('a', 1, 1, { topics: [] });
    state.current('a');
    expect(state.readCache.size).toBe(0);
  });

  test('idle entries are evicted', () => {
    const state = new Cells();
    state.set('a', 1, 1);
    state.set('b', 1, 1);
    state.current('a');
    state.current('b');
    state.env.clock.advance(29_000);
    state.current('a');
    expect([state.readCache.size, state.asked]).toEqual([2, 2]);
    state.env.clock.advance(1000);
    expect([state.readCache.size, state.readCache.idleBytes]).toEqual([0, 0]);
    expect(state.env.clock.nextDueMs()).toBeUndefined();
  });

  test.each([false, true])('a missed change is served within 30 s, with a waiter: %s', async (hasWaiter) => {
    const state = new Cells();
    state.set('a', 'old', 5);
    const waiter = hasWaiter && state.block('a', { minIndex: 5, waitMs: 100_000 });
    for (const value of ['newer', 'newest']) {
      state.current('a');
      state.cells.set('a', { ...state.cells.get('a'), value });
      for (let second = 0; second < 30; second++) {
        expect(state.current('a').found.value).not.toBe(value);
        await state.env.clock.advanceAsync(1000);
      }
      expect(state.current('a').found.value).toBe(value);
    }
    state.cells.set('a', { ...state.cells.get('a'), value: 'last' });
    await state.env.clock.advanceAsync(50_000);
    if (waiter) expect((await waiter).found.value).toBe('last');
  });

  test('the number of entries and their memory stay within limits', () => {
    const state = new Cells({ maxEntries: 10, maxBytes: 100_000, maxWaiters: 10 });
    for (let i = 0; i < 100; i++) {
      state.set(`c${i}`, ['x'.repeat(2000)], 5);
      void state.current(`c${i}`).leaderJson(false);
    }
    expect(state.readCache.size).toBeLessThanOrEqual(10);
    for (let i = 0; i < 10; i++) {
      state.set(`d${i}`, ['x'.repeat(30_000)], 5);
      void state.current(`d${i}`).leaderJson(false);
    }
    expect(state.readCache.idleBytes).toBeLessThanOrEqual(100_000);
    expect(state.readCache.size).toBeGreaterThan(0);
    for (let i = 0; i < 10; i++) {
      state.set(`e${i}`, [], 5, { weightBytes: 60_000 });
      state.current(`e${i}`);
    }
    expect(state.readCache.size).toBe(1);
  });

  test('frequently used entries survive eviction', () => {
    const state = new Cells({ maxEntries: 4, maxBytes: 1e9, maxWaiters: 10 });
    state.set('hot', ['x'], 5);
    state.current('hot');
    for (let i = 0; i < 20; i++) {
      state.set(`c${i}`, [], 5);
      state.current(`c${i}`);
      state.current('hot');
    }
    const { asked } = state;
    state.current('hot');
    expect(state.asked).toBe(asked);
  });
});

describe('blocking', () => {
  test('returns immediately if the index is already higher', async () => {
    const state = new Cells();
    state.set('a', 1, 5);
    expect((await state.block('a', { minIndex: 4 })).index).toBe(5);
    expect(state.readCache.waiting).toBe(0);
  });

  test('wakes on a change and evaluates once for all waiters', async () => {
    const state = new Cells();
    state.set('a', ['old'], 5);
    const calls = Array.from({ length: 100 }, () => state.block('a', { minIndex: 5 }));
    const { asked } = state;
    state.touch('a');
    state.set('a', ['new'], 6);
    const answers = await Promise.all(calls);
    expect(state.asked).toBe(asked + 1);
    expect(new Set(answers).size).toBe(1);
    expect([answers[0]?.index, answers[0]?.found.value]).toEqual([6, ['new']]);
    expect(state.readCache.waiting).toBe(0);
  });

  test('keeps waiting if the index has not passed its minimum', async () => {
    const state = new Cells();
    state.set('a', 'old', 5);
    const call = state.block('a', { minIndex: 10 });
    state.set('a', 'new', 7);
    expect(await isSettled(call)).toBe(false);
    state.set('a', 'newer', 11);
    expect((await call).index).toBe(11);
  });

  test('other topics do not wake it', async () => {
    const state = new Cells();
    state.set('a', 'old', 5);
    const call = state.block('a', { minIndex: 5 });
    state.set('b', 'x', 9);
    expect(await isSettled(call)).toBe(false);
  });

  test('times out after the wait plus at most a sixteenth, with the current result', async () => {
    const state = new Cells();
    state.set('a', 'old', 5);
    const call = state.block('a', { minIndex: 99, waitMs: 1600 });
    await state.env.clock.advanceAsync(1599);
    expect(await isSettled(call)).toBe(false);
    await state.env.clock.advanceAsync(102);
    expect((await call).index).toBe(5);
    expect(state.readCache.waiting).toBe(0);
  });

  test('an abort ends the wait with its reason', async () => {
    const state = new Cells();
    state.set('a', 'old', 5);
    const controller = new AbortController();
    const call = state.block('a', { minIndex: 5, signal: controller.signal });
    const other = state.block('a', { minIndex: 5 });
    controller.abort(new Error('caller left'));
    await expect(call).rejects.toThrow('caller left');
    expect(await isSettled(other)).toBe(false);
    await expect(state.block('a', { minIndex: 5, signal: controller.signal })).rejects.toThrow('caller left');
    expect(state.readCache.waiting).toBe(1);
  });

  test('a restore wakes every query, even with a lower index', async () => {
    const state = new Cells();
    state.set('a', 'old', 50);
    const call = state.block('a', { minIndex: 50 });
    state.cells.set('a', { value: 'restored', indexOf: () => 7, topics: ['a'] });
    await state.store.restore(new Store().snapshot().chunks());
    const answer = await call;
    expect([answer.index, answer.found.value]).toEqual([7, 'restored']);
  });

  test('losing leadership fails only the queries that need the leader', async () => {
    const state = new Cells();
    state.set('a', 'old', 5);
    const strict = state.block('a', { minIndex: 5, needsLeader: true });
    const stale = state.block('a', { minIndex: 5 });
    state.readCache.leadershipLost();
    await expect(strict).rejects.toMatchObject({ code: 'not-leader' });
    expect(await isSettled(stale)).toBe(false);
  });

  test('a query error reaches every waiter', async () => {
    const state = new Cells();
    state.set('a', 'old', 5);
    const call = state.block('a', { minIndex: 5 });
    state.cells.delete('a');
    state.touch('a');
    await expect(call).rejects.toThrow('no cell a');
  });

  test('a permission change ends a query, also if it came first', async () => {
    const state = new Cells();
    state.set('a', 'old', 5);
    const permissionChange = new Cancellation();
    const waiting = state.block('a', { minIndex: 5, permissionChange });
    permissionChange.cancel();
    await expect(waiting).rejects.toBe(PERMISSIONS_CHANGED);
    const { idleBytes } = state.readCache;
    await expect(state.block('a', { minIndex: 5, permissionChange })).rejects.toBe(PERMISSIONS_CHANGED);
    expect(state.readCache).toMatchObject({ idleBytes, waiting: 0 });
  });

  test('the number of blocking queries is bounded', async () => {
    const state = new Cells({ maxEntries: 10, maxBytes: 1e9, maxWaiters: 1 });
    state.set('a', 'old', 5);
    void state.block('a', { minIndex: 5 });
    await expect(state.block('a', { minIndex: 5 })).rejects.toMatchObject({ code: 'rate-limited' });
  });

  test('blocking queries survive cache eviction', async () => {
    const state = new Cells({ maxEntries: 2, maxBytes: 1e9, maxWaiters: 10 });
    state.set('a', 'old', 5);
    const call = state.block('a', { minIndex: 5 });
    for (let i = 0; i < 20; i++) {
      state.set(`c${i}`, i, 6);
      state.current(`c${i}`);
    }
    state.set('a', 'new', 7);
    expect((await call).index).toBe(7);
  });

  test('entries count toward the cache limit only while they have no waiters', async () => {
    const state = new Cells({ maxEntries: 2, maxBytes: 1e9, maxWaiters: 10 });
    const names = ['a', 'b', 'c', 'd', 'e'];
    for (const name of names) state.set(name, 'old', 5);
    const calls = names.map((name) => state.block(name, { minIndex: 5 }));
    state.set('x', 1, 5);
    state.current('x');
    const { asked } = state;
    state.current('x');
    expect(state.asked).toBe(asked);
    expect(state.readCache.size).toBe(6);
    for (const name of names) state.set(name, 'new', 7);
    expect((await Promise.all(calls)).map(({ index }) => index)).toEqual([7, 7, 7, 7, 7]);
    state.set('y', 1, 8);
    state.current('y');
    expect(state.readCache.size).toBeLessThanOrEqual(2);
  });

  test('close rejects every blocking query', async () => {
    const state = new Cells();
    state.set('a', 'old', 5);
    const call = state.block('a', { minIndex: 5 });
    state.readCache.close();
    await expect(call).rejects.toMatchObject({ code: 'shutting-down' });
    expect([state.readCache.size, state.readCache.idleBytes]).toEqual([0, 0]);
  });
});
