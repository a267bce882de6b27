import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { renderJson } from '../../shared/formats/json.ts';
import { renderInParts } from './json-parts.ts';
import { LazyList } from './lazy-list.ts';

const text = (value: unknown, pretty: boolean) =>
  [...renderInParts(value, pretty)].map((part) => part.text).join('');
const item = (i: number) => ({ Name: `é<${i}>`, Big: 2n ** 60n, None: undefined, List: i % 2 ? [] : [i] });
const items = (count: number) => Array.from({ length: count }, (_, i) => item(i));

describe.each([false, true])('chunked rendering, pretty: %s', (pretty) => {
  test.each([0, 1, 8, 9, 100, 5000])('matches renderJson for a list of %i items', (count) => {
    expect(text(items(count), pretty)).toBe(renderJson(items(count), pretty));
  });

  test.each([0, 8, 9, 3000])('matches renderJson for an object of %i properties', (count) => {
    const value = {
      7: 1,
      none: undefined,
      ...Object.fromEntries(items(count).map((each) => [each.Name, each])),
    };
    expect(text(value, pretty)).toBe(renderJson(value, pretty));
  });

  test.each([1, 100, 1000])('matches renderJson for a few properties with %i items each', (count) => {
    const byName = Object.fromEntries(items(count).map((each) => [each.Name, each]));
    const inner = { 'é<': byName, none: undefined, Errors: null };
    const value = { Results: items(count), Errors: null, Inner: inner, none: undefined, After: 'x\n' };
    expect(text(value, pretty)).toBe(renderJson(value, pretty));
    expect(text({ a: undefined, ...inner }, pretty)).toBe(renderJson(inner, pretty));
  });

  test('handles items that grow longer than the first ones', () => {
    const value = Array.from({ length: 500 }, (_, i) => '€'.repeat(i * i));
    expect(text(value, pretty)).toBe(renderJson(value, pretty));
  });

  test('matches renderJson for any nesting of large and small parts, and keeps chunks short', async () => {
    const leaf = fc.oneof(
      fc.constantFrom(null, 5, [], {}, 'é<\n', 'x'.repeat(9000), 'y'.repeat(30_000)),
      fc.nat(900).map(items),
    );
    const { node } = fc.letrec((tie) => ({
      node: fc.oneof(
        { maxDepth: 3 },
        leaf,
        fc.array(tie('node'), { maxLength: 4 }),
        fc.dictionary(fc.constantFrom('a', 'é<', '7', 'b'), fc.option(tie('node'), { nil: undefined })),
      ),
    }));
    const holds = (value) => {
      const parts = [...renderInParts(value, pretty)];
      expect(parts.map((part) => part.text).join('')).toBe(renderJson(value, pretty));
      expect(parts.map(({ lengthLeft }) => lengthLeft === 0).indexOf(true)).toBe(parts.length - 1);
      expect(Math.max(...parts.map((part) => part.text.length))).toBeLessThan(200_000);
    };
    await fc.assert(fc.property(node, holds), { seed: 1, numRuns: 60 });
  });

  test('matches renderJson for a lazy list that knows its sizes, and keeps chunks short', async () => {
    const holds = (lengths: number[]) => {
      const list = LazyList.of(lengths, (length) => ({ Text: 'é'.repeat(length) }), {
        sizeOf: (length) => length,
      });
      const parts = [...renderInParts(list, pretty)].map((part) => part.text);
      expect(parts.join('')).toBe(renderJson(list.all(), pretty));
      expect(Math.max(...parts.map(({ length }) => length))).toBeLessThan(31_000);
    };
    const lengths = fc.array(fc.constantFrom(0, 100, 9000, 30_000), { maxLength: 100, size: 'max' });
    await fc.assert(fc.property(lengths, holds), { seed: 1, numRuns: 30 });
  });

  test.each([null, undefined, 'x', 5, [undefined, null], new Date(0)])(
    'matches renderJson for %s',
    (value) => {
      expect(text(value, pretty)).toBe(renderJson(value, pretty));
    },
  );
});
