import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { sortFew } from './sort-few.ts';

test('the order is that of the built-in stable sort', async () => {
  const byTens = (a, b) => Math.floor(a / 10) - Math.floor(b / 10);
  const lists = fc.array(fc.nat(99), { maxLength: 40, size: 'max' });
  for (const list of await fc.sample(lists, { seed: 1, numRuns: 500 }))
    expect(sortFew([...list], byTens)).toEqual(list.toSorted(byTens));
});
