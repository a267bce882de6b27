import { expect, test, vi } from 'vitest';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { BlockingQueries } from './blocking-queries.ts';

test.each([
  [120_000, 25, 35],
  [10_000, 300, 500],
])("500 waits of %i ms keep Consul's bounds, and end at %i to %i moments", (waitMs, least, most) => {
  const env = simulatedEnv(1);
  const ends = new Set();
  const timedOut = (waiter) => {
    queries.end(waiter);
    ends.add(Math.round(env.clock.monotonicMs()));
    const waitedMs = env.clock.monotonicMs() - waiter.watched.startMs;
    expect(waitedMs).toBeGreaterThanOrEqual(waitMs);
    expect(waitedMs).toBeLessThanOrEqual((waitMs * 17) / 16);
  };
  const queries = new BlockingQueries(env, 500, { timedOut });
  for (let i = 0; i < 500; i++) {
    void queries.begin({ waiters: new Set(), startMs: env.clock.monotonicMs() }, { waitMs });
    env.clock.advance(1);
  }
  env.clock.advance(2 * waitMs);
  expect(queries.count).toBe(0);
  expect(ends.size).toBeGreaterThanOrEqual(least);
  expect(ends.size).toBeLessThanOrEqual(most);
});

test('long waits share their timers, which outlive a cancelled wait but not the last one', () => {
  const env = simulatedEnv(1);
  const setTimer = vi.spyOn(env.clock, 'setTimer');
  const [waiters, expired] = [new Set(), []];
  const timedOut = (waiter) => queries.end(waiter) && expired.push(waiter.minIndex);
  const queries = new BlockingQueries(env, 500, { timedOut });
  const begin = () => {
    for (let i = 0; i < 500; i++) void queries.begin({ waiters }, { minIndex: i, waitMs: 120_000 });
  };
  begin();
  expect(setTimer.mock.calls.length).toBeLessThanOrEqual(30);
  for (const waiter of waiters) queries.end(waiter);
  expect(env.clock.nextDueMs()).toBeUndefined();

  begin();
  for (const waiter of waiters) if (waiter.minIndex % 2 === 0) queries.end(waiter);
  env.clock.advance(127_500);
  expect(expired.sort((a, b) => a - b)).toEqual(Array.from({ length: 250 }, (_, i) => 2 * i + 1));
});
