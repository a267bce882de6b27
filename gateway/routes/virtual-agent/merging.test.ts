import { expect, test } from 'vitest';
import { mergeHealth, mergeHealthText } from './consul/merged-health.ts';
import { mergeObjects } from './fan-out.ts';

test('objects merge by key; for duplicates the worst status wins, then the first agent', () => {
  const merged = mergeObjects([
    '{"k1":{"Status":"passing"},"k2":{"Status":"passing","from":"a"}}',
    '{"k1":{"Status":"critical"},"k2":{"Status":"passing","from":"b"},"k3":{}}',
    '{"k1":{"Status":"warning"}}',
  ]);
  expect(merged).toBe('{"k1":{"Status":"critical"},"k2":{"Status":"passing","from":"a"},"k3":{}}');
  expect(mergeObjects(['{}', '{}'])).toBe('{}');
  expect(mergeObjects(['{}', 'oops'])).toBeUndefined();
});

test('health by name is the status of the worst instance', () => {
  const entry = (status: string) => `[{"AggregatedStatus":"${status}"}]`;
  const merge = (...statuses: string[]) => mergeHealth(statuses.map(entry));
  expect(merge('passing', 'warning')).toMatchObject({ status: 429, reason: 'warning' });
  expect(merge('critical', 'warning')).toMatchObject({ status: 503, reason: 'critical' });
  expect(merge('maintenance', 'critical')).toMatchObject({ status: 503, reason: 'maintenance' });
  expect(merge('passing')?.text).toBe(entry('passing'));
  expect(mergeHealth([])).toBeUndefined();
  expect(mergeHealth(['oops'])).toBeUndefined();
});

test('merges plain-text health statuses', () => {
  expect(mergeHealthText(['passing', 'maintenance'])).toEqual({
    status: 503,
    reason: 'maintenance',
    text: 'maintenance',
  });
  expect(mergeHealthText([])).toBeUndefined();
});
