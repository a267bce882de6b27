import { RE2JS } from 're2js';
import { expect, test } from 'vitest';
import { Node } from '../../../shared/model/catalog.ts';
import { compileFilter } from './apply.ts';
import { compileGroups, compilePattern } from './pattern.ts';
import { patternCost } from './pattern-cost.ts';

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

test("a filter's patterns are limited together, and many ordinary ones are accepted", () => {
  const filterOf = (pattern, count) => Array(count).fill(`Node matches \`${pattern}\``).join(' or ');
  expect(() => compileFilter(Node, filterOf('a{1000}', 50))).toThrow('too large together');
  expect(compileFilter(Node, filterOf('^web-[0-9a-f]{12}$', 1000))({ Node: 'web-0123456789ab' })).toBe(true);
});
