import { describe, expect, test } from 'vitest';
import { hunksBetween, mergeTexts } from './text-difference.ts';

/** Renders a diff with `[]` around highlighted ranges. */
const drawn = (before: string, after: string) =>
  hunksBetween(before, after)?.map((hunk) =>
    hunk.map(({ sign, number, text, from, to }) => {
      const marked = from === to ? text : `${text.slice(0, from)}[${text.slice(from, to)}]${text.slice(to)}`;
      return `${number}${sign}${marked}`;
    }),
  );

test('numbers lines by their own side and highlights changed characters', () => {
  const before = 'a\nb\nport: 5432\nd\n';
  expect(drawn(before, 'new\na\nb\nport: 5433\nd\n')).toEqual([
    ['1+new', '2 a', '3 b', '3-port: 543[2]', '4+port: 543[3]', '5 d'],
  ]);
  expect(drawn(before, before)).toEqual([]);
});

test('shows a removed trailing newline', () => {
  expect(drawn('a\n', 'a')).toEqual([['1-a', '1+a[ (no final newline)]']]);
  expect(drawn('a', 'b')).toEqual([['1-[a]', '1+[b]']]);
});

test('gives up on texts with too many differences', () => {
  const lines = (word: string) => Array.from({ length: 5000 }, (_, i) => `${word}${i}\n`).join('');
  expect(hunksBetween(lines('a'), lines('b'))).toBeUndefined();
});

describe('merging two changes', () => {
  const base = 'a\nb\nc\nd\n';
  test.each([
    ['of different lines', base, 'a\nb\nc\nD\n', 'A\nb\nc\nd\n', 'A\nb\nc\nD\n'],
    ['that insert and delete', base, 'new\na\nb\nc\nd\n', 'a\nb\nd\n', 'new\na\nb\nd\n'],
    ['of which one is at the end', 'a\nb\nc', 'A\nb\nc', 'a\nb\nc\nd', 'A\nb\nc\nd'],
    ['of which one is empty', base, base, 'x', 'x'],
  ])('changes %s merge in either order', (_, before, theirs, mine, both) => {
    expect(mergeTexts(before, theirs, mine)).toBe(both);
    expect(mergeTexts(before, mine, theirs)).toBe(both);
  });

  test.each([
    ['of the same line', base, 'x\nb\nc\nd\n', 'y\nb\nc\nd\n'],
    ['of adjacent lines', base, 'x\nb\nc\nd\n', 'a\ny\nc\nd\n'],
    ['that insert at the same place', base, 'x\na\nb\nc\nd\n', 'y\na\nb\nc\nd\n'],
    // A change must not move to another block that looks alike.
    [
      'of a block that the other deleted',
      'x\nn: 1\ny\nx\nn: 1\ny\n',
      'x\nn: 1\ny\n',
      'x\nn: 1\ny\nx\nn: 2\ny\n',
    ],
  ])('changes %s conflict', (_, before, theirs, mine) => {
    expect(mergeTexts(before, theirs, mine)).toBeUndefined();
    expect(mergeTexts(before, mine, theirs)).toBeUndefined();
  });
});
