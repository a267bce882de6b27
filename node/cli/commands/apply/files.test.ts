import { mkdirSync, mkdtempSync, rmSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { definitionOfRow } from '../../../../shared/apply/row.ts';
import { fileForm } from '../../../../shared/instances/canonical-definition.ts';
import { isPosix } from '../../../../shared/testing/platform.ts';
import { readInput } from './files.ts';

const folder = mkdtempSync(join(tmpdir(), 'proconsul-apply-'));
afterAll(() => rmSync(folder, { recursive: true }));

async function read(name: string, content: string | Buffer, encoding = '') {
  writeFileSync(join(folder, name), content);
  const { services, keys, problems } = await readInput([join(folder, name)], { encoding });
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
    '[{"Name":"web","Port":80,"Meta":{"v":"1.10"},"Check":{"CheckID":"c","TTL":"5s"}}, // note\n{"key":"a/b","flags":0,"value":"MDA3"}]',
  ],
])('reads services and keys from %s', async (name, content) => {
  expect(await read(name, content)).toEqual({
    services: [{ id: 'web', name: 'web', port: 80, meta: { v: '1.10' }, checks: [{ id: 'c', ttl: '5s' }] }],
    keys: ['a/b=007 0'],
    problems: [],
  });
});

test('reads the kv export of Consul Enterprise', async () => {
  const text = '[{"key":"a","flags":0,"value":"YQ==","namespace":"default","partition":"default"}]';
  expect(await read('a.json', text)).toEqual({ services: [], keys: ['a=a 0'], problems: [] });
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
  ['keys: {a: [b, c]}', 'key "a": a list cannot be stored'],
  ['keys: {a: {value: b, flag: 1}}', 'unknown field "flag"'],
  ['[{key: app/env, value: prod}]', 'put the list under "keys"'],
  ['[{key: app/env, val: prod}]', 'put the list under "keys"'],
  ['keys: [{key: app/env, val: prod}]', 'unknown field "val"'],
  ['keys:\n  a: !Secret123\n', 'a.yaml, line 2: unknown YAML tag; quote'],
  ['keys:\n  a: &secret\n', 'quote a value that starts with "&"'],
  ['keys:\n  a: #ff0000\n', 'quote a value that starts with "#"'],
  ['services:\n- name: a\n  check:\n    ttl: 30', 'line 4, service 1: check.ttl is "30"; write a duration'],
  ['services: [{name: a, port: 1, Port: 2}]', 'duplicate key "port"'],
  ['service: {name: a}\ncheck: {ttl: 1s}', 'move each check'],
  ['['.repeat(200), 'levels deep'],
  ['services: [\n{', 'line 2'],
])('reports the mistake in %j', async (content, problem) => {
  expect((await read('a.yaml', content)).problems).toEqual([expect.stringContaining(problem)]);
});

test.each([
  ['a.json', '{"keys":{"a":"1",\n"a":"2"}}', 'line 2: duplicate key "a", first used in line 1'],
  ['a.hcl', 'keys {\n a = 1\n a = 2\n}', 'line 3: duplicate key "a", first used in line 2'],
  ['a.json', '[{"key":"a","value":"prod"}]', 'exactly "key", "flags"'],
  ['a.json', '[{"key":"a","value":"YQ=="}]', 'If the values are base64, add "flags": 0'],
  ['a.json', '[{"key":"a","flags":0,"value":"","namespace":"team"}]', 'namespace "team" is not supported'],
  ['a.json', '{"keys":\n{"a":1,}}', 'line 2: invalid character'],
  ['deep.json', '['.repeat(200), 'levels deep'],
])('reports the mistake in %s: %j', async (name, content, problem) => {
  expect((await read(name, content)).problems).toEqual([expect.stringContaining(problem)]);
});

test('reads booleans and numbers as YAML 1.1 defines them, if the file asks for it', async () => {
  const fields =
    'name: w, enable_tag_override: yes, port: 010, weights: {passing: 1_000}, meta: {a: no, b: 010}';
  expect((await read('a.yaml', `%YAML 1.1\n---\nservice: {${fields}}`)).services).toMatchObject([
    { enable_tag_override: true, port: 8, weights: { passing: 1000 }, meta: { a: 'no', b: '010' } },
  ]);
  expect((await read('a.yaml', `service: {${fields}}`)).problems[0]).toContain('write true or false');
});

test('reads a tagged YAML 1.1 boolean from a file without an extension', async () => {
  const text = '%YAML 1.1\n---\nservice: {name: w, enable_tag_override: !!bool yes}';
  expect((await read('piped', text)).services).toMatchObject([{ enable_tag_override: true }]);
});

test('resolves anchors, and turns nested maps into paths', async () => {
  const text =
    'x-base: &base {name: web, port: 1}\nkeys: {app: {db: {port: &p 5432}, on: true}}\nservices: [{<<: *base, port: *p}]';
  expect(await read('a.yaml', text)).toEqual({
    services: [{ id: 'web', name: 'web', port: 5432 }],
    keys: ['app/db/port=5432 0', 'app/on=true 0'],
    problems: [],
  });
});

test('reads lists that are indented as only Prometheus allows', async () => {
  const { services } = await read('node.yml', "- targets: [\n  'a:1',\n'b:2'\n]\n  labels: {x: y}");
  expect(services).toMatchObject([{ address: 'a' }, { address: 'b', meta: { x: 'y' } }]);
});

test.runIf(isPosix)('reads a directory as keys, byte for byte', async () => {
  const root = mkdtempSync(join(folder, 'tree-'));
  mkdirSync(join(root, 'db'));
  writeFileSync(join(root, 'db/app.conf'), 'a\r\n');
  writeFileSync(join(root, '.hidden'), '');
  symlinkSync('..', join(root, 'db/up'));
  const { keys } = await readInput([], { trees: [root], prefix: 'app' });
  expect(keys.map(({ key, value }) => [key, String(value)])).toEqual([['app/db/app.conf', 'a\r\n']]);
  await expect(readInput([root])).rejects.toThrow('-tree');
  writeFileSync(join(root, 'lines'), 'a\nb\n');
  const trimmed = await readInput([], { trees: [root], trimsNewline: true });
  expect(trimmed.keys.map(({ value }) => String(value))).toEqual(['a', 'a\nb\n']);
});

test('rejects a damaged workbook and an oversized file', async () => {
  expect((await read('a.xlsx', 'PK\x03\x04')).problems).toEqual([expect.stringContaining('damaged')]);
  truncateSync(join(folder, 'a.xlsx'), 2 ** 32);
  await expect(readInput([join(folder, 'a.xlsx')])).rejects.toThrow('limit of 16 MiB');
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

test.runIf(isPosix)('names a missing file and a broken link in a directory', async () => {
  const directory = mkdtempSync(join(folder, 'links-'));
  const path = join(directory, 'a.csv');
  const expected = { message: `open ${path}: no such file or directory` };
  await expect(readInput([path])).rejects.toMatchObject(expected);
  symlinkSync('missing', path);
  await expect(readInput([directory])).rejects.toMatchObject(expected);
});

test("a directory's Ansible variables are skipped, but not a list of services among them", async () => {
  const root = join(folder, 'inventory');
  for (const name of ['group_vars', 'host_vars/a']) mkdirSync(join(root, name), { recursive: true });
  writeFileSync(join(root, 'hosts.yml'), 'all:\n  hosts:\n    a:\n');
  writeFileSync(join(root, 'group_vars/all.yml'), 'ansible_user: deploy\n');
  writeFileSync(join(root, 'group_vars/own.yml'), 'services:\n- name: web\n');
  writeFileSync(join(root, 'host_vars/a/main.json'), '{"ansible_port": 22}');
  const { problems, services, warnings } = await readInput([root], { service: 'node' });
  expect([problems, services.length]).toEqual([[], 2]);
  expect(warnings.filter((each) => each.endsWith('Ansible variables'))).toHaveLength(2);
});

test('refuses a directory with nothing to read but Ansible variables, whose hosts -prune would remove', async () => {
  const root = join(folder, 'ini-inventory');
  mkdirSync(join(root, 'group_vars'), { recursive: true });
  writeFileSync(join(root, 'hosts.ini'), '[web]\na\n');
  writeFileSync(join(root, 'group_vars/all.yml'), 'ansible_user: deploy\n');
  await expect(readInput([root])).rejects.toThrow('Name the inventory with -f');
  expect((await readInput([root], { allowsEmpty: true })).problems).toEqual([]);
});

const CATALOG_BODY = { Node: 'nas', Address: '10.0.0.7', Service: { Service: 'smb', Port: 445 } };

test.each([
  ['a.json', JSON.stringify(CATALOG_BODY)],
  ['a.json', JSON.stringify([CATALOG_BODY])],
  ['a.json', JSON.stringify({ services: [CATALOG_BODY] })],
  ['a.json', JSON.stringify({ ID: '40e4a748-2192-161a-0510-9bf59fe950b5', ...CATALOG_BODY })],
  ['a.yaml', 'node: nas\naddress: 10.0.0.7'],
  ['a.hcl', 'node = "nas"\ncheck { name = "ping" }'],
])('says where a catalog registration belongs: %s with %s', async (name, content) => {
  const problems = [expect.stringContaining('PUT /v1/catalog/register')];
  expect(await read(name, content)).toEqual({ services: [], keys: [], problems });
});

test.each([
  '{Service: {Name: smb, Meta: {node: nas}}, keys: {Node: nas}}',
  '{name: smb, address: 10.0.0.7, node: nas}',
  '[{Node: nas, Address: 10.0.0.7, ServiceName: smb}]',
  '[{Node: {Node: nas}, Service: {Service: smb}}]',
])('does not take %s for a catalog registration', async (content) => {
  expect((await read('a.yaml', content)).problems.join()).not.toContain('catalog');
});
