import { expect, test } from 'vitest';
import { TYPE_A, TYPE_AAAA } from '../../shared/dns/record-types.ts';
import { SeededRandom } from '../../shared/testing/simulated-env.ts';
import { inOrder, selectRecords } from './query-order.ts';

const nodes = Array.from({ length: 100 }, (_, n) => ({
  Node: { Node: `${n}`, Address: `10.0.0.${n}`, Locality: { Zone: n % 50 === 7 ? 'a' : 'b' } },
  Service: { ID: 'web', Address: '' },
  Checks: [],
}));
const random = new SeededRandom(1);

function select(matches: object, selection: object = {}): number[] {
  const records = {
    selection: { type: TYPE_A, count: 3, region: '', zone: '', wanFrom: '', ...selection },
    datacenter: 'dc1',
  };
  const selected = selectRecords({ nodes, ranks: null, near: '', ...matches }, records, random);
  return inOrder(selected, random).map(({ Node }) => Number(Node.Node));
}

test('selects one instance more than the answer holds, and each comes first equally often', () => {
  expect(select({})).toHaveLength(4);
  const firsts = Map.groupBy(
    Array.from({ length: 20_000 }, () => select({})[0]),
    Number,
  );
  expect(firsts.size).toBe(100);
  // The standard deviation is 14.
  for (const { length } of firsts.values()) expect(Math.abs(length - 200)).toBeLessThan(60);
});

test('selects the nearest instances in order, and shuffles equally near ones', () => {
  const ranks = nodes.map((_, n) => Math.min(2, 99 - n));
  const selections = Array.from({ length: 20 }, () => select({ ranks }));
  expect(new Set(selections.map((found) => found.slice(0, 2).join()))).toEqual(new Set(['99,98']));
  expect(new Set(selections.map((found) => found[2])).size).toBeGreaterThan(10);
});

test("selects only instances in the resolver's zone, however few they are", () => {
  expect(select({}, { zone: 'a' }).sort()).toEqual([57, 7]);
});

test('keeps one instance if none has a record, so that the query does not fail over', () => {
  expect(select({}, { type: TYPE_AAAA })).toHaveLength(1);
});
