import { beforeEach, expect, test } from 'vitest';
import { critical, passing, warning } from '../checks/types.ts';
import { OpinionRequests } from './opinion-requests.ts';

const DOWN = critical('refused\n');
let requests: OpinionRequests;

beforeEach(() => {
  requests = new OpinionRequests('a');
  requests.setContact('established', 0);
});

const decide = ({ check, serial }, kind, result = null) =>
  requests.decided({ check, serial, kind, result, witnesses: kind === 'alone' ? [] : ['b'] });
const published = (result) => [{ kind: 'publish', check: 'c', result }];

test.each([
  ['confirmed', null, critical('refused\nObserved by a and b.')],
  ['unconfirmed', null, critical('refused\nObserved by a. It did not pass on b within 2s.')],
  ['alone', null, DOWN],
  ['overruled', passing('ok'), passing('ok\nObserved by b. The check is critical on a.')],
])('a failure waits for the verdict %s', (kind, result, expected) => {
  expect(requests.failed('c', DOWN, true, 0)).toBeUndefined();
  expect(decide(requests.take(0)[0], kind, result)).toEqual(published(expected));
});

test('a late pass replaces a published failure, and later failures wait again', () => {
  requests.failed('c', DOWN, true, 0);
  const [request] = requests.take(0);
  decide(request, 'unconfirmed');
  expect(decide(request, 'overruled', passing(''))).toMatchObject(published({ status: 'passing' }));
  expect(requests.failed('c', DOWN, false, 1000)).toBeUndefined();
  expect(requests.take(1000)).toMatchObject([{ attempt: 0, isUrgent: true }]);
});

test('a verdict does not apply after a recovery, or to a worse result', () => {
  requests.failed('c', warning(''), true, 0);
  const [first] = requests.take(0);
  requests.failed('c', DOWN, true, 1);
  expect(decide(first, 'confirmed')).toEqual([]);
  const [second] = requests.take(1);
  requests.forget('c');
  expect([second.status, decide(second, 'confirmed')]).toEqual(['critical', []]);
});

test('a lasting failure goes to the next witness at doubling intervals, up to 15 s', () => {
  const asked = [];
  for (let second = 0; second <= 60; second += 2) {
    requests.failed('c', DOWN, second === 0, second * 1000);
    for (const request of requests.take(second * 1000)) {
      asked.push(`${request.attempt}@${second}`);
      decide(request, 'confirmed');
    }
  }
  expect(asked.join(' ')).toBe('0@0 1@2 2@4 3@8 4@16 5@32 6@48');
});

test('open requests are bounded, and one without a verdict is repeated', () => {
  for (let n = 0; n < 1000; n++) requests.failed(`c${n}`, DOWN, true, 0);
  const sent = requests.take(0);
  expect([sent.length, requests.take(1).length]).toEqual([256, 0]);
  decide(sent[0], 'confirmed');
  expect(requests.take(2)).toMatchObject([{ check: 'c256' }]);
  const repeated = [1, 2, 3, 4].flatMap((round) => requests.take(round * 10_000));
  expect(repeated.map(({ check }) => check)).toContain('c1');
});

test('without a leader nothing is published or removed, and heartbeats then get one TTL', () => {
  requests.setContact('lost', 0);
  expect(requests.expired('c', DOWN, 15_000, 20_000)).toBeUndefined();
  expect([requests.take(90_000), requests.overdue('d', DOWN, 15_000, 90_000)]).toEqual([[], []]);
  requests.setContact('established', 100_000);
  requests.overdue('d', DOWN, 15_000, 114_000);
  expect(requests.take(114_000)).toEqual([]);
  expect(decide(requests.take(115_000)[0], 'alone')).toEqual(published(DOWN));
});

test('only a confirmation that was requested for it removes a service', () => {
  requests.failed('c', DOWN, false, 60_000);
  const [earlier] = requests.take(60_000);
  requests.overdue('c', DOWN, 10_000, 61_000);
  expect(decide(earlier, 'confirmed')).toEqual([]);
  const [fresh] = requests.take(61_000);
  expect(decide(fresh, 'unconfirmed')).toEqual([]);
  expect(decide(fresh, 'confirmed')).toEqual([{ kind: 'remove', check: 'c' }]);
});

test('beside older servers the agent decides alone', () => {
  requests.failed('c', DOWN, true, 0);
  expect(requests.setContact('unsupported', 1)).toEqual(published(DOWN));
  expect([requests.failed('c', DOWN, true, 2), requests.expired('d', DOWN, 1000, 2)]).toEqual([DOWN, DOWN]);
  expect(requests.overdue('c', DOWN, 1000, 2)).toEqual([{ kind: 'remove', check: 'c' }]);
});

test('a removal waits for a slow witness, unless the check is registered again', () => {
  for (const isRenewed of [false, true]) {
    requests.overdue('c', DOWN, 0, 0, 60_000);
    const [request] = requests.take(0);
    decide(request, 'unconfirmed');
    requests.failed('c', DOWN, false, 20_000);
    requests.overdue('c', DOWN, 0, 30_000, 60_000);
    expect(requests.take(30_000)).toEqual([]);
    if (isRenewed) requests.cancelRemoval('c');
    expect(decide(request, 'confirmed')).toEqual(isRenewed ? [] : [{ kind: 'remove', check: 'c' }]);
  }
});

test.each([
  ['the request is lost', undefined, 30_000],
  ['no witness is able', [], 30_000],
  ['the witness never reports', ['b'], 90_000],
])('a removal is requested again if %s', (_, witnesses, atMs) => {
  requests.overdue('c', DOWN, 0, 0, 60_000);
  const [request] = requests.take(0);
  if (witnesses) requests.decided({ ...request, kind: 'unconfirmed', result: null, witnesses }, 2000);
  requests.take(10_000);
  requests.overdue('c', DOWN, 0, atMs, 60_000);
  expect(decide(requests.take(atMs)[0], 'confirmed')).toEqual([{ kind: 'remove', check: 'c' }]);
});
