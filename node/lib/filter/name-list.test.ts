import * as fc from 'fast-check';
import { RE2JS } from 're2js';
import { expect, test } from 'vitest';
import { compileNameList } from './name-list.ts';

const joined = (items, maxLength) =>
  fc.array(fc.constantFrom(...items), { maxLength }).map((parts) => parts.join(''));

test('a list of names matches what it does in the library', async () => {
  const atoms = joined(String.raw`a a K s - . ^ $ | | \. \| \\ \_ \$ é 😀 * \d`.split(' '), 4);
  const source = fc
    .tuple(fc.constantFrom('', '(?i)'), atoms, fc.constantFrom('', '(', '(?:'), atoms, atoms)
    .map(([flags, prefix, open, names, suffix]) => flags + prefix + open + names + (open && ')') + suffix);
  let lists = 0;
  await fc.assert(
    fc.property(source, joined([...'aaAkKsſ\u212a-.|\\_$é😀\n'], 4), (pattern, text) => {
      const matches = compileNameList(pattern);
      if (matches === undefined) return;
      lists++;
      expect(matches(text)).toBe(RE2JS.compile(pattern).matcher(text).find());
    }),
    { seed: 1, numRuns: 10_000 },
  );
  expect(lists).toBeGreaterThan(2000);
});
