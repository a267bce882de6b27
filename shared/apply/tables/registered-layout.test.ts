import { expect, test } from 'vitest';
import { withOwner } from '../../instances/canonical-definition.ts';
import { registeredOf } from '../registered.ts';
import { definitionOfRow, rowId } from '../row.ts';
import { parseCsv } from './csv.ts';
import { readTable } from './table.ts';

function read(text: string, options = {}) {
  const input = readTable(parseCsv(text, 't.csv'), { service: 'x', otherColumns: 'meta', ...options });
  return { ...input, ids: input.services.map(({ row }) => rowId(row)) };
}

function after(text: string, options = {}, owner = 'a') {
  const definitions = read(text, options).services.map(({ row }) => withOwner(definitionOfRow(row), owner));
  return { registered: registeredOf(definitions, 'a') };
}

const HOSTS = 'Hostname,Private IP\nweb1,10.0.0.1';
const BY_NAME = { columns: { Hostname: 'address' } };

test('new rows follow the registered address column, until an option names another', () => {
  const { ids, warnings } = read(`${HOSTS}\nweb2,10.0.0.2`, after(HOSTS, BY_NAME));
  expect(ids).toEqual(['x-web1', 'x-web2']);
  expect(warnings[0]).toMatch(/column 1 stays the address.*-column 'Private IP=address'/);
  expect(read(HOSTS, { ...after(HOSTS, BY_NAME), columns: { 2: 'address' } }).ids).toEqual(['x-10.0.0.1']);
});

test("another owner's instances do not decide the mapping", () => {
  expect(read(HOSTS, after(HOSTS, BY_NAME, 'b')).ids).toEqual(['x-10.0.0.1']);
});

test('a second column of IP addresses does not replace the instances', () => {
  expect(read('Hostname,Private IP,Public IP\nweb1,10.0.0.1,192.0.2.1', after(HOSTS)).ids).toEqual([
    'x-10.0.0.1',
  ]);
});

test.each(['IP', 'Private IP'])('a column of former addresses does not overrule %s', (title) => {
  expect(read(`${title},Previous\n10.0.0.2,10.0.0.1`, after(HOSTS)).ids).toEqual(['x-10.0.0.2']);
});

test('a registered row that moves above the header is refused, and so not pruned', () => {
  const registered = after('IP,Port\n10.0.0.1,80\n10.0.0.2,80');
  expect(read('10.0.0.1,80\nIP,Port\n10.0.0.2,80', registered).problems[0]).toContain('above the header');
});

test('an unregistered row above the header needs -header-row', () => {
  const registered = after('IP,Port\n10.0.0.2,80');
  const text = '10.0.0.1,80\nIP,Port\n10.0.0.2,80';
  expect(read(text, registered).problems[0]).toContain('add -header-row 2');
  expect(read(text, { ...registered, headerRow: 2 }).ids).toEqual(['x-10.0.0.2-80']);
});

test('a new row that looks like a header does not change the columns of the registered rows below it', () => {
  const registered = after('Name,Host\nweb,web1\ndb,db1');
  const text = 'Name,Host\nweb,web1\nhost,service\ndb,db1';
  expect(read(text).ids).not.toContain('db-db1');
  expect(read(text, registered).ids).toEqual(['web-web1', 'host-service', 'db-db1']);
});

test('a column needs no option for the credentials that are stored already', () => {
  const [plain, secret] = ['IP,Notes\n10.0.0.1,old', 'IP,Notes\n10.0.0.1,password: a'];
  const next = `${secret}\n10.0.0.2,password: b`;
  const allowed = { allowsCredentials: true };
  expect(read(secret, after(secret, allowed)).problems).toEqual([]);
  expect(read(secret, after(secret, allowed, 'b')).problems).toEqual([]);
  for (const registered of [after(plain), after(secret, allowed), after(secret, allowed, 'b')])
    expect(read(next, registered).problems[0]).toContain('looks like a credential');
});
