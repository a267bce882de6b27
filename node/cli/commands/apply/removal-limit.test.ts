import { expect, test } from 'vitest';
import { runApply } from '../../testing/run-apply.ts';

const hosts = (count, prefix = 'db') => Array.from({ length: count }, (_, n) => `${prefix}${n}`);
const listOf = (names) => JSON.stringify(names.map((id) => ({ id, name: 'db', address: id })));

async function shrink(owned, names, flags) {
  const { instances } = await runApply(listOf(hosts(owned)), '-yes', { name: 'a.json' });
  return runApply(listOf(names), `-prune ${flags}`, { name: 'a.json', instances });
}

test.each([
  ['more than half and more than ten', 21, hosts(10), '-yes', '11'],
  ['the same despite an addition', 30, [...hosts(5), 'new'], '-yes', '25'],
  ['all, whatever is added', 2, hosts(3, 'new'), '-yes', '2'],
  ['all for others, even with -allow-empty', 2, ['new'], '-yes -allow-empty', '2'],
  ['more than a count', 4, hosts(2), '-yes -max-remove=1', '2'],
  ['more than a share', 3, hosts(2), '-yes -max-remove=33%', '34%'],
  ['more than a count, even if replaced', 2, hosts(2, 'new'), '-yes -max-remove=0', '2'],
  ['more than a count, even with -allow-empty', 2, [], '-yes -allow-empty -max-remove=1', '2'],
  ['more than a count, even if confirmed', 2, hosts(1), '-max-remove=0', '1'],
])('removing %s changes nothing, and the named value allows it', async (_, owned, names, flags, value) => {
  expect(await shrink(owned, names, flags)).toMatchObject({
    code: 1,
    writes: [],
    err: expect.stringContaining(`To proceed, use -max-remove ${value}.`),
  });
  const allowed = await shrink(owned, names, `${flags} -max-remove ${value}`);
  expect([allowed.code, allowed.instances.length]).toEqual([0, names.length]);
});

test.each([
  ['half', 22, hosts(11), '-yes'],
  ['ten', 11, hosts(1), '-yes'],
  ['all but one in a rename', 30, ['db0', ...hosts(29, 'new')], '-yes'],
  ['the only one', 1, ['new'], '-yes'],
  ['all with -allow-empty', 3, [], '-yes -allow-empty'],
  ['most with -allow-empty', 30, hosts(1), '-yes -allow-empty'],
  ['most after a confirmation', 30, hosts(1), ''],
])('removing %s is allowed', async (_, owned, names, flags) => {
  const { code, instances } = await shrink(owned, names, flags);
  expect([code, instances.length]).toEqual([0, names.length]);
});

test('-check reports drift above the limit, and warns', async () => {
  expect(await shrink(3, hosts(1), '-check -max-remove=1')).toMatchObject({
    code: 2,
    err: expect.stringContaining('-max-remove 2'),
  });
});

test('instances do not hide the loss of keys', async () => {
  const entry = (Key, value) => ({ Key, Value: btoa(value), Flags: 0, CreateIndex: 7, ModifyIndex: 7 });
  const keys = hosts(11, 'key');
  const routes = {
    'GET /v1/kv/proconsul/owners/': { body: keys.map((key) => entry(`proconsul/owners/a/${key}`, '7')) },
    'GET /v1/kv/*': { body: keys.map((key) => entry(key, 'v')) },
    ...Object.fromEntries(keys.map((key) => [`GET /v1/kv/${key}`, { body: [entry(key, 'v')] }])),
  };
  expect(await runApply(listOf(hosts(50)), '-prune -yes', { name: 'a.json', routes })).toMatchObject({
    code: 1,
    writes: [],
    err: expect.stringMatching(/11 of the 11 keys.*-max-remove 11\./),
  });
});

test.each(['-prune -max-remove=-1', '-prune -max-remove=101%', '-prune -max-remove=0.5', '-max-remove=1'])(
  '%s is refused',
  async (flags) => {
    expect(await runApply('[]', `-check ${flags}`)).toMatchObject({
      code: 1,
      err: expect.stringMatching(/^-max-remove (must|needs)/),
    });
  },
);
