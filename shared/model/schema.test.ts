import { expect, test } from 'vitest';
import {
  bool,
  bytes,
  int,
  listOf,
  mapOf,
  optional,
  orNull,
  struct,
  text,
  uint64,
  unionOf,
  validationError,
} from './schema.ts';

const Door = struct('A door.', {
  Name: text('On the sign.'),
  Port: int('Where it is.', { min: 0, max: 65_535 }),
  Tags: orNull(listOf(text())),
  Meta: optional(mapOf(text())),
  IsOpen: optional(bool()),
});

test.each([
  [{ Name: 'a', Port: 1, Tags: null }, undefined],
  [{ Name: 'a', Port: 1, Tags: ['b'], Meta: { c: 'd' }, IsOpen: false }, undefined],
  [{ Name: 'a', Port: 1 }, 'Tags is not of type list'],
  [{ Name: 'a', Port: 70_000, Tags: null }, 'Port is not of type int'],
  [{ Name: 'a', Port: 1, Tags: ['b', 3] }, 'Tags[1] is not of type text'],
  [{ Name: 'a', Port: 1, Tags: null, Meta: { c: 1 } }, 'Meta[c] is not of type text'],
  [{ Name: 'a', Port: 1, Tags: null, Colour: 'red' }, 'Colour is not known'],
  ['a', 'value does not match the object schema'],
])('%j: %s', (value, problem) => {
  expect(validationError(Door, value)).toBe(problem);
});

test('fields from a newer API level may be absent', () => {
  const House = struct('', { Name: text(), Floors: int('', { since: '1.16' }) });
  expect(validationError(House, { Name: 'a' })).toBeUndefined();
  expect(validationError(House, { Name: 'a', Floors: 'b' })).toBe('Floors is not of type int');
});

test('a union is discriminated by its constant field', () => {
  const Change = unionOf(
    'A change.',
    struct('', { op: text('', { oneOf: ['set'] }), value: bytes(), flags: uint64() }),
    struct('', { op: text('', { oneOf: ['delete'] }) }),
  );
  expect(
    validationError(Change, { op: 'set', value: new Uint8Array(), flags: 2n ** 64n - 1n }),
  ).toBeUndefined();
  expect(validationError(Change, { op: 'delete' })).toBeUndefined();
  expect(validationError(Change, { op: 'delete', value: new Uint8Array() })).toBe(
    'value does not match the object schema',
  );
  expect(validationError(Change, { op: 'set', value: new Uint8Array(), flags: 2n ** 64n })).toBeDefined();
});
