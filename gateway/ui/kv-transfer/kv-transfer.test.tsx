import { describe, expect, test } from 'vitest';
import { decodeText } from '../../../shared/formats/text-encoding.ts';
import { renderKvExport } from '../../../shared/model/kv-export.ts';
import { responseOf, showPage } from '../testing/show-page.tsx';
import { readExport } from './entries.ts';
import { KvImport } from './import.tsx';
import { planImport } from './plan.ts';

const MAX_FLAGS = 2n ** 64n - 1n;
const EXPORT = renderKvExport([
  { Key: 'app/', Flags: 0, Value: null },
  { Key: 'app/größe & <b>', Flags: MAX_FLAGS, Value: 'AP+A' },
]);
const KEYS = [
  { key: 'app/', flags: '0', value: '' },
  { key: 'app/größe & <b>', flags: String(MAX_FLAGS), value: 'AP+A' },
];

describe('reading an export', () => {
  test.each([
    ['UTF-8', Buffer.from(EXPORT)],
    ['a byte order mark and CRLF', Buffer.from(`\uFEFF${EXPORT.replaceAll('\n', '\r\n')}`)],
    ['UTF-16', Buffer.from(`\uFEFF${EXPORT}`, 'utf16le')],
    ['a comment', Buffer.from(`// Staging\n${EXPORT}`)],
    ["the API's field names", Buffer.from(EXPORT.replaceAll('"key"', '"LockIndex": 0, "Key"'))],
  ])('keeps binary values and 64-bit flags in a file with %s', (_, bytes) => {
    expect(readExport(decodeText(bytes, 'keys.json'))).toEqual({ keys: KEYS, problems: [] });
  });

  test('accepts any number of keys, but no prefix that a URL cannot carry', () => {
    const many = Array.from({ length: 50_001 }, (_, n) => ({ key: `${n}`, value: '' }));
    expect(readExport(JSON.stringify(many)).keys).toHaveLength(many.length);
    expect(() => readExport(EXPORT, '/copy')).toThrow('begin with a slash');
  });

  test.each(['copy', 'copy/'])('adds the prefix %s', (prefix) => {
    expect(readExport(EXPORT, prefix).keys[0]?.key).toBe('copy/app/');
  });

  test.each([
    [Buffer.from(''), 'empty'],
    [Buffer.from(EXPORT.slice(0, -9)), 'not JSON'],
    [Buffer.from('{"key":"a","value":""}'), 'not a list'],
    [Buffer.from(EXPORT, 'latin1'), 'keys.json:8: invalid UTF-8'],
  ])('refuses a whole file, case %#', (bytes, message) => {
    expect(() => readExport(decodeText(bytes, 'keys.json'))).toThrow(message);
  });

  test.each([
    ['"a"', 'not an object'],
    ['{"value":""}', '"key" must be text'],
    ['{"key":"","value":""}', '"key" must be text'],
    ['{"key":"ok","value":""}', '"ok" appears more than once'],
    ['{"key":"a"}', '"value" is missing'],
    ['{"key":"a","value":"","flag":1}', '"flag" is unknown'],
    ['{"key":"a","value":"yes"}', 'must be base64'],
    ['{"key":"a","value":8080}', 'must be base64'],
    ['{"key":"a","value":"","flags":"1"}', 'without quotes'],
    ['{"key":"a","value":"","flags":-1}', 'integer from 0'],
    ['{"key":"a","value":"","flags":18446744073709551616}', 'integer from 0'],
    ['{"key":"a","value":"","flags":1.8e19}', 'plain digits'],
  ])('names the entry %s', (entry, message) => {
    const { problems } = readExport(`[{"key":"ok","value":""},${entry}]`);
    expect(problems).toEqual([expect.stringContaining(message)]);
    expect(problems[0]).toMatch(/^Entry 2: /);
  });
});

describe('planning an import', () => {
  const stored = (Key: string, text: string, ModifyIndex: number) => ({
    KV: { Key, Value: btoa(text) || null, Flags: 0, ModifyIndex },
  });
  const wanted = (key: string, text: string, flags = '0') => ({ key, value: btoa(text), flags });

  test('overwrites only the version in the preview, and skips equal keys', async () => {
    const long = 'x'.repeat(100);
    const Results = [stored('new', '', 0), stored('same', 'a', 5), stored('old', `${long}1`, 7)];
    const calls = [];
    const call = async (request) => responseOf(calls.push(request) === 1 ? { Results } : false);
    const keys = [wanted('new', ''), wanted('same', 'a'), wanted('old', `${long}2`, '9')];
    const plan = await planImport(call, 'dc1', { keys, problems: [] });
    expect([plan.unchanged, calls.length]).toEqual([1, 1]);
    expect(plan.steps).toMatchObject([
      { action: 'add', name: 'new' },
      { action: 'change', name: 'old', details: [expect.stringMatching(/x1" -> …"x+2"$/), 'flags: 0 -> 9'] },
    ]);
    await expect(plan.steps[1].write()).rejects.toThrow('modified after the preview');
    expect(calls[1]).toMatchObject({ path: '/v1/kv/old', query: { cas: 7, flags: '9' } });
  });

  test('reads in smaller transactions if the stored values are large', async () => {
    const call = async ({ body }) => {
      const operations = JSON.parse(new TextDecoder().decode(body));
      if (operations.length > 2) throw new Error('the results of the transaction are too large');
      return responseOf({ Results: operations.map(({ KV }) => stored(KV.Key, 'a', 5)) });
    };
    const keys = [...'abcde'].map((key) => wanted(key, 'a'));
    expect(await planImport(call, 'dc1', { keys, problems: [] })).toMatchObject({
      unchanged: 5,
      problems: [],
    });
  });

  test('does not take an unreadable key for a new one', async () => {
    const call = async () => responseOf({ Results: null });
    const { problems } = await planImport(call, 'dc1', { keys: [wanted('secret', '')], problems: [] });
    expect(problems).toEqual(['The token cannot read "secret".']);
  });
});

test('the preview names a lock that it would write under', async () => {
  const page = await showPage(<KvImport back="" />);
  Object.defineProperty(page.find('#file'), 'files', {
    value: [new File(['[{"key":"leader","value":""}]'], 'f')],
  });
  await page.change('#file');
  const KV = { Key: 'leader', Value: btoa('A'), Flags: 0, ModifyIndex: 7, Session: 's' };
  page.nextResponse = responseOf({ Results: [{ KV }] });
  await page.submit();
  await expect.poll(page.text).toMatch(/Sessions hold .* leader .*Apply 1 change/);
});

test("the preview is read again when the token's permissions change", async () => {
  const page = await showPage(<KvImport back="" />);
  Object.defineProperty(page.find('#file'), 'files', {
    value: [new File(['[{"key":"a","value":""}]'], 'f')],
  });
  await page.change('#file');
  page.nextResponse = responseOf({
    Results: [{ KV: { Key: 'a', Value: btoa('secret'), Flags: 0, ModifyIndex: 7 } }],
  });
  await page.submit();
  await expect.poll(page.text).toContain('secret');
  page.nextResponse = responseOf({ Results: null });
  await page.changePermissions();
  expect(page.text()).not.toContain('secret');
  await expect.poll(page.text).toContain('The token cannot read "a"');
});
