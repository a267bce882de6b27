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
