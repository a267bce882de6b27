import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { parseFirstJson, parseJsonText } from './go-json-parse.ts';

test('parses well-formed JSON', () => {
  expect(parseJsonText(' {"a": [1, "x", null, true]} ')).toEqual({ a: [1, 'x', null, true] });
});

test.each([
  ['', 'unexpected end of JSON input'],
  ['{"a": ', 'unexpected end of JSON input'],
  ['{"a": 1,}', "invalid character '}' looking for beginning of object key string"],
  ['{a: 1}', "invalid character 'a' looking for beginning of object key string"],
  ['{"a" 1}', "invalid character '1' after object key"],
  ['{"a": 1 "b": 2}', `invalid character '"' after object key:value pair`],
  ['[1 2]', "invalid character '2' after array element"],
  ['{} x', "invalid character 'x' after top-level value"],
  ['// no comments', "invalid character '/' looking for beginning of value"],
  ['tru', 'unexpected end of JSON input'],
  ['trie', "invalid character 'i' in literal true (expecting 'u')"],
  ['"a\nb"', String.raw`invalid character '\n' in string literal`],
  [String.raw`"\x"`, "invalid character 'x' in string escape code"],
  [String.raw`"\u00g0"`, String.raw`invalid character 'g' in \u hexadecimal character escape`],
  ['-x', "invalid character 'x' in numeric literal"],
  ['1.x', "invalid character 'x' after decimal point in numeric literal"],
  ['1ex', "invalid character 'x' in exponent of numeric literal"],
  ["'a'", String.raw`invalid character '\'' looking for beginning of value`],
])('%j: %s', (text, message) => {
  expect(() => parseJsonText(text)).toThrow(message);
});

test('deep nesting ends in an error, not in a crash', () => {
  expect(() => parseJsonText('['.repeat(1_000_000))).toThrow('exceeded max depth');
});

test('long, truncated JSON with numbers does not crash the process', () => {
  const program = `
    import { parseFirstJson } from ${JSON.stringify(new URL('./go-json-parse.ts', import.meta.url).href)};
    const text = Buffer.from('{"a":[1,2,{"b":[' + '{"a":1.5,"b":{"c":[1,2]}},'.repeat(50_000) + '{"x":{"n":1,n');
    for (let i = 0; i < 4; i++) {
      try {
        parseFirstJson(text);
      } catch {}
      gc();
    }
    console.log('alive');`;
  const { signal, stdout } = spawnSync(process.execPath, [
    '--expose-gc',
    '--input-type=module',
    '-e',
    program,
  ]);
  expect([signal, String(stdout)]).toEqual([null, 'alive\n']);
});

test('limits the number of values in a body of numbers', () => {
  const numbers = (count: number) => Buffer.from(`[${Array.from({ length: count }, () => '1.5').join(',')}]`);
  expect(parseFirstJson(numbers(50_000))).toHaveLength(50_000);
  expect(() => parseFirstJson(numbers(50_002))).toThrow('more than 50000 values');
});
