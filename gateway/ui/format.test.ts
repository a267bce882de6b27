import { expect, test } from 'vitest';
import { matchesFilter } from '../../shared/formats/word-filter.ts';
import { bestMatches } from './components/filter.ts';
import {
  byName,
  byteSize,
  hostPort,
  parseSpanMs,
  pluralize,
  seconds,
  shellQuote,
  span,
  withLocalTimes,
} from './format.ts';

test('formats numbers with their units', () => {
  expect([pluralize(0, 'node'), pluralize(1, 'node'), pluralize(1200, 'node')]).toEqual([
    '0 nodes',
    '1 node',
    '1,200 nodes',
  ]);
  expect(pluralize(2, 'entry', 'entries')).toBe('2 entries');
  expect([0, 1, 1023, 1024, 1536, 524_288, 1_048_576].map(byteSize)).toEqual([
    '0 bytes',
    '1 byte',
    '1,023 bytes',
    '1 KiB',
    '1.5 KiB',
    '512 KiB',
    '1 MiB',
  ]);
  expect([seconds(1), seconds(1000), seconds(-5)]).toEqual(['1 s', '1 s', '0 s']);
});

test('formats host and port', () => {
  expect(hostPort('10.0.0.1', 80)).toBe('10.0.0.1:80');
  expect(hostPort('::1', 80)).toBe('[::1]:80');
  expect(hostPort('10.0.0.1', 0)).toBe('10.0.0.1');
});

test('sorts names in natural order', () => {
  expect(['web-10', 'web-2', 'Api'].sort(byName)).toEqual(['Api', 'web-2', 'web-10']);
});

test('quotes shell arguments', () => {
  expect(shellQuote('http://h:1/v1/kv/a')).toBe('http://h:1/v1/kv/a');
  expect(shellQuote("it's $HOME")).toBe("'it'\\''s $HOME'");
});

test('a filter requires every word and honours field prefixes', () => {
  const item = { name: ['web-frontend'], tag: ['v2', 'Rails'] };
  expect(
    ['', '  ', 'WEB', 'rails web', 'tag:v2', 'name:web tag:rails'].map((f) => matchesFilter(f, item)),
  ).toEqual(Array(6).fill(true));
  expect(['web db', 'name:v2', 'tag:web', 'port:80'].map((f) => matchesFilter(f, item))).toEqual(
    Array(4).fill(false),
  );
  expect(matchesFilter('a:b', { name: ['a:b'] })).toBe(true);
});

test('ranks search results by relevance', () => {
  const items = ['my-webs', 'cobweb', 'web-api-2', 'web-api', 'db', 'web'].map((name) => ({ name }));
  const names = (text: string, limit = 9) => bestMatches(text, items, limit).map(({ name }) => name);
  expect(names('WEB')).toEqual(['web', 'web-api', 'web-api-2', 'my-webs', 'cobweb']);
  expect(names('web a', 1)).toEqual(['web-api']);
  expect(names('x')).toEqual([]);
});

test('formats durations in their largest unit', () => {
  expect([0, 59_000, 60_000, 7_200_000, 90_000_000].map(span)).toEqual([
    '0 s',
    '59 s',
    '1 min',
    '2 h',
    '1 d',
  ]);
});

test('timestamps in a text become local times, with the date unless it is today', () => {
  const at = new Date(2026, 2, 12, 14, 46, 33);
  const text = `since ${at.toISOString()}.`;
  expect(withLocalTimes(text, +at)).toMatch(/^since 14.46.33\.$/);
  expect(withLocalTimes(text, +at + 86_400_000)).toMatch(/^since .*12.* 14.46.33\.$/);
});

test.each([
  ['2H', 2 * 3600],
  ['30 Min', 1800],
  ['2 hrs', 2 * 3600],
  ['1w', 7 * 86_400],
  ['1 month', undefined],
  ['1M', undefined],
])('reads the duration %s', (text, seconds) => {
  expect(parseSpanMs(text)).toBe(seconds && seconds * 1000);
});
