/** Unusual IDs and incomplete request bodies, at an agent and through the gateway, with default-deny ACLs. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { configEntrySchema } from '../../../shared/model/config-entry.ts';
import { CONFIG_ENTRY_FIELDS } from '../../../shared/model/config-entry-fields.ts';
import { request } from '../../../shared/testing/request.ts';
import { startTarget, type Target, UNEXPECTED } from '../../fuzz/target.ts';

let target: Target;
beforeAll(async () => {
  target = await startTarget();
});
afterAll(() => target?.stop());

const [SERVER, CLIENT, GATEWAY] = [0, 1, 2];

async function send(front, method, path, body) {
  const url = `http://127.0.0.1:${target.http[front]}/v1/${path}`;
  const { status, text } = await request(url, { method, token: target.token, body: JSON.stringify(body) });
  return { status, text };
}
const get = async (path) => JSON.parse((await send(SERVER, 'GET', path)).text);

describe.each([
  ['agent', CLIENT],
  ['gateway', GATEWAY],
])('at the %s', (name, front) => {
  const put = async (path, body) =>
    expect(await send(front, 'PUT', path, body), path).toMatchObject({ status: 200 });

  test('whatever can be registered can be deregistered', async () => {
    for (const ID of [
      'http://a:1/',
      '/a',
      'a/../b',
      'a/.',
      'a\nb',
      'a\0b',
      '\t',
      'a\u00a0\u200b',
      '%2F?#"\\ é',
      '__proto__',
      'register',
      'é'.repeat(2048),
    ]) {
      const id = encodeURIComponent(ID);
      await put('agent/service/register', { ID, Name: 'odd' });
      await put('agent/check/register', { ID, Name: 'odd', ServiceID: ID, TTL: '1h' });
      await put(`agent/check/pass/${id}`);
      await put(`agent/service/maintenance/${id}?enable=true`);
      await put(`agent/check/deregister/${id}`);
      await put(`agent/service/deregister/${id}`);
      await put('config', { Kind: 'service-defaults', Name: ID });
      await send(front, 'DELETE', `config/service-defaults/${id}`);
    }
    await expect.poll(() => get('catalog/service/odd')).toEqual([]);
    expect(await get('config/service-defaults')).toEqual([]);
  });

  test('an ID that no URL can hold is rejected', async () => {
    for (const ID of ['.', '..', 'a'.repeat(4097)])
      for (const [kind, rest] of [
        ['service', {}],
        ['check', { TTL: '1h', ServiceID: 'a' }],
      ])
        expect(await send(front, 'PUT', `agent/${kind}/register`, { ID, Name: 'a', ...rest })).toEqual({
          status: 400,
          text: expect.stringContaining('Invalid ID'),
        });
  });

  test('a check that fails from its first run shows its output', async () => {
    await put('agent/service/register', { Name: name, Check: { TCP: '127.0.0.1:1', Interval: '1s' } });
    await expect
      .poll(async () => (await get('internal/ui/services')).find(({ Name }) => Name === name).FailingOutput)
      .toContain('refused');
  });
});

test('the gateway does not replace a service whose ID differs only in case', async () => {
  const register = (ID) => send(GATEWAY, 'PUT', 'agent/service/register', { ID, Name: 'cased' });
  await register('Web1');
  expect(await register('web1')).toEqual({
    status: 400,
    text: expect.stringContaining('differs only in case'),
  });
  expect(await get('catalog/service/cased')).toMatchObject([{ ServiceID: 'Web1' }]);
});

const NODE = { Node: 'outside', Address: '127.0.0.1' };

test("a service summary counts a node's check once", async () => {
  for (const ID of ['a', 'b'])
    await send(SERVER, 'PUT', 'catalog/register', {
      ...NODE,
      Service: { ID, Service: 'twice' },
      Check: { Name: 'up', Status: 'passing' },
    });
  expect(await get('internal/ui/services')).toContainEqual(
    expect.objectContaining({ Name: 'twice', InstanceCount: 2, ChecksPassing: 1 }),
  );
});

test('a catalog check without an ID is rejected by name', async () => {
  const { text } = await send(SERVER, 'PUT', 'catalog/register', {
    ...NODE,
    Checks: [{ Status: 'passing' }],
  });
  expect(text).toBe('Must provide a CheckID or Name for each check');
});

const CHECK = { Node: 'outside', CheckID: 'c', Name: 'c', Status: 'passing' };
/** Valid bodies, so that a variant gets past the checks of the other fields. */
const VALID = {
  'catalog/register': [{ ...NODE, Service: { Service: 's' }, Checks: [CHECK] }],
  'catalog/deregister': [{ Node: 'none' }],
  'agent/service/register': [{ Name: 's', Port: 1, Check: { TTL: '1h' } }],
  'agent/check/register': [{ Name: 'c', TTL: '1h' }],
  'acl/role': [{ Name: 'r' }],
  'acl/policy': [{ Name: 'p' }],
  'acl/auth-method': ['jwt', 'kubernetes'].map((Type) => ({ Name: 'm', Type })),
  'connect/ca/configuration': [{ Provider: 'consul' }],
  'connect/intentions': [{ SourceName: 'a', DestinationName: 'b', Action: 'deny' }],
  'coordinate/update': [{ Node: 'outside' }],
  query: [{ Service: { Service: 's' } }],
  txn: [
    [{ KV: { Verb: 'set', Key: 'k' } }],
    [{ Node: { Verb: 'set', Node: NODE } }],
    [{ Service: { Verb: 'set', Node: 'outside', Service: { Service: 's' } } }],
    [{ Check: { Verb: 'set', Check: CHECK } }],
  ],
};

/** Copies of `valid` in which one value, at any depth of the schema, is null, empty or missing. */
function variants(schema, valid) {
  const own = valid === undefined ? [null] : [null, undefined];
  if (schema.is === 'list') return [...own, ...variants(schema.of, valid?.[0]).map((item) => [item])];
  if (schema.is === 'map') return [...own, ...variants(schema.of).map((key) => ({ key }))];
  if (schema.is !== 'struct') return valid === undefined ? [] : own;
  const fields = Object.entries(schema.fields).map(([name, field]) => [field.notes.json ?? name, field]);
  const allNull = { ...Object.fromEntries(fields.map(([name]) => [name, null])), ...valid };
  const nested = fields.flatMap(([name, field]) =>
    variants(field, valid?.[name]).map((value) => ({ ...valid, [name]: value })),
  );
  return [...own, {}, allNull, ...nested];
}

test('no missing or null field causes a JavaScript exception', async () => {
  const cases = Object.values(OPERATIONS)
    .filter(({ body }) => body?.is !== undefined)
    .flatMap(({ body, method, path }) => {
      const route = path.slice('/v1/'.length).replace(/\{.*\}/, 'c');
      return (VALID[route] ?? [{}]).map((valid) => [method, route, body, valid]);
    });
  for (const Kind of Object.keys(CONFIG_ENTRY_FIELDS))
    cases.push(['PUT', 'config', configEntrySchema(Kind), { Kind, Name: 'global' }]);
  const failures = [];
  let accepted = 0;
  for (const [method, route, schema, valid] of cases)
    for (const body of variants(schema, valid)) {
      const { status, text } = await send(GATEWAY, method, route, body);
      if (status === 200) accepted++;
      else if (UNEXPECTED.test(text) || /undefined|\[object /.test(text))
        failures.push(`${route} ${JSON.stringify(body)}: ${text}`);
    }
  for (const path of [
    'agent/services',
    'agent/checks',
    'internal/ui/nodes',
    'internal/ui/services',
    'connect/intentions',
    'catalog/gateway-services/global',
  ])
    expect(await send(GATEWAY, 'GET', path), path).toMatchObject({ status: 200 });
  expect(failures).toEqual([]);
  expect(target.loggedErrors()).toEqual([]);
  expect(accepted).toBeGreaterThan(300);
});
