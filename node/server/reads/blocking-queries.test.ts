import { expect, test, vi } from 'vitest';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { BlockingQueries } from './blocking-queries.ts';

test.each([
  [120_000, 25, 35],
  [10_000, 300, 500],
])("500 waits of %i ms keep Consul's bounds, and end at %i to %i moments", (waitMs, least, most) => {
  const env = simulatedEnv(1);
  const queries = new BlockingQueries(env, 500);
  const [waiters, ends] = [new Set(), new Set()];
  for (let i = 0; i < 500; i++) {
    const startMs = env.clock.monotonicMs();
    const timedOut = (waiter) => {
      queries.end(waiters, waiter);
      ends.add(Math.round(env.clock.monotonicMs()));
      expect(env.clock.monotonicMs() - startMs).toBeGreaterThanOrEqual(waitMs);
      expect(env.clock.monotonicMs() - startMs).toBeLessThanOrEqual((waitMs * 17) / 16);
    };
    void queries.begin(waiters, { waitMs }, { timedOut });
    env.clock.advance(1);
  }
  env.clock.advance(2 * waitMs);
  expect(queries.count).toBe(0);
  expect(ends.size).toBeGreaterThanOrEqual(least);
  expect(ends.size).toBeLessThanOrEqual(most);
});

test('long waits share their timers, which outlive a cancelled wait but not the last one', () => {
  const env = simulatedEnv(1);
  const queries = new BlockingQueries(env, 500);
  const setTimer = vi.spyOn(env.clock, 'setTimer');
  const [waiters, expired] = [new Set(), []];
  const timedOut = (waiter) => queries.end(waiters, waiter) && expired.push(waiter.minIndex);
  const begin = () => {
    for (let i = 0; i < 500; i++) void queries.begin(waiters, { minIndex: i, waitMs: 120_000 }, { timedOut });
  };
  begin();
  expect(setTimer.mock.calls.length).toBeLessThanOrEqual(30);
  for (const waiter of waiters) queries.end(waiters, waiter);
  expect(env.clock.nextDueMs()).toBeUndefined();

  begin();
  for (const waiter of waiters) if (waiter.minIndex % 2 === 0) queries.end(waiters, waiter);
  env.clock.advance(127_500);
  expect(expired.sort((a, b) => a - b)).toEqual(Array.from({ length: 250 }, (_, i) => 2 * i + 1));
});
