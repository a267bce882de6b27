import { expect, test } from 'vitest';
import { LruCache } from './lru-cache.ts';

test('evicts the least recently used entry at either bound', () => {
  const cache = new LruCache(2, { maxBytes: 100, bytesOf: (value) => value });
  cache.set('a', 0).set('b', 1).get('a');
  expect([...cache.set('c', 1).keys()]).toEqual(['c', 'a']);
  expect([...cache.set('d', 100).keys()]).toEqual(['d']);
  expect([...cache.set('e', 101).keys()]).toEqual(['d']);
});

test('a long key takes the place of several entries', () => {
  const cache = new LruCache(100);
  for (let i = 0; i < 200; i++) cache.set(String(i), true);
  expect(cache.size).toBe(100);
  for (let i = 0; i < 200; i++) cache.set(String(i).padEnd(10_240), true);
  expect(cache.size).toBe(10);
});
