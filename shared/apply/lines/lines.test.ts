import { parseEnv } from 'node:util';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { parseFile } from '../readers.ts';
import { registeredOf } from '../registered.ts';

async function read(name: string, text: string, options = {}) {
  const file = await parseFile({ name, bytes: new Uint8Array(), text: () => text });
  const input = file.read({ service: 'x', ...options });
  return {
    ...input,
    isTable: file.table !== undefined,
    hosts: input.services.map(({ row }) => `${row.id} ${row.address} ${row.tags}`.trim()),
    values: Object.fromEntries(input.keys.map(({ key, value }) => [key, Buffer.from(value).toString()])),
  };
}

test.each([
  ['[web]\nweb1\n[db]\ndb1', ['x-web1 web1 web', 'x-db1 db1 db']],
  [
    'a ansible_host="10.0.0.1" note=\'b # c\' # d\nb:22 ansible_ssh_host=10.0.0.1',
    ['x-a 10.0.0.1', 'x-b 10.0.0.1'],
  ],
  ['; c\n[prod:children]\nweb\n[web]\na\n[db]\na ansible_host=fd00::1', ['x-a fd00::1 db, prod, web']],
  ['w[08:10:2]-[a:b]', ['x-w08-a w08-a', 'x-w08-b w08-b', 'x-w10-a w10-a', 'x-w10-b w10-b']],
  [
    'a\n[g]\nb\n[g:vars]\nansible_host = "{{ inventory_hostname }}.lan"\n[all:vars]\nansible_host=c',
    ['x-a c', 'x-b b.lan g'],
  ],
])('reads the inventory %j', async (text, hosts) => {
  for (const name of ['hosts', 'hosts.ini', 'hosts.txt'])
    expect(await read(name, text)).toMatchObject({ problems: [], hosts });
});

test('an inventory takes a port, a check and skipped lines, and keeps a registered port', async () => {
  const registered = registeredOf([{ ID: 'x-c-81', Name: 'x', Address: 'c' }], '');
  const options = { port: '80', check: { protocol: 'tcp', path: '' }, skippedRows: ['b'], registered };
  const { services, skipped } = await read('hosts', '[g]\na:22\nb v=1\nc:81', options);
  expect(services.map(({ row }) => row['check.tcp'])).toEqual(['a:80', 'c:81']);
  expect(skipped).toEqual(['hosts, line 3: as requested']);
});

test.each([
  ['hosts', '[g]\na ansible_password=one example-pw', 'line 2: expected a variable'],
  ['hosts', '[g]\na ansible_password="example-pw', 'line 2: unfinished quote'],
  ['hosts', '[g]\na\nb\nansible_password=example-pw', 'line 4: the first word'],
  ['hosts', 'a ansible_host="{{ example-pw }}"', 'line 1: its ansible_host'],
  ['hosts', '[g:children]\nexample-pw', 'line 2: this group is not defined'],
  ['hosts', '[g]\na\n[g:children]\ng', 'contains itself'],
  ['hosts', '[web servers]\na', 'line 1: expected [GROUP]'],
  ['hosts', 'a[3:1]', 'invalid range'],
  ['hosts.csv', '[web]\nweb1', 'row 1: this looks like a group'],
  ['app.ini', '[db]\npassword = example-pw', 'INI settings'],
  ['.env', 'A=1\nexample-pw', 'line 2: expected NAME=value'],
  ['.env', 'A=example-pw#1', 'may start a comment'],
  ['.env', 'A="example-pw\\"1"', 'unbalanced quotes'],
  ['a.properties', 'a=example-pw\\users', 'four hexadecimal digits'],
  ['a.yml', 'all:\n  hosts:\n    - example-pw', 'line 2: in an Ansible inventory'],
  ['a.yml', 'all:\n  hosts:\n    a: ansible_password=example-pw', 'line 3: in an Ansible inventory'],
  ['a.yml', 'all:\n  children:\n    web:\n      example-pw:', 'line 4: a group'],
  ['a.yml', 'all:\n  hosts:\n    a:\n      ansible_host: !vault $A;example-pw', 'line 3: its ansible_host'],
  ['a.yml', 'all:\n  hosts: { a: }\n---\nweb:\n  hosts: b', 'line 4: an Ansible inventory has one document'],
  ['piped', 'a.b="example-pw"', 'depends on the format'],
])('refuses %s with %j without quoting it', async (name, text, problem) => {
  const { problems } = await read(name, text);
  expect(problems).toEqual([expect.stringContaining(problem)]);
  expect(problems[0]).not.toContain('example-pw');
});

test('refuses a range of too many hosts', async () => {
  await expect(read('hosts', 'a[0:999999]-[0:999999]')).rejects.toThrow('50000 entries');
});

test.each(['[::1]\n[::2]', '[Production]\nname,ip\nweb,10.0.0.1', 'sep=;\nip\n10.0.0.1', 'web1\nweb2'])(
  '%j is a table',
  async (text) => expect(await read('hosts.txt', text)).toMatchObject({ isTable: true, problems: [] }),
);

test.each(['.env', 'app/.env.local', 'prod.env', 'piped'])('reads %s as keys', async (name) => {
  const { values, warnings } = await read(name, '# c\nexport A=0\nA=1 # c\nB="x\ny\\n#"\nC=\nD=$A');
  expect(values).toEqual({ A: '1', B: 'x\ny\n#', C: '', D: '$A' });
  expect(warnings).toEqual([
    expect.stringContaining('line 2: ignored'),
    expect.stringContaining('line 7: variables'),
  ]);
});

test('a .env file is refused, or has the values that Node reads', async () => {
  const value = fc.string({ unit: fc.constantFrom(...'aaan1é =#$\\"\'\n'), maxLength: 5 });
  const line = fc
    .tuple(
      fc.constantFrom('A=', 'export B=', ' c.d = ', '# '),
      fc.constantFrom('', '"', "'"),
      value,
      fc.constantFrom('', ' # c'),
    )
    .map(([start, quote, text, end]) => start + quote + (quote ? text : `v${text}`) + quote + end);
  let accepted = 0;
  const property = fc.asyncProperty(fc.array(line, { minLength: 1, maxLength: 3 }), async (lines) => {
    const text = `${lines.join('\n')}\n`;
    const { values, problems } = await read('.env', text);
    if (problems.length > 0) return;
    expect(values).toEqual({ ...parseEnv(text) });
    accepted++;
  });
  await fc.assert(property, { seed: 1, numRuns: 1000 });
  expect(accepted).toBeGreaterThan(500);
});

test('reads the separators, escapes and continuations of .properties', async () => {
  const text = '! c\\\ndb.url = a#b \nk\\ 1:"\\u00e9\\t"\nlist a,\\\n   b\npath=c:\\\\\nflag';
  expect((await read('a.properties', text)).values).toEqual({
    'db.url': 'a#b ',
    'k 1': '"é\t"',
    list: 'a,b',
    path: 'c:\\',
    flag: '',
  });
});

const YAML_INVENTORY = `# Production
all:
  vars:
    ansible_password: !vault |
      example-pw
  hosts:
    a: #first
  children:
    prod:
      vars: { ansible_host: "{{ inventory_hostname }}.lan" }
      children:
        web:
          hosts:
            w[01:02]:
        db:
      hosts: p
db:
  hosts:
    d:2222: { ansible_host: "fd00::1", roles: [a, b] }
    w01:
`;

// The hosts, addresses and groups are those that `ansible-inventory --list` prints.
test.each(['hosts.yml', 'hosts'])('reads the YAML inventory %s', async (name) => {
  expect(await read(name, YAML_INVENTORY)).toMatchObject({
    problems: [],
    hosts: [
      'x-a a',
      'x-w01 w01.lan db, prod, web',
      'x-w02 w02.lan prod, web',
      'x-p p.lan prod',
      'x-d fd00::1 db, prod',
    ],
  });
  const { skipped } = await read(name, YAML_INVENTORY, { skippedRows: ['a'] });
  expect(skipped).toEqual([`${name}, line 7: as requested`]);
});

test('keys named hosts are no inventory, and may not be encrypted', async () => {
  expect((await read('a.yml', 'keys:\n  hosts: a')).values).toEqual({ hosts: 'a' });
  expect((await read('a.yml', 'keys:\n  hosts: !vault a')).problems).toEqual([
    expect.stringContaining('YAML tag'),
  ]);
});

test('a .ini file without groups or variables is a table, with a warning whose remedy works', async () => {
  const text = 'server\nweb1.example.com:2222\n;host3';
  expect((await read('a.ini', text, { port: '9100' })).warnings).toContainEqual(
    expect.stringMatching(/SSH port.*\[all\]/),
  );
  expect((await read('a.ini', `[all]\n${text}`, { port: '9100' })).hosts).toEqual([
    'x-server-9100 server',
    'x-web1.example.com-9100 web1.example.com',
  ]);
  const { services } = await read('a.ini', 'address\n10.0.0.2:9100\n10.0.0.2:9200');
  expect(services.map(({ row }) => row.port)).toEqual(['9100', '9200']);
});

test.each(['es1.internal:9200', '[es1]'])('the setting "hosts: %s" registers nothing', async (value) => {
  expect(await read('a.yml', `elasticsearch:\n  hosts: ${value}`)).toMatchObject({
    hosts: [],
    problems: [expect.any(String)],
  });
});

test("a host's second port gets a warning, unless it is registered", async () => {
  const text = '[node]\na:9100\nb:22\n[mysql]\na:9104';
  expect((await read('hosts', text, { port: '9100' })).warnings).toEqual([
    expect.stringContaining('line 5: 9104 is taken for an SSH port'),
  ]);
  const registered = registeredOf(
    [9100, 9104].map((Port) => ({ ID: `x-a-${Port}`, Name: 'x', Address: 'a', Port })),
    '',
  );
  expect(await read('hosts', text, { port: '9100', registered })).toMatchObject({
    hosts: ['x-a-9100 a mysql, node', 'x-a-9104 a mysql, node', 'x-b-9100 b node'],
    warnings: [],
  });
});

test("an inventory's localhost gets a warning", async () => {
  const { warnings } = await read('hosts', '[local]\nlocalhost ansible_connection=local', { port: '9100' });
  expect(warnings).toEqual([expect.stringMatching(/line 2: .*runs Ansible.*-skip-row localhost$/)]);
});

test.each([
  ['prod.env', '# c\nkeys:\n  a: b', { a: 'b' }],
  ['prod.env', 'keys: { a: b }', { a: 'b' }],
  ['prod.env', '{ "keys": { "a": "b" } }', { a: 'b' }],
  ['prod.env', 'keys = {\n  a = "b"\n}', { a: 'b' }],
  ['prod.properties', 'keys:\n  a: b', { a: 'b' }],
  ['prod.env', 'keys={"a":"b"}', { keys: '{"a":"b"}' }],
  ['prod.properties', 'keys:\nservice: web', { keys: '', service: 'web' }],
  ['prod.properties', 'a=1\n#---\nb=2', { a: '1', b: '2' }],
])('%s with %j', async (name, text, values) => expect((await read(name, text)).values).toEqual(values));

test('Spring profiles get a warning, and a line of dashes does not', async () => {
  expect((await read('a.properties', 'a=1\n#---\nb=2')).warnings).toEqual([]);
  expect((await read('a.properties', 'a=1\n#---\nspring.config.activate.on-profile=dev')).warnings).toEqual([
    expect.stringContaining('line 3: "#---" in line 2 separates Spring profiles'),
  ]);
});

test('a YAML inventory may name its only host without a map', async () => {
  expect(await read('hosts.yml', 'all:\n  hosts: web1\n')).toMatchObject({
    problems: [],
    hosts: ['x-web1 web1'],
  });
});

test.each([
  ['all:\n  hosts:\n    web1\n    web2\n', 'write each entry as "NAME:"'],
  ['all:\n  children:\n    web:\n      hosts: web1,web2\n', 'write each entry as "NAME:"'],
  ['web:\n  hosts:\n    web1\n    web2\n', 'write each entry as "NAME:"'],
  ['[web]\n127.0.9.1\n', 'an INI inventory; rename it'],
  ['# hosts\nweb1 ansible_host=127.0.9.1\n', 'an INI inventory; rename it'],
])('names the mistake in a hosts.yml with %j', async (text, problem) => {
  expect((await read('hosts.yml', text)).problems).toEqual([expect.stringContaining(problem)]);
});
