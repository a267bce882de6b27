import { expect, test } from 'vitest';
import { median } from './workloads.ts';

test('the median of an even number of rounds lies between the two middle ones', () => {
  expect(median([10, 2])).toBe(6);
  expect(median([10, 1, 2, 3])).toBe(2.5);
  expect(median([10, 1, 2])).toBe(2);
});
