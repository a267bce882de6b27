import { expect, test } from 'vitest';
import { Store } from '../../state/store.ts';
import { indexesRaised, offsetAt } from './first-index.ts';

test('the offset rises for months, and stays below 99999999 with any clock', () => {
  const offsets = [0, 1, 3, 6].map((month) => offsetAt(Date.UTC(2027, month, 2)));
  expect(offsets).toEqual([...new Set(offsets)].toSorted((a, b) => a - b));
  for (const year of [1970, 2026, 2028, 2035, 2100]) {
    expect(offsetAt(Date.UTC(year, 5))).toBeGreaterThanOrEqual(0);
    expect(offsetAt(Date.UTC(year, 5))).toBeLessThan(99_999_999);
  }
});

test('a replica that loads a snapshot uses the same indexes, and no entry lowers them', async () => {
  const [applied, loaded] = [new Store(), new Store()];
  indexesRaised.run(applied, { offset: 1000 }, 3);
  indexesRaised.run(applied, { offset: 10 }, 4);
  await loaded.restore(applied.snapshot().chunks());
  for (const store of [applied, loaded])
    expect([store.lowestIndex, store.change(5, 0, ({ index }) => index)]).toEqual([1003, 1005]);
});
