import { expect, test } from 'vitest';
import { backoffMs } from './backoff.ts';

const LIMITS = { initialMs: 100, maxMs: 1000 };

test('doubles up to the limit, and does not overflow', () => {
  expect([0, 1, 3, 4, 1e6].map((retries) => backoffMs(LIMITS, retries, 0.9))).toEqual([
    100, 200, 800, 1000, 1000,
  ]);
});

test('applies jitter after the limit', () => {
  const backoff = { ...LIMITS, jitter: [0.5, 1.5] } as const;
  expect([0, 0.5, 0.75].map((draw) => backoffMs(backoff, 9, draw))).toEqual([500, 1000, 1250]);
});

test('grows by another function', () => {
  const backoff = { ...LIMITS, growth: (retries: number) => (retries + 1) ** 2 };
  expect([0, 1, 2, 3].map((retries) => backoffMs(backoff, retries))).toEqual([100, 400, 900, 1000]);
});
