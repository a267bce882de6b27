import { expect, test } from 'vitest';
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
