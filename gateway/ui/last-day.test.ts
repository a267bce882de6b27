import { expect, test } from 'vitest';
import type { HistoryEntry } from '../../shared/model/history.ts';
import { failuresOf } from './last-day.tsx';

const NOW = 1000;
const at = (ms: number, rest: Partial<HistoryEntry>) =>
  ({
    Index: ms,
    Time: new Date(ms).toISOString(),
    Kind: 'health',
    Action: 'changed',
    ...{ Node: 'n1', ServiceID: 'web-1', CheckID: 'up' },
    ...rest,
  }) as HistoryEntry;
const check = (status: string) => ({ id: 'up', node: 'n1', status });
const between = (changes: readonly HistoryEntry[], ...checks: ReturnType<typeof check>[]) =>
  failuresOf(changes, checks, 0, NOW).map(({ fromMs, status, toMs }) => [status, fromMs, toMs]);

test('a failure lasts from one status change to the next', () => {
  const changes = [
    at(900, { From: 'passing', To: 'critical' }),
    at(500, { From: 'warning', To: 'passing' }),
    at(300, { From: 'critical', To: 'warning' }),
  ];
  expect(between(changes, check('critical'))).toEqual([
    ['warning', 300, 500],
    ['critical', 900, NOW],
    ['critical', 0, 300],
  ]);
});

test('a check without changes has its current status for the whole period', () => {
  expect(between([], check('critical'))).toEqual([['critical', 0, NOW]]);
  expect(between([], check('passing'))).toEqual([]);
});

test('deregistering an instance ends its failure', () => {
  const gone = at(700, { Kind: 'service', Action: 'deleted' });
  expect(between([gone, at(400, { From: 'passing', To: 'critical' })])).toEqual([['critical', 400, 700]]);
});
