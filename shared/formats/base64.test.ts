import { expect, test } from 'vitest';
import { badBase64At } from './base64.ts';

// The expected results are those of Go's encoding/base64.
test.each([
  ['', ''],
  ['YQ==', 'a'],
  ['YWI=', 'ab'],
  ['YWJj', 'abc'],
  ['YW\nJj\r\n', 'abc'],
  ['YQ=\n=\n', 'a'],
  ['not base64!', 3],
  ['!', 0],
  ['Y', 0],
  ['YQ', 0],
  ['YWJjY', 4],
  ['YQ=', 3],
  ['YQ=x', 2],
  ['=', 0],
  ['Y===', 1],
  ['YQ==YQ==', 4],
  ['YWI=x', 4],
  ['YW\u00e9=', 2],
  ['YW-_', 2],
])('%j', (text, expected) => {
  expect(badBase64At(text) ?? Buffer.from(text, 'base64').toString('latin1')).toBe(expected);
});
