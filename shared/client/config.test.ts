import * as fc from 'fast-check';
import * as v from 'valibot';
import { expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { createClient, InvalidConfigError } from './client.ts';
import { treeOf } from './config-tree.ts';
import { elapse, fakeServer } from './testing/fake-server.ts';

const entriesOf = (keys) => Object.entries(keys).map(([Key, value]) => ({ Key, Value: btoa(value) }));
const SCHEMAS = {
  zod: z.object({ db: z.object({ port: z.coerce.number().int() }) }),
  valibot: v.objectAsync({ db: v.object({ port: v.pipe(v.string(), v.transform(Number), v.integer()) }) }),
};

/** Each of `states` is the keys under `app/` after one change, or a failure. */
async function follow(options, ...states) {
  const env = simulatedEnv(1);
  const script = states.map((keys, i) =>
    keys instanceof Error || keys.status ? keys : { index: String(i + 1), body: entriesOf(keys) },
  );
  const server = fakeServer(...script, { hangs: true });
  const onError = vi.fn();
  const config = await createClient({ env, fetch: server.fetch }).config('app', { onError, ...options });
  onTestFinished(() => config.close());
  return { env, server, config, onError };
}

test.each(Object.keys(SCHEMAS))('%s converts values, and only valid changes are yielded', async (name) => {
  const ports = ['1', 'x', 'y', '1', '2'].map((port) => ({ 'app/db/port': port }));
  const unknownKey = { 'app/db/port': '2', 'app/other': '' };
  const { env, config, onError } = await follow({ schema: SCHEMAS[name] }, ...ports, unknownKey, ports[1]);
  const updates = Array.fromAsync(config);
  await elapse(env, 1000);
  expect(config.value).toEqual({ db: { port: 2 } });
  expect(config.error).toBeInstanceOf(InvalidConfigError);
  expect(onError.mock.calls).toMatchObject(Array(3).fill([{ issues: [{ path: 'db/port' }] }]));
  await config.close();
  expect(await updates).toEqual([{ db: { port: 2 } }]);
});

test('a change without a new index is loaded', async () => {
  const states = ['1', '2'].map((value) => ({
    status: 200,
    index: '5',
    body: entriesOf({ 'app/a': value }),
  }));
  const { env, config } = await follow({}, ...states);
  await elapse(env, 1000);
  expect(config.value).toEqual({ a: '2' });
});

test('an outage and a denial keep the value, and a late loop gets the latest', async () => {
  const states = [
    { 'app/a': '1' },
    new TypeError('fetch failed'),
    { status: 403 },
    { 'app/a': '2' },
    { 'app/a': '3' },
  ];
  const { env, config, onError } = await follow({}, ...states);
  await elapse(env, 400);
  expect([config.value, config.error.status]).toEqual([{ a: '1' }, 403]);
  await elapse(env, 1000);
  expect([config.error, onError.mock.calls.length]).toEqual([undefined, 2]);
  expect((await config[Symbol.asyncIterator]().next()).value).toEqual({ a: '3' });
});

test.each([
  [{ schema: SCHEMAS.zod }, { 'app/db/port': 'x' }, 'invalid configuration in app/: db/port: '],
  [
    { schema: z.any().transform(() => JSON.parse('{')) },
    { 'app/a': '' },
    'invalid configuration in app/: Syntax',
  ],
  [{}, { 'app/db': 'x', 'app/db/port': '1' }, 'db: has a value and keys below it'],
  [{}, { [`app/${'a/'.repeat(9000)}b`]: '' }, 'more than 64 segments'],
  [{}, new TypeError('fetch failed'), 'is unavailable'],
  [{ schema: {} }, {}, 'Standard Schema'],
  [SCHEMAS.valibot, {}, 'pass the schema as { schema }'],
  [{ minIntervalMs: -1 }, {}, 'minIntervalMs must be'],
  [{ signal: AbortSignal.abort(new Error('enough')) }, {}, 'enough'],
])('a failed first load throws (%#)', async (options, state, message) => {
  await expect(follow(options, state)).rejects.toThrow(message);
});

test.each([[''], [[]], ['a//b'], [undefined], [['a', undefined]]])(
  'the prefix %j is rejected',
  async (prefix) => {
    await expect(createClient({ fetch: fakeServer().fetch }).config(prefix)).rejects.toThrow(RangeError);
  },
);

test('folders are skipped, and later prefixes override key by key', () => {
  const keys = { 'a/': '', 'a/db': '', 'a/db/host': 'h', 'a/db/port': '1', 'a/log/': '', 'a/x/y': '1' };
  const overrides = { 'b/db/port': '2', 'b/x': 'text', 'bb/z': 'other' };
  expect(treeOf(['a/', 'b/'], entriesOf({ ...overrides, ...keys }))).toStrictEqual({
    db: { host: 'h', port: '2' },
    x: 'text',
  });
});

test('every value is found at its path, and no key changes a prototype', async () => {
  const segment = fc.constantFrom('__proto__', 'constructor', 'prototype', 'toString', 'a', '');
  const key = fc.tuple(fc.constantFrom('a', 'b'), fc.array(segment, { maxLength: 3 }));
  const before = Object.getOwnPropertyDescriptors(Object.prototype);
  await fc.assert(
    fc.property(fc.array(key), (keys) => {
      const entries = keys.map(([layer, path]) => [[layer, ...path, 'polluted'].join('/'), layer]);
      const tree = treeOf(['a/', 'b/'], entriesOf(Object.fromEntries(entries)));
      expect(JSON.stringify(tree)).not.toContain('__proto__');
      for (const [, path] of keys.filter(([, path]) => !path.includes('__proto__'))) {
        const isOverridden = keys.some(
          ([layer, other]) => layer === 'b' && `${other},${other.length}` === `${path},${path.length}`,
        );
        expect(path.reduce((folder, name) => folder[name], tree).polluted).toBe(isOverridden ? 'b' : 'a');
      }
    }),
    { seed: 1 },
  );
  expect(Object.getOwnPropertyNames(Object.prototype)).toEqual(Object.keys(before));
});

test('an empty key for a folder keeps the keys of earlier prefixes', () => {
  const keys = { 'd/db/host': 'h', 'd/db/pool/size': '2', 'd/name': 'n', 'a/name': '' };
  for (const folder of ['a/db', 'a/db/pool'])
    expect(treeOf(['d/', 'a/'], entriesOf({ ...keys, [folder]: '' }))).toStrictEqual({
      db: { host: 'h', pool: { size: '2' } },
      name: '',
    });
});

test.each([
  [
    { app: '{"port":1}' },
    /^InvalidConfigError: invalid configuration in app: is a key with a value, not a folder/,
  ],
  [{ app: '{"port":1}', 'app/': '' }, /not a folder/],
  [{ app: '' }, /^{}$/],
  [{ app: 'x', 'app/a': '1' }, /^{"a":"1"}$/],
  [{ app: 403 }, /^{}$/],
  [{ app: 500 }, /500/],
])('a name without a slash and the keys %j', async (keys, outcome) => {
  const fetch = (url, init) => {
    const { pathname, searchParams } = new URL(url);
    const name = pathname.slice('/v1/kv/'.length);
    const isList = searchParams.has('recurse');
    const body = entriesOf(keys).filter(({ Key }) => (isList ? Key.startsWith(name) : Key === name));
    const status = typeof keys[name] === 'number' ? keys[name] : body.length > 0 ? 200 : 404;
    return fakeServer({ status, body, index: '1', hangs: searchParams.has('index') }).fetch(url, init);
  };
  const load = async () => {
    await using config = await createClient({ fetch }).config('app');
    return JSON.stringify(config.value);
  };
  expect(await load().catch(String)).toMatch(outcome);
});

test('a key beside a folder is reported, and the folder is loaded', async () => {
  const folder = entriesOf({ 'app/a': '1' });
  const bodies = { '/v1/txn': { Results: [{ KV: folder[0] }] }, '/v1/kv/flags': entriesOf({ flags: 'x' }) };
  const fetch = (url, init) => {
    const { pathname, searchParams } = new URL(url);
    const response = { body: bodies[pathname] ?? [], index: '1', hangs: searchParams.has('index') };
    return fakeServer(response).fetch(url, init);
  };
  const errors = [];
  const client = createClient({ fetch, onError: (error) => errors.push(String(error)) });
  await using config = await client.config(['app/', 'flags']);
  expect([config.value, config.error]).toEqual([{ a: '1' }, undefined]);
  expect(errors).toEqual([expect.stringMatching(/^InvalidConfigError: .* flags: .*not a folder/)]);
});
