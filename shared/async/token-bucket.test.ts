import { expect, test } from 'vitest';
import { TokenBucket } from './token-bucket.ts';

test('a bucket gives a burst, then what time adds', () => {
  const bucket = new TokenBucket({ perSecond: 10, burst: 3 });
  const takeAt = (nowMs: number, wanted?: number) => [bucket.take(nowMs, wanted), bucket.waitMs];
  expect(takeAt(0, 5)).toEqual([3, 100]);
  expect(takeAt(50)).toEqual([0, 50]);
  expect(takeAt(100)).toEqual([1, 100]);
  expect(takeAt(90)).toEqual([0, 100]);
  expect(takeAt(10_000, 2)).toEqual([2, 0]);
  expect(takeAt(10_000, 2)).toEqual([1, 100]);
});

test('what is added fills it, and no more than it holds', () => {
  const bucket = new TokenBucket({ perSecond: 10, burst: 2 });
  expect([bucket.take(0), bucket.take(0), bucket.take(0)]).toEqual([1, 1, 0]);
  bucket.add(0.5);
  expect(bucket.take(0)).toBe(0);
  bucket.add(0.5);
  expect(bucket.take(0)).toBe(1);
  bucket.add(100);
  expect(bucket.take(0, 100)).toBe(2);
});
