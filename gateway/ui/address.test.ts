import { expect, test } from 'vitest';
import { type Address, addressPath, parseAddress } from './address.ts';
import { type KvLocation, kvParts, parseKvLocation } from './kv/kv-key.ts';

test.each<[string, Address]>([
  ['', { dc: '', section: '', parts: [] }],
  ['dc1', { dc: 'dc1', section: '', parts: [] }],
  ['dc1/services/', { dc: 'dc1', section: 'services', parts: [''] }],
  ['dc1/services/a%2Fb/instances', { dc: 'dc1', section: 'services', parts: ['a/b', 'instances'] }],
  ['dc1/kv/50%/edit', { dc: 'dc1', section: 'kv', parts: ['50%', 'edit'] }],
])('parses %s', (path, address) => {
  expect(parseAddress(path)).toEqual(address);
});

test('names with special characters round-trip through a path', () => {
  const parts = ['a/b?c#d &é%', 'edit', ''];
  expect(parseAddress(addressPath('dc1', 'kv', ...parts))).toEqual({ dc: 'dc1', section: 'kv', parts });
});

test.each<KvLocation>([
  { kind: 'folder', folder: '' },
  { kind: 'folder', folder: 'a b/ü/' },
  { kind: 'key', key: 'a/b?c' },
  { kind: 'key', key: 'create' },
  { kind: 'key', key: 'a/edit' },
  { kind: 'key', key: 'edit' },
  { kind: 'new', folder: '' },
  { kind: 'new', folder: 'edit/create/' },
])('a KV location round-trips through a path: %o', (place) => {
  expect(parseKvLocation(kvParts(place))).toEqual(place);
});
