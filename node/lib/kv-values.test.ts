import { expect, test } from 'vitest';
import { renderJson } from '../../shared/formats/json.ts';
import { valueBytes, withLazyValue } from './kv-values.ts';
import { createPackr } from './packr.ts';

const entry = { LockIndex: 0, Key: 'a', Flags: 0, Value: null, CreateIndex: 1, ModifyIndex: 2 };

test('a lazy value is rendered and sent like any other, and its bytes are not copied', () => {
  const bytes = Uint8Array.of(0, 1, 254, 255).subarray(1);
  const [lazy, plain] = [withLazyValue(entry, bytes), { ...entry, Value: 'Af7/' }];
  expect(valueBytes(lazy)).toBe(bytes);
  expect(renderJson(lazy, false)).toBe(renderJson(plain, false));
  const packr = createPackr();
  expect(packr.unpack(packr.pack(lazy))).toEqual(plain);
  expect([...valueBytes(plain)]).toEqual([...bytes]);
});
