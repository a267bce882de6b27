import { beforeEach, expect, test } from 'vitest';
import { critical, passing, warning } from '../checks/types.ts';
import { Doubts } from './doubts.ts';

const DOWN = critical('refused\n');
let doubts: Doubts;

beforeEach(() => {
  doubts = new Doubts('a');
  doubts.setContact('established', 0);
});

const decide = ({ check, serial }, kind, result = null) =>
  doubts.decided({ check, serial, kind, result, witnesses: kind === 'alone' ? [] : ['b'] });
const published = (result) => [{ kind: 'publish', check: 'c', result }];

test.each([
  ['confirmed', null, critical('refused\nObserved by a and b.')],
  ['unconfirmed', null, critical('refused\nObserved by a. It did not pass on b within 2s.')],
  ['alone', null, DOWN],
  ['overruled', passing('ok'), passing('ok\nObserved by b. The check is critical on a.')],
])('a failure waits for the verdict %s', (kind, result, expected) => {
  expect(doubts.failed('c', DOWN, true, 0)).toBeUndefined();
  expect(decide(doubts.take(0)[0], kind, result)).toEqual(published(expected));
});

test('a late pass replaces a published failure, and later failures wait again', () => {
  doubts.failed('c', DOWN, true, 0);
  const [doubt] = doubts.take(0);
  decide(doubt, 'unconfirmed');
  expect(decide(doubt, 'overruled', passing(''))).toMatchObject(published({ status: 'passing' }));
  expect(doubts.failed('c', DOWN, false, 1000)).toBeUndefined();
  expect(doubts.take(1000)).toMatchObject([{ attempt: 0, isUrgent: true }]);
});

test('a verdict does not apply after a recovery, or to a worse result', () => {
  doubts.failed('c', warning(''), true, 0);
  const [first] = doubts.take(0);
  doubts.failed('c', DOWN, true, 1);
  expect(decide(first, 'confirmed')).toEqual([]);
  const [second] = doubts.take(1);
  doubts.forget('c');
  expect([second.status, decide(second, 'confirmed')]).toEqual(['critical', []]);
});

test('a lasting failure goes to the next witness at doubling intervals, up to 15 s', () => {
  const asked = [];
  for (let second = 0; second <= 60; second += 2) {
    doubts.failed('c', DOWN, second === 0, second * 1000);
    for (const doubt of doubts.take(second * 1000)) {
      asked.push(`${doubt.attempt}@${second}`);
      decide(doubt, 'confirmed');
    }
  }
  expect(asked.join(' ')).toBe('0@0 1@2 2@4 3@8 4@16 5@32 6@48');
});

test('open doubts are bounded, and one without a verdict is repeated', () => {
  for (let n = 0; n < 1000; n++) doubts.failed(`c${n}`, DOWN, true, 0);
  const sent = doubts.take(0);
  expect([sent.length, doubts.take(1).length]).toEqual([256, 0]);
  decide(sent[0], 'confirmed');
  expect(doubts.take(2)).toMatchObject([{ check: 'c256' }]);
  const repeated = [1, 2, 3, 4].flatMap((round) => doubts.take(round * 10_000));
  expect(repeated.map(({ check }) => check)).toContain('c1');
});

test('without a leader nothing is published or removed, and heartbeats then get one TTL', () => {
  doubts.setContact('lost', 0);
  expect(doubts.expired('c', DOWN, 15_000, 20_000)).toBeUndefined();
  expect([doubts.take(90_000), doubts.overdue('d', DOWN, 15_000, 90_000)]).toEqual([[], []]);
  doubts.setContact('established', 100_000);
  doubts.overdue('d', DOWN, 15_000, 114_000);
  expect(doubts.take(114_000)).toEqual([]);
  expect(decide(doubts.take(115_000)[0], 'alone')).toEqual(published(DOWN));
});

test('only a confirmation that was requested for it removes a service', () => {
  doubts.failed('c', DOWN, false, 60_000);
  const [earlier] = doubts.take(60_000);
  doubts.overdue('c', DOWN, 10_000, 61_000);
  expect(decide(earlier, 'confirmed')).toEqual([]);
  const [fresh] = doubts.take(61_000);
  expect(decide(fresh, 'unconfirmed')).toEqual([]);
  expect(decide(fresh, 'confirmed')).toEqual([{ kind: 'remove', check: 'c' }]);
});

test('beside older servers the agent decides alone', () => {
  doubts.failed('c', DOWN, true, 0);
  expect(doubts.setContact('unsupported', 1)).toEqual(published(DOWN));
  expect([doubts.failed('c', DOWN, true, 2), doubts.expired('d', DOWN, 1000, 2)]).toEqual([DOWN, DOWN]);
  expect(doubts.overdue('c', DOWN, 1000, 2)).toEqual([{ kind: 'remove', check: 'c' }]);
});
