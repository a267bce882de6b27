import { expect, it } from 'vitest';
import { Knowledge } from './knowledge.ts';

const place = (id: string, generation: number) => ({ id, node: 'n1', generation });

it('accepts listed placements and later writes', () => {
  const knowledge = new Knowledge();
  knowledge.list([place('a', 3)], 10);
  expect(
    [place('a', 3), place('a', 2), place('b', 9), place('b', 11)].map((p) => knowledge.isCurrent(p)),
  ).toEqual([true, false, false, true]);
});

it('rejects a placement that was removed later, in any response order', () => {
  const knowledge = new Knowledge();
  knowledge.list([], 10);
  expect(knowledge.removed('a', 13)).toBe(true);
  expect(knowledge.isCurrent(place('a', 12))).toBe(false);
  expect(knowledge.isCurrent(place('a', 14))).toBe(true);
  expect(knowledge.isCurrent(place('b', 12))).toBe(true);
});

it('prefers a list to an older removal', () => {
  const knowledge = new Knowledge();
  knowledge.list([place('a', 15)], 20);
  expect(knowledge.removed('a', 13)).toBe(false);
  expect(knowledge.isCurrent(place('a', 15))).toBe(true);
});

it('detects outdated lists', () => {
  const knowledge = new Knowledge();
  knowledge.list([], 10);
  knowledge.wrote(15);
  expect([9, 14, 15].map((index) => knowledge.isOutdated(index))).toEqual([true, true, false]);
  // A replaced state has its own indexes.
  knowledge.list([], 4);
  expect(knowledge.isOutdated(5)).toBe(false);
});
