import { expect, test } from 'vitest';
import type { Random } from '../../../shared/env.ts';
import { freeId } from './free-id.ts';

const ONES = '01010101-0101-0101-0101-010101010101';
const TWOS = '02020202-0202-0202-0202-020202020202';
let drawn = 0;
const random: Random = { next: () => 0, bytes: (length) => new Uint8Array(length).fill(++drawn) };
const isTaken = (id: string) => id === ONES;

test('uses a requested ID if it is valid and unused', () => {
  expect(freeId(TWOS, 'Policy: ID', isTaken, random)).toBe(TWOS);
  expect(() => freeId(ONES, 'Policy: ID', isTaken, random)).toThrow('Invalid Policy: ID is already in use');
  expect(() => freeId('junk', 'Policy: ID', isTaken, random)).toThrow(
    'Invalid Policy: ID - not a valid UUID',
  );
  const reserved = '00000000-0000-0000-0000-000000000001';
  expect(() => freeId(reserved, 'Policy: ID', isTaken, random)).toThrow('are reserved');
});

test('generates IDs until one is unused', () => {
  expect(freeId('', 'Policy: ID', isTaken, random)).toBe(TWOS);
});
