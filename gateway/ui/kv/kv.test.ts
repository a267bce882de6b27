import { describe, expect, test } from 'vitest';
import {
  checkDraft,
  convertDraft,
  type Editing,
  follow,
  isChanged,
  mergedDraft,
  type Stored,
  storedOf,
} from './kv-editing.ts';
import { crumbsOf, keyPath, keyProblem, lastPart, parentFolder, splitListing } from './kv-key.ts';
import {
  base64FromBytes,
  bytesFromBase64,
  exactFlags,
  flagsProblem,
  formFromBytes,
  hexDump,
} from './kv-value.ts';

const bytes = (text: string) => new TextEncoder().encode(text);
const entry = (modifyIndex: number) => ({
  key: 'a',
  value: '',
  modifyIndex,
  createIndex: 1,
  lockIndex: 0,
  session: '',
});

/** With a number that JavaScript would round. */
const JSON_LINE = '{"id":12345678901234567890,"empty":{},"list":[1,{"a, b":"c: {\\"}"}],"none":[],"e":1.50}';

describe('keys', () => {
  test('split into parent folder and last segment', () => {
    expect([parentFolder('a'), parentFolder('a/b'), parentFolder('a/b/')]).toEqual(['', 'a/', 'a/']);
    expect([lastPart('a'), lastPart('a/b'), lastPart('a/b/')]).toEqual(['a', 'b', 'b/']);
    expect(crumbsOf('a/b/').map(({ folder }) => folder)).toEqual(['', 'a/', 'a/b/']);
  });

  test('are listed folders first, without the folder itself', () => {
    expect(splitListing(['a/', 'a/x', 'a/y/', 'b'], 'a/')).toEqual({ folders: ['a/y/'], keys: ['a/x'] });
  });

  test('are percent-encoded per segment', () => {
    expect(keyPath('a b/ü?#%/')).toBe('a%20b/%C3%BC%3F%23%25/');
  });

  test.each(['', '/a', 'a//b', '../a', 'a/./b', 'a/..', 'a\nb', 'a\0'])(
    'rejects %j, which a URL cannot represent',
    (key) => {
      expect(keyProblem(key)).toMatch(/^\S.*\.$/);
    },
  );

  test.each(['a', 'a/b', 'a/.b', '...', 'a b', 'ü', 'a/'])('accepts %j', (key) => {
    expect(keyProblem(key)).toBeUndefined();
  });
});

describe('values', () => {
  test('round-trip through base64', () => {
    const all = Uint8Array.from({ length: 20_000 }, (_, i) => i * 7);
    expect(bytesFromBase64(base64FromBytes(all))).toEqual(all);
    expect(bytesFromBase64('YQ ==\n')).toEqual(bytes('a'));
    expect(() => bytesFromBase64('!')).toThrow('This is not valid base64.');
  });

  test('are edited as text only if a text area preserves their bytes', () => {
    expect(formFromBytes('text', bytes('a\tb\nü€😀'))).toBe('a\tb\nü€😀');
    expect(formFromBytes('text', bytes('\ufeffa'))).toBe('\ufeffa');
    expect(formFromBytes('text', bytes('a\r\nb'))).toBeUndefined();
    expect(formFromBytes('text', bytes('a\0b'))).toBeUndefined();
    expect(formFromBytes('text', Uint8Array.of(0xff, 0xfe))).toBeUndefined();
  });

  test.each([
    ['a\nb', 'text'],
    ['a\r\nb\r\n', 'crlf'],
    ['a\r\nb\n', 'base64'],
    ['a\rb', 'base64'],
    ['\x1b[1m', 'base64'],
    ['', 'text'],
    [JSON_LINE, 'json'],
    [`${JSON_LINE}\n`, 'text'],
    ['{"a":1}', 'text'],
  ])('%j is shown in the first lossless format', (value, form) => {
    const { draft } = storedOf(entry(1), bytes(value), '0');
    expect(draft.form).toBe(form);
    expect(checkDraft(draft)).toEqual({ bytes: bytes(value), flags: '0' });
  });

  test('minified JSON is shown indented and stored minified', () => {
    const { draft } = storedOf(entry(1), bytes(JSON_LINE), '0');
    expect(draft.text.split('\n')).toEqual([
      '{',
      '  "id": 12345678901234567890,',
      '  "empty": {},',
      '  "list": [',
      '    1,',
      '    {',
      '      "a, b": "c: {\\"}"',
      '    }',
      '  ],',
      '  "none": [],',
      '  "e": 1.50',
      '}',
    ]);
    expect(checkDraft({ ...draft, text: '{"a": "b c",\n\t"d": 1}' })).toMatchObject({
      bytes: bytes('{"a":"b c","d":1}'),
    });
    expect(checkDraft({ ...draft, text: '{"a": "b c' })).toEqual({
      problem: expect.stringMatching(/^Invalid JSON: /),
    });
  });

  test('deeply nested JSON has bounded indentation', () => {
    const deep = '['.repeat(40_000) + ']'.repeat(40_000);
    const { draft } = storedOf(entry(1), bytes(deep), '0');
    expect(draft.text.length).toBeLessThan(100 * deep.length);
    expect(checkDraft(draft)).toMatchObject({ bytes: bytes(deep) });
  });

  test('the hex dump has 16 bytes per row and respects its limit', () => {
    const dump = hexDump(bytes('0123456789abcdef<b>\n'), 1000).split('\n');
    expect(dump[0]).toBe('000000  30 31 32 33 34 35 36 37 38 39 61 62 63 64 65 66  0123456789abcdef');
    expect(dump[1]).toMatch(/^000010 {2}3c 62 3e 0a {38}<b>\.$/);
    expect(hexDump(new Uint8Array(1000), 32).split('\n')).toHaveLength(2);
  });

  test('64-bit flags are not rounded', () => {
    expect(exactFlags('[{"Key":"\\"Flags\\":1","Flags":18446744073709551615,"Value":null}]')).toBe(
      '18446744073709551615',
    );
    expect(exactFlags('[\n  {\n    "LockIndex": 0,\n    "Flags": 42\n  }\n]')).toBe('42');
    expect(['0', '18446744073709551615'].map(flagsProblem)).toEqual([undefined, undefined]);
    for (const wrong of ['', '-1', '1.5', '18446744073709551616', 'x'])
      expect(flagsProblem(wrong)).toBeDefined();
  });

  test('format conversion preserves the bytes', () => {
    const { draft } = storedOf(entry(1), bytes('hé'), '0');
    expect(draft).toEqual({ form: 'text', text: 'hé', flags: '0' });
    const other = convertDraft(draft, 'base64');
    expect(other).toEqual({ form: 'base64', text: 'aMOp', flags: '0' });
    expect(convertDraft({ form: 'base64', text: '/w==', flags: '0' }, 'text')).toBeUndefined();
    expect(checkDraft({ form: 'base64', text: '?', flags: '0' })).toEqual({
      problem: 'This is not valid base64.',
    });
  });
});

describe('concurrent edits', () => {
  const stored = (text: string, modifyIndex: number): Stored =>
    storedOf(entry(modifyIndex), bytes(text), '0');
  const typed = (editing: Editing, text: string): Editing => ({
    ...editing,
    draft: { ...editing.draft, text },
  });

  test('an unmodified draft follows remote changes', () => {
    const editing = follow(follow(undefined, stored('a', 1)), stored('b', 2));
    expect([editing.draft.text, editing.base.entry.modifyIndex, isChanged(editing)]).toEqual(['b', 2, false]);
  });

  test('a modified draft keeps its base index, so that check-and-set fails', () => {
    const editing = follow(typed(follow(undefined, stored('a', 1)), 'mine'), stored('b', 2));
    expect([editing.draft.text, editing.base.entry.modifyIndex, isChanged(editing)]).toEqual([
      'mine',
      1,
      true,
    ]);
  });

  test("the editor's own write advances the index and preserves later edits", () => {
    const edited = typed(follow(undefined, stored('a', 1)), 'mine');
    const saved = { ...edited, saved: edited.draft };
    expect(isChanged(follow(saved, stored('mine', 2)))).toBe(false);
    const later = follow(typed(saved, 'mine, longer'), stored('mine', 2));
    expect([later.draft.text, later.base.entry.modifyIndex, isChanged(later)]).toEqual([
      'mine, longer',
      2,
      true,
    ]);
  });

  test('a remote write after a save is not mistaken for the saved value', () => {
    const edited = typed(follow(undefined, stored('a', 1)), 'mine');
    const after = follow({ ...edited, saved: edited.draft }, stored('theirs', 3));
    expect([after.draft.text, after.base.entry.modifyIndex]).toEqual(['mine', 1]);
  });

  test('a remote write equal to the draft is not a conflict', () => {
    const editing = follow(typed(follow(undefined, stored('a', 1)), 'b'), stored('b', 2));
    expect([editing.base.entry.modifyIndex, isChanged(editing)]).toEqual([2, false]);
  });

  test('a merge takes the flags from the side that changed them', () => {
    const at = (text: string, flags: string, index: number) => storedOf(entry(index), bytes(text), flags);
    const edited = typed(follow(undefined, at('a\nb\nc\n', '1', 1)), 'A\nb\nc\n');
    expect(mergedDraft(edited, at('a\nb\nc\n', '2', 2))).toMatchObject({ text: 'A\nb\nc\n', flags: '2' });
    const both = { ...edited, draft: { ...edited.draft, flags: '3' } };
    expect(mergedDraft(both, at('a\nb\nC\n', '2', 2))).toMatchObject({ text: 'A\nb\nC\n', flags: '3' });
    expect(mergedDraft(edited, at('X\nb\nc\n', '1', 2))).toBeUndefined();
  });

  test('switching format does not count as a change', () => {
    const editing = follow(undefined, stored('a', 1));
    expect(isChanged({ ...editing, draft: { form: 'base64', text: 'YQ==', flags: '0' } })).toBe(false);
    expect(isChanged({ ...editing, draft: { ...editing.draft, flags: '1' } })).toBe(true);
  });
});
