import { expect, test } from 'vitest';
import { SAVED_FORMS } from '../testing/saved-forms.ts';
import { decodeText } from './text-encoding.ts';

test.each(SAVED_FORMS)('decodes %s', (_, save) => {
  for (const text of ['', 'a', 'café\n服务 😀 \uFFFD\n']) expect(decodeText(save(text), 'f')).toBe(text);
});

test.each([
  [Buffer.from('a\r\nb\r\ncafé\r\nd', 'latin1'), 'f:3: invalid UTF-8'],
  [Buffer.from('\uFFFD\né').subarray(0, -1), 'f:2: invalid UTF-8'],
  [Buffer.from('\uFEFFa\n\uD800b\n', 'utf16le'), 'f:2: invalid UTF-16LE'],
  [Buffer.from('fffe000061000000', 'hex'), 'f:1: NUL character, as in UTF-32'],
])('refuses other encodings by file and line: %#', (bytes, message) => {
  expect(() => decodeText(bytes, 'f')).toThrow(message);
});
