import { describe, expect, test } from 'vitest';
import { responseOf } from '../testing/show-page.tsx';
import { readHistory } from './failure-chart.tsx';
import { failureSeries } from './failure-series.ts';

const at = (ms: number, Kind: string, rest = {}) => ({
  ...{ Index: ms, Time: new Date(ms).toISOString(), Kind, Action: 'changed' },
  ...{ Node: 'n1', Service: 'web', ServiceID: 'web-1', ...rest },
});
const status = (ms: number, From?: string, To?: string, rest = {}) =>
  at(ms, 'health', { CheckID: 'up', From, To, ...rest });
const failed = (ms: number, rest = {}) => status(ms, 'passing', 'critical', rest);
const OF_NODE = { CheckID: 'serfHealth', Service: undefined, ServiceID: undefined };
const check = (node = 'n1', serviceId = 'web-1', id = 'up') => ({ node, serviceId, id });
const series = (failures: object[], changes: object[], placements = ['n1']) =>
  failureSeries({ failures, services: [{ name: 'web', placements }] }, changes, 100)
    .map(({ count, fromMs }) => `${fromMs}:${count}`)
    .join(' ');

test('an instance counts once, however many of its checks fail', () => {
  const changes = [
    failed(400, { CheckID: 'disk' }),
    failed(300),
    status(200, 'critical', 'passing'),
    failed(50),
  ];
  expect(series([check(), check('n1', 'web-1', 'disk')], changes)).toBe('100:1 200:0 300:1');
});

test('maintenance and pending checks are not failures', () => {
  const CheckID = '_service_maintenance:web-1';
  const changes = [
    status(400, 'critical', undefined, { CheckID }),
    status(300, 'pending', 'passing'),
    status(200, undefined, 'pending'),
  ];
  expect(series([], changes)).toBe('100:0');
});

test('a move neither ends nor starts a failure', () => {
  const changes = [at(300, 'service', { Node: 'n2', From: 'n1', To: 'n2' }), failed(200)];
  expect(series([check('n2')], changes, ['n2'])).toBe('100:0 200:1');
});

test('a failed node counts with the instances that it had at the time', () => {
  const changes = [
    at(400, 'service', { Node: 'n2', From: 'n1', To: 'n2', ServiceID: 'web-3' }),
    failed(300, OF_NODE),
    failed(200),
  ];
  expect(series([check(), check('n1', '', 'serfHealth')], changes, ['n1', 'n1', 'n2'])).toBe(
    '100:0 200:1 300:3 400:2',
  );
});

test('a removed instance counts until its removal, and makes the time before unknown if its status was not recorded', () => {
  const removed = at(300, 'service', { Action: 'deleted' });
  expect(series([], [status(300, 'critical'), removed], [])).toBe('100:1 300:0');
  expect(series([], [removed, failed(200)], [])).toBe('300:0');
});

test('nothing is known before a snapshot restore', () => {
  expect(series([check()], [failed(400), at(300, 'config', { Key: 'snapshot' }), failed(200)])).toBe(
    '300:0 400:1',
  );
});

describe('the history is complete', () => {
  const sinceMs = async (all: ReturnType<typeof at>[], isPartial = false) => {
    const call = async ({ query: { kind, limit, until } }) => {
      const found = all.filter(({ Kind, Time }) => kind.includes(Kind) && !(Time > until));
      return { ...responseOf(found.slice(0, limit)), isPartial };
    };
    return (await readHistory(call, 'dc1', 100, new AbortController().signal)).sinceMs;
  };
  const flood = (length: number) => Array.from({ length }, (_, i) => failed(10_000 - i));
  const early = [at(2, 'health'), at(1, 'service')];

  test('for the whole range if both kinds have earlier entries', async () => {
    expect(await sinceMs([...flood(2500), ...early])).toBe(100);
    expect(await sinceMs(early, true)).toBe(100);
  });

  test('from the oldest entry of a kind that has none', async () => {
    expect(await sinceMs([failed(500), at(1, 'service')])).toBe(500);
    expect(await sinceMs([at(400, 'service'), at(1, 'health')])).toBe(400);
    expect(await sinceMs([])).toBeUndefined();
  });

  test('from the last entry read if there are too many', async () => {
    expect(await sinceMs([...flood(6000), ...early])).toBe(5005);
  });
});
