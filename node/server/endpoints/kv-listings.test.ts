import { Readable } from 'node:stream';
import { json } from 'node:stream/consumers';
import * as fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { createAuthorizer } from '../../acl/authorizer.ts';
import type { Rule } from '../../acl/rules.ts';
import { materialize } from '../../lib/lazy-list.ts';
import { runToCompletion } from '../../lib/steps.ts';
import { chunksOf } from '../../rpc/chunked-body.ts';
import { kvApply, kvList, kvListKeys } from '../../rpc/endpoints.ts';
import { Harness, readHandler } from '../testing/harness.ts';
import { kvWrite } from '../testing/samples.ts';

const CHARACTERS = ['a', 'a', 'b', '/', '/', '\0', 'é', '\uffff', '\u{10000}'];
const textOf = (characters: string[], minLength: number, maxLength: number) =>
  fc.string({ unit: fc.constantFrom(...characters), minLength, maxLength });

const rulesOf = (characters: string[], minLength: number, maxLength: number) =>
  fc.array(
    fc.record<Rule>({
      resource: fc.constant('key'),
      name: textOf(characters, 0, 4),
      isPrefix: fc.boolean(),
      level: fc.constantFrom('read', 'write', 'deny', 'deny'),
    }),
    { minLength, maxLength },
  );

test.each([
  ['a few rules', rulesOf(CHARACTERS, 0, 12), 500],
  ['many rules', rulesOf(CHARACTERS, 150, 200), 50],
  ['rules that split a character', rulesOf(['a', '\ud800', '\ufffd'], 1, 6), 100],
])('a listing filtered by %s equals a check of each key', async (_, rules, numRuns) => {
  const harness = new Harness();
  const keys = await fc.sample(textOf([...CHARACTERS, '\ufffd'], 1, 5), { seed: 1, numRuns: 600 });
  for (const key of keys) harness.write(kvApply, kvWrite('set', key, 'x'));
  const { tables } = harness.store;
  const listing = fc.record({
    rules,
    defaultPolicy: fc.constantFrom('allow', 'deny'),
    prefix: textOf(CHARACTERS, 0, 2),
    separator: fc.constantFrom('', '/', 'é', 'a/'),
  });
  const holds = ({ rules, defaultPolicy, prefix, separator }) => {
    const authorizer = createAuthorizer([{ name: 'policy', rules }], defaultPolicy);
    const filtered = (endpoint) => {
      const args = { prefix, separator } as never;
      const found = runToCompletion(
        readHandler(endpoint).queryFiltered?.(tables, args, { key: '', authorizer }),
      );
      return [materialize(found?.value), found?.isFiltered, found?.indexOf(tables)];
    };
    const { index, value: all } = harness.read(kvList, { prefix });
    const entries = all.filter(({ Key }) => authorizer.allows('key', 'read', Key));
    const names = entries.map(({ Key }) => {
      const end = separator === '' ? -1 : Key.indexOf(separator, prefix.length);
      return end < 0 ? Key : Key.slice(0, end + separator.length);
    });
    expect(filtered(kvList)).toEqual([entries, entries.length < all.length, index]);
    expect(filtered(kvListKeys)).toEqual([[...new Set(names)], entries.length < all.length, index]);
  };
  await fc.assert(fc.property(listing, holds), { seed: 1, numRuns });
});

test('a listing of more than 16 MiB is streamed, but never built in one piece', async () => {
  const harness = new Harness();
  for (let i = 0; i < 40; i++) harness.write(kvApply, kvWrite('set', `${i % 2}/${i}`, 'x'.repeat(400_000)));
  const meta = { index: 1, knownLeader: true, lastContactMs: 0 };
  const under = (prefix) => harness.readCache.current(readHandler(kvList), { prefix }, undefined);
  expect((await under('0/')).read(meta).value).toHaveLength(20);
  const all = await under('');
  const build = vi.spyOn(all.found.value, 'slice');
  expect(() => all.read(meta)).toThrow('larger than 16 MiB');
  expect(build).not.toHaveBeenCalled();
  expect(await json(Readable.from(chunksOf(all.json(meta, false).body)))).toHaveLength(40);
});
