import { describe, expect, test } from 'vitest';
import { GoJsonError, parseFirstJson } from '../../shared/formats/go-json-parse.ts';
import {
  bool,
  durationMs,
  float,
  int,
  listOf,
  mapOf,
  optional,
  orNull,
  type Schema,
  struct,
  text,
  uint64,
} from '../../shared/model/schema.ts';
import { readJson } from './go-json.ts';

const bytes = (body: string) => Buffer.from(body, 'utf8');
const read = <T>(body: string, shape: Schema<T>): T => readJson(bytes(body), shape);

const Example = struct(
  '',
  {
    Name: text(),
    Port: int(),
    Flags: uint64(),
    Ratio: float(),
    Open: bool(),
    Tags: orNull(listOf(text())),
    Meta: orNull(mapOf(text())),
    TTL: durationMs(),
    Weights: optional(struct('', { Passing: int(), Warning: int() })),
    EnableTagOverride: bool(),
  },
  { isApart: true, isSnakeToo: true },
);

describe("syntax errors match Go's", () => {
  test.each([
    ['', 'EOF'],
    [' \n\t', 'EOF'],
    ['{', 'unexpected EOF'],
    ['{"Name":"x"', 'unexpected EOF'],
    ['"open', 'unexpected EOF'],
    ['tru', 'unexpected EOF'],
    ['plain text', "invalid character 'p' looking for beginning of value"],
    ['text', "invalid character 'e' in literal true (expecting 'r')"],
    ['nul!', "invalid character '!' in literal null (expecting 'l')"],
    ['{"Name":"x",}', "invalid character '}' looking for beginning of object key string"],
    ["{'Name':'x'}", "invalid character '\\'' looking for beginning of object key string"],
    ['{"Name" 1}', "invalid character '1' after object key"],
    ['{"Name":"x" "y"}', "invalid character '\"' after object key:value pair"],
    ['[1 2]', "invalid character '2' after array element"],
    ['-x', "invalid character 'x' in numeric literal"],
    ['1.x', "invalid character 'x' after decimal point in numeric literal"],
    ['1ex', "invalid character 'x' in exponent of numeric literal"],
    ['"a\nb"', "invalid character '\\n' in string literal"],
    ['"\\x"', "invalid character 'x' in string escape code"],
    ['"\\u12g4"', "invalid character 'g' in \\u hexadecimal character escape"],
    ['\ufeff{}', "invalid character 'ï' looking for beginning of value"],
    ['\u0001', "invalid character '\\x01' looking for beginning of value"],
    ['['.repeat(600), 'exceeded max depth'],
  ])('%j', (body, expectedMessage) => {
    expect(() => parseFirstJson(bytes(body))).toThrow(
      expect.objectContaining({ name: 'GoJsonError', message: expectedMessage }),
    );
  });
});

test('limits the number of values in a request body but not in a file', () => {
  const json = Buffer.from(JSON.stringify(Array.from({ length: 10_002 }, () => 'a')));
  expect(() => readJson(json, listOf(text()))).toThrow('more than 10000 values');
  expect(readJson(json, listOf(text()), { isLenient: true })).toHaveLength(10_002);
  expect(readJson(Buffer.from(JSON.stringify('\\",{'.repeat(10_002))), text())).toHaveLength(40_008);
  const doors = Buffer.from(JSON.stringify(Array.from({ length: 2001 }, () => ({}))));
  expect(() => readJson(doors, listOf(Example))).toThrow('more than 2000 objects');
  expect(readJson(doors, listOf(Example), { isLenient: true })).toHaveLength(2001);
});

describe('values', () => {
  test('only the first value is decoded', () => {
    expect(read('{"Name":"a"}{"Name":"b"} trailing', Example).Name).toBe('a');
  });

  test('field names match in any case, the last of several wins', () => {
    const decoded = read('{"NAME":"a","name":"b","nAmE":"c"}', Example);
    expect(decoded.Name).toBe('c');
  });

  test('an alias counts only where the field itself is zero', () => {
    expect(read('{"enable_tag_override":true}', Example).EnableTagOverride).toBe(true);
    expect(read('{"enable_tag_override":false,"EnableTagOverride":true}', Example).EnableTagOverride).toBe(
      true,
    );
  });

  test('null leaves zero values, and pointers, lists and maps empty', () => {
    const nulls = '{"Name":null,"Port":null,"Tags":null,"Meta":null,"Weights":null,"TTL":null}';
    expect(read(nulls, Example)).toEqual(read('null', Example));
    expect(read('{}', Example)).toEqual({
      Name: '',
      Port: 0,
      Flags: 0,
      Ratio: 0,
      Open: false,
      Tags: null,
      Meta: null,
      TTL: 0,
      EnableTagOverride: false,
    });
  });

  test('large unsigned numbers stay exact', () => {
    expect(read('{"Flags":18446744073709551615}', Example).Flags).toBe(18446744073709551615n);
    expect(read('{"Flags":42}', Example).Flags).toBe(42);
  });

  test('durations are text or nanoseconds', () => {
    expect(read('{"TTL":"1m30s"}', Example).TTL).toBe(90_000);
    expect(read('{"TTL":5000000}', Example).TTL).toBe(5);
    expect(read('{"TTL":true}', Example).TTL).toBe(0);
  });

  test('escapes, lone surrogates and broken UTF-8', () => {
    expect(read('"\\u00e9\\n\\ud83d\\ude00\\ud800"', text())).toBe('é\n😀\ufffd');
    expect(readJson(Buffer.from([0x22, 0xff, 0x22]), text())).toBe('\ufffd');
  });

  test('maps come out in byte order and may hold any key', () => {
    const meta = read('{"Meta":{"b":"1","a":"2","__proto__":"3"}}', Example).Meta ?? {};
    expect(Object.keys(meta)).toEqual(['__proto__', 'a', 'b']);
  });
});

describe('type errors', () => {
  test.each([
    ['{"Port":"eighty"}', 'json: cannot unmarshal string into Go struct field .Port of type int'],
    ['{"Port":1.5}', 'json: cannot unmarshal number 1.5 into Go struct field .Port of type int'],
    ['{"Tags":"one"}', 'json: cannot unmarshal string into Go struct field .Tags of type []'],
    ['{"Flags":-1}', 'json: cannot unmarshal number -1 into Go struct field .Flags of type uint64'],
    [
      '{"Flags":18446744073709551616}',
      'json: cannot unmarshal number 18446744073709551616 into Go struct field .Flags of type uint64',
    ],
    [
      '{"Weights":{"Passing":true}}',
      'json: cannot unmarshal bool into Go struct field .Weights.Passing of type int',
    ],
    ['[]', 'json: cannot unmarshal array into Go value of type struct'],
    ['true', 'json: cannot unmarshal bool into Go value of type struct'],
    ['{"Foo":1}', 'json: unknown field "Foo"'],
    ['{"TTL":"soon"}', 'time: invalid duration "soon"'],
    ['{"Port":"x","Foo":1}', 'json: cannot unmarshal string into Go struct field .Port of type int'],
  ])('%s', (body, expectedMessage) => {
    expect(() => read(body, Example)).toThrow(
      expect.objectContaining({ name: 'GoJsonError', message: expectedMessage }),
    );
  });

  test('syntax errors take precedence over type errors', () => {
    expect(() => read('{"Port":"x",', Example)).toThrow(
      expect.objectContaining({ name: 'GoJsonError', message: 'unexpected EOF' }),
    );
  });

  test('an error in a type with its own decoder aborts decoding', () => {
    const outer = struct('', { Name: text(), Check: Example });
    expect(() => read('{"Name":1,"Check":{"TTL":"x"}}', outer)).toThrow(
      new GoJsonError('time: invalid duration "x"'),
    );
  });

  test('unknown fields may be ignored', () => {
    const lax = struct('', { Name: text() }, { drops: 'all' });
    expect(read('{"Foo":{"a":[1]},"Name":"x"}', lax)).toEqual({ Name: 'x' });
  });
});
