import { expect, test } from 'vitest';
import { TRUSTED } from '../../acl/caller.ts';
import { ConflictLog } from './conflict-log.ts';

function setUp() {
  const [time, lines] = [{ ms: 0 }, []];
  const log = new ConflictLog({ monotonicMs: () => time.ms }, { warn: (_, fields) => lines.push(fields) });
  const add = (id, caller = '192.0.2.1') =>
    log.add({ reason: 'no-fit', kind: 'service', id, caller, services: [] });
  return { add, lines, list: () => log.repeated(TRUSTED), time };
}

test("one caller's loop leaves lines for the others, and the next line counts what was omitted", () => {
  const { add, lines, list } = setUp();
  for (let i = 0; i < 1000; i++) add('loop', `192.0.2.${i % 200}`);
  add('other');
  expect(lines.slice(5)).toMatchObject([{ id: 'other', omitted: 995 }]);
  expect(list()).toMatchObject([{ ID: 'loop', Count: 1000, Callers: { length: 4 } }]);
});

test('many long IDs get a bounded number of lines and entries', () => {
  const { add, lines, list } = setUp();
  for (let i = 0; i < 15_000; i++) add(`${Math.floor(i / 3)}`.padEnd(10_000));
  expect([lines.length, list().length, list()[0].ID.length]).toEqual([100, 1024, 257]);
});

test('only three times within the last hour count as repeated', () => {
  const { add, list, time } = setUp();
  const countsAt = (minutes) => {
    time.ms = minutes * 60_000;
    add('web');
    return list().map(({ Count }) => Count);
  };
  expect([0, 40, 80, 90, 160].map(countsAt)).toEqual([[], [], [], [4], []]);
});
