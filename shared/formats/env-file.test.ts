import { expect, test } from 'vitest';
import { envVariables } from './env-file.ts';

test.each([
  ['A=x#y # comment', 'x#y'],
  ['A="{\\"a\\": \\"#1\\"}" # comment', '{"a": "#1"}'],
  ['A="a\\" b"', 'a" b'],
  ['A="C:\\"\nB="#"', 'C:\\'],
  ['A="a\\\\"', 'a\\'],
  ["A='\\$a'\nB=1", '\\$a'],
  ['A=1\nexport A = 2', '2'],
])('%j sets A to %j', (text, value) => {
  expect(envVariables(text, 'f').A).toBe(value);
});

test.each(['secret', 'B="secret', 'B="a"secret'])(
  'an error names the line of %j, and does not quote it',
  (line) => {
    expect(() => envVariables(`A="1\n2"\n\n${line}\n`, 'f')).toThrow(/^f:4:1: (?!.*secret)/);
  },
);
