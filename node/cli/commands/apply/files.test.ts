import { mkdtempSync, rmSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { fileForm } from '../../../../shared/targets/definition.ts';
import { definitionOfRow } from '../../../../shared/targets/row.ts';
import { readInput } from './files.ts';

const folder = mkdtempSync(join(tmpdir(), 'proconsul-apply-'));
afterAll(() => rmSync(folder, { recursive: true }));

async function read(name: string, content: string | Buffer, encoding = '') {
  writeFileSync(join(folder, name), content);
  const { services, keys, problems } = await readInput([join(folder, name)], encoding, () => {});
  return {
    services: services.map((each) => fileForm(each.definition ?? definitionOfRow(each.row))),
    keys: keys.map(({ key, value, flags }) => `${key}=${Buffer.from(value)} ${flags}`),
    problems,
  };
}

test.each([
  [
    'a.yaml',
    'services:\n- name: web\n  port: 80\n  meta: {v: 1.10}\n  check: {id: c, ttl: 5s}\n---\nkeys:\n  a/b: 007\n',
  ],
  [
    'a.hcl',
    'service {\n name = "web"\n port = 80\n meta { v = "1.10" }\n check {\n id = "c"\n ttl = "5s"\n }\n}\nkeys { "a/b" = "007" }',
  ],
  [
    'a.json',
    '[{"Name":"web","Port":80,"Meta":{"v":"1.10"},"Check":{"CheckID":"c","TTL":"5s"}}, // note\n{"key":"a/b","value":"MDA3"}]',
  ],
])('reads services and keys from %s', async (name, content) => {
  expect(await read(name, content)).toEqual({
    services: [{ id: 'web', name: 'web', port: 80, meta: { v: '1.10' }, checks: [{ id: 'c', ttl: '5s' }] }],
    keys: ['a/b=007 0'],
    problems: [],
  });
});

test('reads file_sd groups', async () => {
  const groups =
    '- targets: ["[::1]:9100"]\n  labels: {rack: 07}\n- targets: [https://shop.example/up]\n  labels: {job: site}';
  expect((await read('node.yml', groups)).services).toMatchObject([
    { name: 'node', address: '::1', port: 9100, meta: { rack: '07' } },
    { name: 'site', address: 'shop.example', port: 443, meta: { probe_target: 'https://shop.example/up' } },
  ]);
});

test.each([
  ['gbk', '\xb1\xb1\xbe\xa9', '北京'],
  ['windows-1252', 'K\xf6ln \x80', 'Köln €'],
])('reads %s only with -encoding', async (encoding, raw, site) => {
  const bytes = Buffer.from(`name,meta.site\nweb,${raw}\n`, 'latin1');
  expect((await read('a.csv', bytes, encoding)).services).toMatchObject([{ meta: { site } }]);
  await expect(read('a.csv', bytes)).rejects.toThrow('-encoding=gbk');
});

test.each([
  ['services:\n- {name: a, prot: 1}', 'service 1: unknown field "prot"'],
  ['servces: []', 'unknown section "servces"'],
  ['keys: {a: 1, a: 2}', 'duplicate key "a"'],
  ['keys: {a: {b: c}}', 'key "a": expected text'],
  ['services: [\n{', 'line 2'],
])('reports the mistake in %j', async (content, problem) => {
  expect((await read('a.yaml', content)).problems).toEqual([expect.stringContaining(problem)]);
});

test('rejects a workbook and an oversized file', async () => {
  await expect(read('a.xlsx', 'PK\x03\x04')).rejects.toThrow('save the sheet as CSV');
  truncateSync(join(folder, 'a.xlsx'), 2 ** 32);
  await expect(readInput([join(folder, 'a.xlsx')], '', () => {})).rejects.toThrow('limit of 16 MiB');
});

test.each([
  [
    'a.hcl',
    'keys {\n a = 1.0\n b = 0644\n}\nkeys { c = { value = 1e3, flags = 2 } }',
    ['a=1.0 0', 'b=0644 0', 'c=1e3 2'],
  ],
  [
    'a.json',
    '{"keys": {"a": 1.0, "b": 1.10, "c": {"value": 1e3, "flags": 2}}}',
    ['a=1.0 0', 'b=1.10 0', 'c=1e3 2'],
  ],
])('keeps numeric key values in %s as written', async (name, content, keys) => {
  expect(await read(name, content)).toEqual({ services: [], keys, problems: [] });
});

test('names a missing file and a broken link in a directory', async () => {
  const directory = mkdtempSync(join(folder, 'links-'));
  const path = join(directory, 'a.csv');
  const expected = { message: `open ${path}: no such file or directory` };
  await expect(readInput([path], '', () => {})).rejects.toMatchObject(expected);
  symlinkSync('missing', path);
  await expect(readInput([directory], '', () => {})).rejects.toMatchObject(expected);
});
