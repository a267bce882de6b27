import { expect, test } from 'vitest';
import { checkReadOrder } from './read-order.ts';

const read = (mode, start, end, index) => ({ mode, via: 'a', start, end, index });

test.each(['default', 'consistent', 'min-index'])(
  'a %s read may not be older than an earlier one',
  (mode) => {
    expect(checkReadOrder([read(mode, 5, 6, 8), read('stale', 1, 2, 9), read('stale', 3, 4, 7)])).toEqual([
      `a ${mode} read via a [5 … 6] returned index 8, after a stale read via a [1 … 2] returned index 9`,
    ]);
  },
);

test('stale and overlapping reads may be older', () => {
  expect(
    checkReadOrder([read('default', 1, 3, 9), read('default', 3, 4, 8), read('stale', 5, 6, 7)]),
  ).toEqual([]);
});
