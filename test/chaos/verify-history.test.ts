import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import type { ChaosOperation, RunHistory } from './run-history.ts';
import { readHistory, writeHistory } from './run-history.ts';
import { verifyHistory } from './verify-history.ts';

const folder = mkdtempSync(join(tmpdir(), 'proconsul-judge-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

function op(
  key: string,
  at: readonly [number, number?],
  input: ChaosOperation['input'],
  output?: ChaosOperation['output'],
): ChaosOperation {
  return { client: 0, key, input, output, start: at[0], end: at[1] ?? Number.POSITIVE_INFINITY };
}

const read = { kind: 'get', isConsistent: true } as const;
const lazyRead = { kind: 'get' } as const;
const done = { kind: 'done', applied: true } as const;
const is = (value: string, modifyIndex: number) => ({ kind: 'value', value, modifyIndex }) as const;

const VALID_HISTORY: RunHistory = {
  seed: 1,
  servers: 3,
  through: 'servers',
  operations: [
    op('kv/a', [0, 1], { kind: 'put', value: 'a1' }, done),
    op('kv/a', [2, 3], read, is('a1', 5)),
    op('kv/a', [4, 5], { kind: 'cas', value: 'a2', index: 5 }, done),
    op('kv/a', [6], { kind: 'put', value: 'a3' }),
    op('kv/a', [7, 8], lazyRead, is('a2', 6)),
    op('service/web', [0, 1], { kind: 'put', value: 'w1' }, done),
    op('service/web', [2, 3], read, is('w1', 9)),
    op('lock/l', [0, 1], { kind: 'acquire', value: 'x', session: 's1' }, done),
    op('lock/l', [2, 3], { kind: 'acquire', value: 'y', session: 's2' }, { kind: 'done', applied: false }),
  ],
  holds: [
    { session: 's1', key: 'lock/l', from: 1, to: 4 },
    { session: 's2', key: 'lock/l', from: 5, to: 6 },
  ],
  watches: [
    {
      target: '/v1/kv/a',
      watchers: {
        w: [
          { index: 5, view: { a: { modifyIndex: 5, value: 'a1' } } },
          { index: 6, view: { a: { modifyIndex: 6, value: 'a2' } } },
        ],
      },
      final: { a: { modifyIndex: 6, value: 'a2' } },
    },
  ],
  agentServices: [{ id: 'one', allowed: [80, 81], found: [81] }],
  faults: [],
  failed: 0,
};

/** The names of the failed checks. */
const failedChecks = (history: RunHistory) =>
  verifyHistory(history).flatMap(({ name, passed }) => (passed ? [] : [name]));
const withOperation = (...more: ChaosOperation[]): RunHistory => ({
  ...VALID_HISTORY,
  operations: [...VALID_HISTORY.operations, ...more],
});

test('a valid history passes, also after a round trip through a file', () => {
  expect(failedChecks(VALID_HISTORY)).toEqual([]);
  const file = join(folder, 'history.json');
  writeHistory(file, VALID_HISTORY);
  expect(readHistory(file)).toEqual(VALID_HISTORY);
  writeFileSync(file, '{"operations": 3}');
  expect(() => readHistory(file)).toThrow('holds no history of a run');
});

test('a stale consistent read, a lost write and a lost registration are found', () => {
  expect(failedChecks(withOperation(op('kv/a', [20, 21], read, is('a1', 5))))).toEqual([
    'keys: writes and consistent reads',
    'keys: default reads too',
  ]);
  expect(
    failedChecks(withOperation(op('kv/a', [20, 21], read, { kind: 'value', value: null, modifyIndex: 0 }))),
  ).toContain('keys: writes and consistent reads');
  expect(
    failedChecks(
      withOperation(op('service/web', [20, 21], read, { kind: 'value', value: null, modifyIndex: 0 })),
    ),
  ).toContain('catalog: writes and consistent reads');
});

test('reports a stale default read separately', () => {
  expect(failedChecks(withOperation(op('kv/a', [20, 21], lazyRead, is('a1', 5))))).toEqual([
    'keys: default reads too',
  ]);
});

test('detects a lock granted twice, in the responses and in the hold intervals', () => {
  const twice = op('lock/l', [2, 3], { kind: 'acquire', value: 'z', session: 's3' }, done);
  expect(failedChecks(withOperation(twice))).toEqual(['locks: acquire, release, consistent reads']);
  const holds = [...VALID_HISTORY.holds, { session: 's3', key: 'lock/l', from: 3, to: 4 }];
  expect(failedChecks({ ...VALID_HISTORY, holds })).toEqual(['locks: one holder at a time']);
});

test('detects a watcher that missed the final state and a service in an unexpected state', () => {
  const watches = VALID_HISTORY.watches.map((watch) => ({ ...watch, final: {} }));
  expect(failedChecks({ ...VALID_HISTORY, watches })).toEqual(['watch /v1/kv/a']);
  for (const found of [[], [82], [80, 81]]) {
    const agentServices = [{ id: 'one', allowed: [80, 81], found }];
    expect(failedChecks({ ...VALID_HISTORY, agentServices })).toEqual(['services of agents']);
  }
  const gone = [{ id: 'one', allowed: [null], found: [] }];
  expect(failedChecks({ ...VALID_HISTORY, agentServices: gone })).toEqual([]);
});
