import { expect, it } from 'vitest';
import { PlacementCache } from './placement-cache.ts';

const place = (id: string, generation: number) => ({ id, node: 'n1', generation });

it('accepts listed placements and later writes', () => {
  const cache = new PlacementCache();
  cache.list([place('a', 3)], 10);
  expect(
    [place('a', 3), place('a', 2), place('b', 9), place('b', 11)].map((p) => cache.isCurrent(p)),
  ).toEqual([true, false, false, true]);
});

it('rejects a placement that was removed later, in any response order', () => {
  const cache = new PlacementCache();
  cache.list([], 10);
  expect(cache.removed('a', 13)).toBe(true);
  expect(cache.isCurrent(place('a', 12))).toBe(false);
  expect(cache.isCurrent(place('a', 14))).toBe(true);
  expect(cache.isCurrent(place('b', 12))).toBe(true);
});

it('prefers a list to an older removal', () => {
  const cache = new PlacementCache();
  cache.list([place('a', 15)], 20);
  expect(cache.removed('a', 13)).toBe(false);
  expect(cache.isCurrent(place('a', 15))).toBe(true);
});

it('detects outdated lists', () => {
  const cache = new PlacementCache();
  cache.list([], 10);
  cache.wrote(15);
  expect([9, 14, 15].map((index) => cache.isOutdated(index))).toEqual([true, true, false]);
  // A replaced state has its own indexes.
  cache.list([], 4);
  expect(cache.isOutdated(5)).toBe(false);
});
