import { expect, test } from 'vitest';
import { DeadlineQueue } from '../collections/deadline-queue.ts';
import { SeededRandom } from '../testing/simulated-env.ts';
import { MIN_WAITS_OF_CALLER, WaitEnds } from './wait-ends.ts';

/** Watchers that start within `startMs`, and renew at once whenever their wait and the server's jitter have passed. */
function simulate({ watchers, startMs, waitMs = 120_000, ofCaller = watchers, rounds = 30 }) {
  const [ends, random] = [new WaitEnds(), new SeededRandom(1)];
  const due = new DeadlineQueue();
  for (let n = 0; n < watchers; n++) due.set((n * startMs) / watchers, { n });
  const perSecond: number[] = [];
  const waits: { nowMs: number; waitMs: number }[] = [];
  for (let next = due.first; next.dueMs < rounds * waitMs; next = due.first) {
    const { dueMs: nowMs, item } = next;
    due.removeFirst();
    if ('planned' in item)
      perSecond[Math.floor(nowMs / 1000)] = (perSecond[Math.floor(nowMs / 1000)] ?? 0) + 1;
    item.planned?.release();
    const planned = ends.plan(nowMs, waitMs, `/v1/health/service/host-${item.n}`, ofCaller);
    waits.push({ nowMs, waitMs: planned?.waitMs ?? waitMs });
    due.set(nowMs + (planned?.waitMs ?? waitMs) * (1 + random.next() / 16), { n: item.n, planned });
  }
  const shortened = waits.filter((each) => each.waitMs < waitMs);
  return { peak: Math.max(...perSecond.filter(Boolean)), shortened };
}

test('a herd is spread from its first renewal, and then left alone', () => {
  const herd = { watchers: 20_000, startMs: 5000, rounds: 10 };
  const { peak, shortened } = simulate(herd);
  expect(simulate({ ...herd, ofCaller: 1 }).peak).toBeGreaterThan(2500);
  expect(peak).toBeLessThan(800);
  expect(shortened.every(({ waitMs }) => waitMs >= 60_000)).toBe(true);
  expect(shortened.filter(({ nowMs }) => nowMs > 3 * 120_000)).toEqual([]);
});

test.each([
  ['a small burst', { watchers: 1500, startMs: 0 }],
  [
    'many waits that are spread already',
    { watchers: 60_000, startMs: 60_000, waitMs: 60_000, rounds: 4, from: 60_000 },
  ],
  ['waits under a minute', { watchers: 20_000, startMs: 0, waitMs: 59_000, rounds: 2 }],
  ['callers with few waits', { watchers: 20_000, startMs: 0, ofCaller: MIN_WAITS_OF_CALLER - 1, rounds: 2 }],
])('nothing changes for %s', (_, { from = 0, ...options }) => {
  expect(simulate(options).shortened.filter(({ nowMs }) => nowMs >= 2 * from).length).toBe(0);
});

test('requests for one subject get the same end, so that they can still share an upstream wait', () => {
  const ends = new WaitEnds();
  for (let n = 0; n < 1600; n++) ends.plan(0, 120_000, String(n), 1000);
  const endOf = (nowMs) => nowMs + ends.plan(nowMs, 120_000, '/v1/health/service/web', 1000).waitMs;
  expect(endOf(100)).toBeLessThan(120_000);
  expect(endOf(900)).toBe(endOf(100));
});
