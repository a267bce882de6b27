import { hash } from 'node:crypto';
import * as fc from 'fast-check';
import { RE2JS } from 're2js';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Node } from '../../../shared/model/catalog.ts';
import { withinDeadline } from '../deadline.ts';
import { compileFilter } from './apply.ts';
import { compilePattern, interruptible, isQuickMatch, MAX_SOURCE_LENGTH, PatternError } from './pattern.ts';
import { compileGroups } from './template-pattern.ts';

/** The patterns differ, because equal ones are compiled once. */
const filterOf = (pattern, count) =>
  Array.from({ length: count }, (_, i) => `Node matches \`${pattern}|${i}\``).join(' or ');

test("a filter's patterns are limited together, and many ordinary ones are accepted", () => {
  expect(() => compileFilter(Node, filterOf('a{1000}', 50))).toThrow('too large together');
  expect(() => compileFilter(Node, filterOf('a', 501))).toThrow(
    'more than 500 regular expressions: join some',
  );
  expect(compileFilter(Node, filterOf('^web-[0-9a-f]{12}$', 100))({ Node: 'web-0123456789ab' })).toBe(true);
});

test.each([
  ['names', (hash) => hash.slice(0, 16)],
  ['FQDNs', (hash) => `${hash.slice(0, 12)}.prod.eu-west.example.com`],
  ['short names', (hash) => hash.slice(0, 4)],
])('an alternation of %s may fill the source limit, except in a template', (_, nameOf) => {
  const nameAt = (at) => nameOf(hash('sha1', String(at)));
  const count = Math.floor((MAX_SOURCE_LENGTH - 3) / (nameAt(0).replaceAll('.', '..').length + 1));
  const names = Array.from({ length: count }, (_, at) => nameAt(at));
  const source = `^(${names.join('|').replaceAll('.', '\\.')})$`;
  const filter = compileFilter(Node, `Node matches \`${source}\``);
  expect([filter({ Node: names.at(-1) }), filter({ Node: 'other' })]).toEqual([true, false]);
  expect(() => compileGroups(source)).toThrow('too large');
});

test('a pattern that compiles slowly to a small program is refused, unless it is a stored template', () => {
  const source = `(?i)[${'\\pL\\PN'.repeat(1500)}]`;
  expect(() => compileFilter(Node, filterOf(source, 7))).toThrow('too large together');
  expect(compileGroups(source)('x')).toEqual(['x']);
});

test('a match that was interrupted leaves nothing to the next one', () => {
  let programs = 0;
  const match = interruptible(
    programs,
    () => ++programs,
    (program, text) => {
      while (text === 'endless');
      return program;
    },
  );
  expect([match(''), match('')]).toEqual([0, 0]);
  expect(() =>
    withinDeadline(
      () => match('endless'),
      () => new Error('too slow'),
    ),
  ).toThrow('too slow');
  const interrupted = programs;
  expect([match(''), match('')]).toEqual([interrupted + 1, interrupted + 1]);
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
      expect(tableBytes(() => compileGroups(source))).toBeLessThan(500_000);
    });
  });
});

describe('a quick match', () => {
  test.each(['a{1000}', '(?i)a', '\\pL', '[\\x{100}-\\x{10ffff}]', 'é', 'a'.repeat(65)])(
    'excludes %s',
    (source) => {
      expect(isQuickMatch(['a', source], 0)).toBe(false);
    },
  );

  test('is bounded by the patterns and the texts together', () => {
    expect(isQuickMatch(['', 'local-1.*', '^v\\d+$'], 5000)).toBe(true);
    expect(isQuickMatch(['a'.repeat(64)], 5000)).toBe(false);
    expect(isQuickMatch([''], 100_000)).toBe(false);
  });

  test('has at most two instructions for each character', async () => {
    const piece = fc.constantFrom(
      ...'a.*+?|^$()',
      '()',
      '(a|)',
      '(a*)*',
      '[^a-z]',
      '\\d',
      '\\.',
      '{9}',
      '(?i)',
    );
    const holds = (pieces: string[]) => {
      const source = pieces.join('');
      if (!isQuickMatch([source], 0)) return;
      try {
        expect(compilePattern(source).instructions).toBeLessThanOrEqual(2 * source.length + 4);
      } catch (error) {
        if (!(error instanceof PatternError)) throw error;
      }
    };
    await fc.assert(fc.property(fc.array(piece, { maxLength: 20 }), holds), { seed: 1, numRuns: 2000 });
  });
});
