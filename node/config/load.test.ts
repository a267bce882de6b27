import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parseFlags } from './flags.ts';
import { AGENT_FLAGS, loadConfig, readConfigPath } from './load.ts';

const folder = mkdtempSync(join(tmpdir(), 'load-test-'));

function file(name: string, content: string): string {
  const path = join(folder, name);
  writeFileSync(path, content);
  return path;
}

const load = (...args: string[]) => loadConfig(parseFlags(args, AGENT_FLAGS));

test('scalar flags win over files, files over list flags, fragments over all', () => {
  const a = file(
    'a.json',
    '{"node_name": "from-a", "datacenter": "dc-a", "retry_join": ["a"], "log_level": "warn"}',
  );
  const b = file('b.hcl', 'node_name = "from-b"\nretry_join = ["b"]');
  const { tree } = load(
    '-node=from-flag',
    '-retry-join=flag',
    `-config-file=${a}`,
    `-config-file=${b}`,
    '-hcl=log_level = "trace"',
    '-node-meta=rack:1',
    '-node-meta=bare',
    '-http-port=1',
  );
  expect(tree).toEqual({
    node_name: 'from-flag',
    datacenter: 'dc-a',
    retry_join: ['flag', 'a', 'b'],
    log_level: 'trace',
    node_meta: { rack: '1', bare: '' },
    ports: { http: 1 },
  });
});

test('reads a directory in name order, skipping empty and unrelated files', () => {
  const dir = join(folder, 'dir');
  mkdirSync(join(dir, 'deeper.json'), { recursive: true });
  writeFileSync(join(dir, '2.json'), '{"node_name": "second"}');
  writeFileSync(join(dir, '1.hcl'), 'node_name = "first"\ndatacenter = "one"');
  writeFileSync(join(dir, '0.json'), '');
  writeFileSync(join(dir, 'notes.txt'), 'x');
  const { tree, warnings } = load(`-config-dir=${dir}`);
  expect(tree).toEqual({ node_name: 'second', datacenter: 'one' });
  expect(warnings).toEqual([
    `skipping file ${join(dir, 'notes.txt')}, extension must be .hcl or .json, or config format must be set`,
  ]);
});

test('ignores an empty file and rejects an unknown extension', () => {
  expect(load(`-config-file=${file('empty.json', '')}`).tree).toEqual({});
  expect(load(`-config-file=${file('blank.json', ' \n')}`).tree).toEqual({});
  expect(() => load(`-config-file=${file('a.txt', '')}`)).toThrow('a.txt has unknown extension');
});

test('accepts the documented check keys and the dotted key disable_compat_1.9', () => {
  const text = '{"check": {"name": "a", "args": ["true"]}, "telemetry": {"disable_compat_1.9": true}}';
  expect(load(`-config-file=${file('args.json', text)}`).tree).toEqual({
    checks: [{ name: 'a', script_args: ['true'] }],
    telemetry: { disable_compat_1_9: true },
  });
});

test('-config-format applies to all files', () => {
  const path = file('config', '{"node_name": "n"}');
  expect(load('-config-format=json', `-config-file=${path}`).tree).toEqual({ node_name: 'n' });
  expect(() => load('-config-format=yaml')).toThrow("-config-format must be either 'hcl' or 'json'");
});

test('repeated HCL service blocks define separate services', () => {
  const path = file(
    'services.hcl',
    'service { name = "a" }\nservice { name = "b" }\nservices { name = "c" }',
  );
  expect(load(`-config-file=${path}`).tree).toEqual({
    services: [{ name: 'c' }, { name: 'a' }, { name: 'b' }],
  });
});

test('errors name the file', () => {
  const missing = join(folder, 'missing.json');
  expect(() => readConfigPath(missing, undefined, [])).toThrow(
    `config: Open failed on ${missing}. open ${missing}: no such file or directory`,
  );
  const bad = file('bad.json', '{"a": }');
  expect(() => load(`-config-file=${bad}`)).toThrow(
    `failed to parse ${bad}: invalid character '}' looking for beginning of value`,
  );
  const unknown = file('unknown.hcl', 'foo = 1');
  expect(() => load(`-config-file=${unknown}`)).toThrow(
    `failed to parse ${unknown}: 1 error occurred:\n\t* invalid config key foo\n\n`,
  );
  expect(() => load('foo')).toThrow('Unexpected extra arguments: [foo]');
});

const ofJson = (value: unknown) => load(`-config-file=${file('value.json', JSON.stringify(value))}`).tree;
const ofHcl = (text: string) => load(`-config-file=${file('value.hcl', text)}`).tree;

test('matches keys case-insensitively and preserves the case of map keys', () => {
  expect(ofJson({ Node_Name: 'n', node_meta: { Rack: 'a' }, PORTS: { HTTP: 1 } })).toEqual({
    node_name: 'n',
    node_meta: { Rack: 'a' },
    ports: { http: 1 },
  });
});

test.each([
  [{ foo: 1 }, '1 error occurred:\n\t* invalid config key foo\n\n'],
  [
    { ports: { foo: 1 }, services: [{ bar: 1 }] },
    '2 errors occurred:\n\t* invalid config key ports.foo\n\t* invalid config key services[0].bar\n\n',
  ],
  [
    { ports: { http: '8500' } },
    "1 error(s) decoding:\n\n* 'ports.http' expected type 'int', got unconvertible type 'string'",
  ],
  [
    { server: 'true', retry_join: 'a' },
    "2 error(s) decoding:\n\n* 'server' expected type 'bool', got unconvertible type 'string'\n* 'retry_join': source data must be an array or slice, got string",
  ],
  [
    { service: [{ name: 'a' }, { name: 'b' }] },
    "1 error(s) decoding:\n\n* 'service' expected a map, got 'slice'",
  ],
  [
    { services: { name: 'a' } },
    "1 error(s) decoding:\n\n* 'services': source data must be an array or slice, got map",
  ],
  [[], 'json: cannot unmarshal array into Go value of type map[string]interface {}'],
])('rejects %j', (value, text) => {
  expect(() => ofJson(value)).toThrow(
    expect.objectContaining({ message: `failed to parse ${join(folder, 'value.json')}: ${text}` }),
  );
});

test('in HCL a single block is a list of one', () => {
  expect(ofHcl('services { name = "a" }\nwatches { type = "key" }')).toEqual({
    services: [{ name: 'a' }],
    watches: [{ type: 'key' }],
  });
  expect(() => ofHcl('retry_join { a = 1 }')).toThrow("'retry_join': source data must be an array or slice");
});

test('treats null as unset', () => {
  const first = file('first.json', '{"node_name": "a"}');
  const second = file('second.json', '{"node_name": null}');
  expect(load(`-config-file=${first}`, `-config-file=${second}`).tree).toEqual({ node_name: 'a' });
});

test('collects the singular service and check of every file', () => {
  const first = file('first.json', '{"service": {"name": "a"}, "check": {"name": "c"}}');
  const second = file('second.json', '{"service": {"name": "b"}, "services": [{"name": "d"}]}');
  expect(load(`-config-file=${first}`, `-config-file=${second}`).tree).toEqual({
    services: [{ name: 'a' }, { name: 'd' }, { name: 'b' }],
    checks: [{ name: 'c' }],
  });
});
