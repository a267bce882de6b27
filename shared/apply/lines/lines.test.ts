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
