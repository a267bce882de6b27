import { expect, test } from 'vitest';
import { SAVED_FORMS } from '../testing/saved-forms.ts';
import { decodeLoosely, decodeText } from './text-encoding.ts';

test.each(SAVED_FORMS)('decodes %s', (_, save) => {
  for (const text of ['', 'a', 'café\n服务 😀 \uFFFD\n']) expect(decodeText(save(text), 'f')).toBe(text);
});

test.each([
  [Buffer.from('a\r\nb\r\ncafé\r\nd', 'latin1'), 'f:3: invalid UTF-8'],
  [Buffer.from('a\né').subarray(0, -1), 'f:2: invalid UTF-8'],
  [Buffer.from('\uFEFFa\n\uD800b\n', 'utf16le'), 'f:2: invalid UTF-16LE'],
  [Buffer.from('fffe000061000000', 'hex'), 'f:1: NUL character, as in'],
  [Buffer.from('a\nb', 'utf16le'), 'f:1: NUL character, as in UTF-16 without a byte order mark'],
])('refuses other encodings by file and line: %#', (bytes, message) => {
  expect(() => decodeText(bytes, 'f')).toThrow(message);
});

test('a BOM overrules the chosen encoding', () => {
  expect(decodeText(Buffer.from('\uFEFFKöln'), 'f', { encoding: 'windows-1252' })).toBe('Köln');
  expect(decodeText(Buffer.from('Köln', 'utf16le'), 'f', { encoding: 'utf-16le' })).toBe('Köln');
});

test.each(['windows-1252', 'latin2'])('refuses UTF-8 that %s would garble', (encoding) => {
  const options = { encoding, remedy: 'choose another' };
  expect(() => decodeText(Buffer.from('a\nKöln'), 'f', options)).toThrow(
    /^f:2: the text is UTF-8.*choose another$/,
  );
  expect(decodeText(Buffer.from('a\nKöln', 'latin1'), 'f', options)).toBe('a\nKöln');
  expect(decodeText(Buffer.from('a'), 'f', options)).toBe('a');
});

test('loose decoding keeps the ASCII around invalid bytes', () => {
  expect(decodeLoosely(Buffer.from('CN=Café\r\n-----BEGIN', 'latin1'))).toBe('CN=Caf\uFFFD\n-----BEGIN');
});
