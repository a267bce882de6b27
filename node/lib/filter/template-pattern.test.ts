import * as fc from 'fast-check';
import { RE2JS } from 're2js';
import { expect, test } from 'vitest';
import { patternError } from './pattern.ts';
import { compileGroups } from './template-pattern.ts';

test('the size limit applies to the pattern as it was written', () => {
  const ofSize = (instructions) => `${'a{1000}'.repeat(4)}a{${instructions - 4002}}`;
  expect(RE2JS.compile(ofSize(5000)).programSize()).toBe(5000);
  expect(compileGroups(ofSize(5000))('b')).toBeUndefined();
  expect(() => compileGroups(ofSize(5001))).toThrow('expression too large');
});

test("results and errors are the library's for the pattern as it was written", async () => {
  const tokens =
    String.raw`a b - . ^ ^ $ $ | ( ( ) ) (?: (?i) (?U) (?m) * + ? {2} {0} [ ] [ab] \ \b \Q \E`.split(' ');
  const joined = (items, maxLength) =>
    fc.array(fc.constantFrom(...items), { maxLength }).map((parts) => parts.join(''));
  const outcome = (run, errorOf) => {
    try {
      return run();
    } catch (error) {
      return errorOf(error).message;
    }
  };
  await fc.assert(
    fc.property(joined(tokens, 8), joined(['a', 'b', 'A', '-'], 4), (source, text) => {
      const expected = outcome(
        () =>
          RE2JS.compile(source)
            .exec(text)
            ?.map((group) => group ?? ''),
        (error) => patternError(error, source),
      );
      expect(
        outcome(
          () => compileGroups(source)(text),
          (error) => error,
        ),
      ).toEqual(expected);
    }),
    { seed: 1, numRuns: 5000 },
  );
});
