import * as fc from 'fast-check';
import { Packr } from 'msgpackr';
import { expect, test } from 'vitest';
import { surveyMsgpack } from './msgpack-survey.ts';
import { createPackr } from './packr.ts';

const packr = createPackr();
const shared = ['x'];

test.each([
  ['references', { structuredClone: true }, [shared, shared]],
  ['records', { useRecords: true }, [{ a: 1 }, { a: 2 }]],
  ['bundled strings', { bundleStrings: true }, ['x'.repeat(10)]],
  ['a set', { moreTypes: true }, new Set([1])],
  ['an error', { moreTypes: true }, new Error('x')],
  ['a regular expression', { moreTypes: true }, /x/],
  ['a typed array', { moreTypes: true }, Float64Array.of(1)],
  ['a large integer', { useBigIntExtension: true }, 2n ** 100n],
])('refuses %s', (_, options, value) => {
  const foreign = new Packr({ useRecords: false, ...options });
  for (const key of ['a', '__proto__'])
    expect(() => packr.unpack(foreign.pack(new Map([[key, value]])))).toThrow(
      'unsupported MessagePack extension',
    );
});

test('refuses a list as a key, also beside __proto__', () => {
  for (const key of ['a', '__proto__'])
    expect(() => packr.unpack(packr.pack(new Map([[key, new Map([[['x'], 1]])]])))).toThrow(
      /no scalar|property type/,
    );
});

test('decodes whatever it encodes as msgpackr does, also with many numeric keys', async () => {
  const plain = new Packr({ useRecords: false });
  const numbered = Array.from({ length: 20 }, (_, i) => ({ [1000 + i]: i, a: 1 }));
  const anything = fc.anything({
    key: fc.oneof(fc.string(), fc.constantFrom('__proto__', '1000', '5', '1073741824')),
    withDate: true,
    withSet: true,
    withTypedArray: true,
  });
  await fc.assert(
    fc.property(anything, fc.constantFrom([], numbered), (value, beside) => {
      // Bytes may look like an extension.
      const bytes = Buffer.from(
        packr.pack([value, beside, Buffer.from('d47240d669', 'hex'), new Error('x'), /x/]),
      );
      expect(packr.unpack(bytes, false)).toStrictEqual(plain.unpack(bytes));
    }),
    { seed: 1, numRuns: 200 },
  );
});

test('the survey tells keys from values at any depth', () => {
  const value = { a: '1000', 1000: [1000, { b: {}, 1500: [] }, '3000'], c: new Map([[7, 8]]), 999: 0 };
  expect(surveyMsgpack(packr.pack(value))).toEqual({ values: 18, indexKeys: 4, foreignExtension: undefined });
});

test('the survey does not count keys that cost little, because they would slow decoding', () => {
  const meta = { 80: 'a', 2000: 'b', 8080: 'c', 10000: 'd', '2fa': 'e', '100m': 'f', '1.0': 'g' };
  expect(surveyMsgpack(packr.pack(meta)).indexKeys).toBe(0);
});

test('encodes a map whose keys are the names of methods', () => {
  const meta = { constructor: 'a', toJSON: 'b', hasOwnProperty: 'c' };
  expect(Object.entries(packr.unpack(packr.pack(meta)))).toEqual(Object.entries(meta));
});

test('a small message does not keep the buffer of an earlier large one', () => {
  const codec = createPackr();
  codec.pack('x'.repeat(1_000_000));
  const bytes = codec.pack({ key: 'small' });
  expect(bytes.buffer.byteLength).toBeLessThanOrEqual(256 * 1024);
  expect(codec.unpack(bytes)).toEqual({ key: 'small' });
});
