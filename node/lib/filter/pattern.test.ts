import { describe, expect, it } from 'vitest';
import { randomInt } from '../../../shared/env.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { compilePattern } from './pattern.ts';
import { compileGroups } from './template-pattern.ts';

describe('compilePattern', () => {
  it.each([
    ['^[ab]$', ['a', 'b'], ['c', 'ab', '']],
    ['-c$', ['x-c'], ['-cx']],
    ['a|c', ['a', 'xc'], ['b']],
    ['plain', ['a plain word'], ['PLAIN']],
    ['(?i)web', ['WEB', 'a web'], ['we']],
    ['(?i:w)eb', ['Web'], ['wEB']],
    ['a(?i)b|c', ['aB', 'C'], ['AB']],
    ['(?P<name>a)b', ['ab'], ['b']],
    ['(?s)a.b', ['a\nb'], ['ab']],
    ['a.b', ['a-b', 'a😀b'], ['a\nb']],
    ['(?m)^b$', ['a\nb\nc'], ['ab']],
    ['\\Ab\\z', ['b'], ['a\nb', 'b\n']],
    ['\\bweb\\b', ['a web b', 'web'], ['webs']],
    ['\\d{2,3}x', ['12x', '1234x'], ['1x']],
    ['^a{2}$', ['aa'], ['a', 'aaa']],
    ['a{,2}', ['a{,2}'], ['aa']],
    ['x{1', ['x{1'], ['x']],
    ['^\\w+@\\S+\\.\\D$', ['me@x.y'], ['me@x.1']],
    ['[[:alpha:]_-]+!', ['a_-!'], ['1!']],
    ['^[^\\d\\s]$', ['a'], ['1', ' ']],
    ['[]a]', [']', 'a'], ['b']],
    ['[a-]', ['-'], ['b']],
    ['\\x41\\x{1F600}\\n', ['A😀\n'], ['A']],
    ['()*', [''], []],
    ['(a*)*b', ['aaab', 'b'], ['aaa']],
    ['', ['', 'x'], []],
  ])('%j', (pattern, matching, others) => {
    const matches = compilePattern(pattern);
    expect(matching.filter((text) => !matches(text))).toEqual([]);
    expect(others.filter((text) => matches(text))).toEqual([]);
  });

  it.each([
    ['[', 'missing closing ]: `[`'],
    ['a[b', 'missing closing ]: `[b`'],
    ['[a\\', 'trailing backslash at end of expression: ``'],
    ['(', 'missing closing ): `(`'],
    ['a)', 'unexpected ): `a)`'],
    ['*a', 'missing argument to repetition operator: `*`'],
    ['a**', 'invalid nested repetition operator: `**`'],
    ['a\\', 'trailing backslash at end of expression: ``'],
    ['\\y', 'invalid escape sequence: `\\y`'],
    ['[z-a]', 'invalid character class range: `z-a`'],
    ['a{1001}', 'invalid repeat count: `{1001}`'],
    ['a{2,1}', 'invalid repeat count: `{2,1}`'],
    ['(?<=a)b', 'invalid named capture: `(?<=a)b`'],
    ['(?=a)b', 'invalid or unsupported Perl syntax: `(?=`'],
    ['(a{1000}){1000}', 'invalid repeat count: `{1000}`'],
    ['(((){1000}){1000}){1000}x', 'expression too large: `(((){1000}){1000}){1000}x`'],
    [`${'('.repeat(1001)}${')'.repeat(1001)}`, 'expression nests too deeply: `(((('],
  ])('refuses %j: %s', (pattern, problem) => {
    expect(() => compilePattern(pattern)).toThrow(problem);
  });

  it('takes linear time where backtracking takes exponential time', () => {
    expect(compilePattern('^(a+)+$')(`${'a'.repeat(5000)}b`)).toBe(false);
    expect(compilePattern('(a|aa)*c')('a'.repeat(5000))).toBe(false);
  });

  it.each([1, 2, 3])('agrees with RegExp on random patterns, seed %i', (seed) => {
    const random = new SeededRandom(seed);
    const pick = (items: readonly string[]): string => items[randomInt(random, items.length)] as string;
    const pattern = (depth: number): string => {
      if (depth === 0) return pick(['a', 'b', '.', '[ab]', '[^a]', '\\w', '\\b', '^', '$', '\\n']);
      const [x, y] = [pattern(depth - 1), pattern(depth - 1)];
      return pick([
        `${x}${y}`,
        `(?:${x}|${y})`,
        `(?:${x})*`,
        `(?:${x})+${y}`,
        `(?:${x})?`,
        `(?:${x}){1,2}`,
        x,
      ]);
    };
    for (let i = 0; i < 400; i++) {
      const source = pattern(3);
      const [ours, theirs] = [compilePattern(source), new RegExp(source)];
      for (let j = 0; j < 8; j++) {
        const text = Array.from({ length: randomInt(random, 7) }, () => pick(['a', 'b', ' ', '\n'])).join('');
        expect([source, text, ours(text)]).toEqual([source, text, theirs.test(text)]);
      }
    }
  });
});

describe('capture groups', () => {
  it.each([
    ['^(.*?)-([^-]+)$', 'geo-db-master', ['geo-db-master', 'geo-db', 'master']],
    ['^(.*)-([^-]+)$', 'a-b-c', ['a-b-c', 'a-b', 'c']],
    ['(a+?)(a*)', 'aaa', ['aaa', 'a', 'aa']],
    ['(a|ab)(c|bcd)(d*)', 'abcd', ['abcd', 'a', 'bcd', '']],
    ['(x)?(y)', 'zy', ['y', '', 'y']],
    ['(?:no)(yes)', 'noyes', ['noyes', 'yes']],
    ['(?P<first>.)(?i)(B)', 'xb', ['xb', 'x', 'b']],
    ['(a){2}', 'aaa', ['aa', 'a']],
    ['(a){1,3}?b', 'aaab', ['aaab', 'a']],
    ['b+', 'aabbb', ['bbb']],
    ['', 'x', ['']],
    ['(\\bb)', 'ab b', ['b', 'b']],
    ['(😀.)', 'a😀b', ['😀b', '😀b']],
  ])('%s in %s', (pattern, text, expected) => {
    expect(compileGroups(pattern)(text)).toEqual(expected);
  });

  it('match those of RegExp where the semantics are the same', () => {
    const patterns = ['(a|b)*c', '(a*)(b*)', 'a(b?)(b)?', '(?:(a)|b)+', '(a|ab|abc)(c?)', '((a+)|b+?)(.*)'];
    const texts = ['', 'c', 'abc', 'aabbc', 'bba', 'abab', 'ccab', 'aaabbbccc'];
    for (const pattern of patterns) {
      for (const text of texts) {
        // JavaScript forgets groups of earlier rounds of a repetition; Go keeps them.
        if (pattern.startsWith('(?:(a)')) continue;
        const found = new RegExp(pattern).exec(text);
        const expected = found === null ? undefined : [...found].map((group) => group ?? '');
        expect([pattern, text, compileGroups(pattern)(text)]).toEqual([pattern, text, expected]);
      }
    }
  });

  it('are found without catastrophic backtracking', () => {
    expect(compileGroups('^(a+)+$')(`${'a'.repeat(5000)}b`)).toBeUndefined();
  });

  it('reject patterns that Go rejects', () => {
    expect(() => compileGroups('(')).toThrow('missing closing ): `(`');
    expect(() => compileGroups('((a{100}){100}){10}')).toThrow('invalid repeat count: `{100}`');
  });
});

it('rejects patterns beyond the size limits', () => {
  for (const pattern of ['()'.repeat(16_000), 'a{1000}'.repeat(21), 'x'.repeat(20_000)])
    expect(() => compilePattern(pattern)).toThrow('expression too large');
  expect(() => compileGroups('(a)'.repeat(33))).toThrow('expression too large');
  expect(compileGroups('(a*)'.repeat(32))('a'.repeat(1025))).toBeUndefined();
});
