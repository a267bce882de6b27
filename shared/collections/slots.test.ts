import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { SlotMap, Slots } from './slots.ts';

test('reuses freed slots', () => {
  const slots = new Slots<string>();
  const [a, b] = [slots.add('a'), slots.add('b')];
  slots.remove(a);
  expect(slots.add('c')).toBe(a);
  expect([slots.at(a), slots.at(b), slots.size]).toEqual(['c', 'b', 2]);
  slots.remove(b);
  expect(slots.all()).toEqual(['c']);
});

test('SlotMap returns the latest value until it is deleted', () => {
  const map = new SlotMap<number, string>();
  map.set(7, 'seven');
  map.set(8, 'eight');
  map.delete(7);
  map.delete(7);
  map.set(9, '');
  map.set(9, 'nine');
  expect([map.get(7), map.get(8), map.get(9), map.has(7), map.size]).toEqual([
    undefined,
    'eight',
    'nine',
    false,
    2,
  ]);
  expect(map.all().toSorted()).toEqual(['eight', 'nine']);
});

test('SlotMap behaves like a Map', async () => {
  const key = fc.oneof(fc.nat(20), fc.constantFrom('1', '257'));
  const steps = fc.array(fc.tuple(key, fc.option(fc.nat(), { freq: 3 })), { minLength: 200, maxLength: 400 });
  await fc.assert(
    fc.property(steps, (all) => {
      const [map, model] = [new SlotMap<number | string, number>(), new Map<number | string, number>()];
      for (const [each, value] of all) {
        expect([map.get(each), map.has(each), map.size]).toEqual([
          model.get(each),
          model.has(each),
          model.size,
        ]);
        for (const target of [map, model]) value === null ? target.delete(each) : target.set(each, value);
      }
      expect(map.all().toSorted()).toEqual([...model.values()].toSorted());
    }),
    { seed: 1, numRuns: 20 },
  );
});
