import { expect, test } from 'vitest';
import { groupBulkWrites, withoutFrequentWrites } from './history.ts';

const at = (seconds, rest) => ({ Time: new Date(seconds * 1000).toISOString(), Action: 'created', ...rest });
const registered = (seconds, Accessor = 'a') =>
  at(seconds, { Kind: 'service', ServiceID: `web-${seconds}`, Accessor });
const imported = [105, 104, 103, 102, 101].map((seconds) => registered(seconds));
const sizes = (rows) => rows.map(({ bulk }) => bulk?.length ?? 1);

test('a bulk write is one row, even if other changes interrupt it', () => {
  const between = [at(103.5, { Kind: 'key', Key: 'k', Accessor: 'a' }), registered(102.5, 'b')];
  const rows = groupBulkWrites([...imported, ...between, registered(60)]);
  expect(rows.map(({ Key, ServiceID }) => Key ?? ServiceID)).toEqual(['web-105', 'k', 'web-102.5', 'web-60']);
  expect(sizes(rows)).toEqual([5, 1, 1, 1]);
  expect(sizes(groupBulkWrites(imported.slice(1)))).toEqual([1, 1, 1, 1]);
});

test('a bulk write is incomplete if the unread changes may continue it', () => {
  expect(groupBulkWrites(imported, registered(100))).toMatchObject([{ isIncomplete: true }]);
  expect(groupBulkWrites(imported, registered(60))).toMatchObject([{ isIncomplete: false }]);
});

test('a recursive delete of many keys is not mistaken for a frequent write', () => {
  const removal = at(1, { Kind: 'key', Action: 'deleted', Key: 'config/', Count: 40 });
  const counter = at(2, { Kind: 'key', Action: 'changed', Key: 'counter', Count: 40 });
  expect(withoutFrequentWrites([counter, removal])).toEqual([removal]);
});
