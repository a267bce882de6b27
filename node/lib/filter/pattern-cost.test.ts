import { RE2JS } from 're2js';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Node } from '../../../shared/model/catalog.ts';
import { compileFilter } from './apply.ts';
import { compilePattern } from './pattern.ts';
import { patternCost } from './pattern-cost.ts';
import { compileGroups, refuseCostlyGroups } from './template-pattern.ts';

test.each([
  '^(web|db)-[0-9]{1,3}\\.example\\.com$',
  '(a{10}){100}',
  '((ab){5,}c){20}',
  '[(]{500}\\({500}',
  '[]{1000}(]{3}[[:alpha:]{1000}]{3}abc',
  '\\x{1000}{200}',
  '\\Q(a{1000}){1000}\\E',
  '(?i)[a-z]{63}\\.[a-zа-я]{63}',
])('the estimate for %s is within a factor of three of the compiled size', (source) => {
  const ratio = patternCost(source) / RE2JS.compile(source).programSize();
  expect(ratio).toBeGreaterThan(1 / 3);
  expect(ratio).toBeLessThan(3);
});

test('a pattern that compiles slowly to a small program is refused, unless it is a stored template', () => {
  const source = '(?i)[B-\\x{10000}]'.repeat(32);
  expect(() => compilePattern(source)).toThrow('expression too large');
  expect(compileGroups(source)('x'.repeat(32))).toEqual(['x'.repeat(32)]);
});

test('deep nesting around many alternatives is refused before it is parsed', () => {
  const source = `${'(?:'.repeat(900)}${'ab|'.repeat(3000)}a${'|xy)'.repeat(900)}`;
  expect(() => refuseCostlyGroups(source)).toThrow('expression too large');
});

const filterOf = (pattern, count) => Array(count).fill(`Node matches \`${pattern}\``).join(' or ');

test("a filter's patterns are limited together, and many ordinary ones are accepted", () => {
  expect(() => compileFilter(Node, filterOf('a{1000}', 50))).toThrow('too large together');
  expect(compileFilter(Node, filterOf('^web-[0-9a-f]{12}$', 1000))({ Node: 'web-0123456789ab' })).toBe(true);
});

describe('one-pass tables', () => {
  const letter = (i) => String.fromCodePoint(256 + 2 * i);
  const optional = (count, atom) => Array.from({ length: count }, (_, i) => `${atom(i)}?`).join('');
  const letters = optional(490, letter);
  const classes = optional(
    450,
    (i) => `[${Array.from({ length: 30 }, (_, j) => letter(30 * i + j)).join('')}]`,
  );

  /** The tables are typed arrays. Unlike time, their total size is the same on every machine. */
  function tableBytes(run) {
    let bytes = 0;
    onTestFinished(() => vi.unstubAllGlobals());
    for (const type of [Int32Array, Uint32Array]) {
      const construct = (_, args) => {
        const array = new type(...args);
        bytes += array.byteLength;
        return array;
      };
      vi.stubGlobal(type.name, new Proxy(type, { construct }));
    }
    run();
    return bytes;
  }

  test('are visible to these tests', () => {
    expect(tableBytes(() => RE2JS.compile(`^${letters}$`))).toBeGreaterThan(1e6);
  });

  describe.each([
    ['optional letters', `^${letters}$`, letter(3)],
    ['optional classes', `^${classes}$`, letter(31)],
    ['a repeated Unicode class', '^\\pL{990}$', 'é'.repeat(990)],
    ['an anchor behind an impossible alternative', `[^\\x00-\\x{10FFFF}]|^${letters}$`, letter(3)],
    ['optional letters without an anchor', `${letters}$`, letter(3)],
    ['a repeated Unicode class without an anchor', '\\pL{990}$', 'é'.repeat(990)],
  ])('are not built for %s', (_, source, text) => {
    test('in a filter or event', () => {
      expect(tableBytes(() => expect(compilePattern(source)(text)).toBe(true))).toBeLessThan(500_000);
    });
    test('in a template', () => {
      expect(tableBytes(() => expect(compileGroups(source)(text)).toEqual([text]))).toBeLessThan(500_000);
    });
  });

  test.each([`^${letters}$`, `${letters}$`])('are not built for a filter at the limit (%#)', (source) => {
    expect(tableBytes(() => compileFilter(Node, filterOf(source, 40)))).toBeLessThan(2e6);
  });

  test.each(['^\\pL{990}$', '\\pL{990}$', '[\\pL\\pN]{990}'])('39 times %s is refused', (source) => {
    expect(() => compileFilter(Node, filterOf(source, 39))).toThrow('too large together');
  });
});
