import { describe, expect, test } from 'vitest';
import { LOCK_FLAGS, SEMAPHORE_FLAGS } from '../../../shared/catalog/lock-flags.ts';
import { ANONYMOUS_ACCESSOR } from '../../../shared/model/acl.ts';
import { cancelled, completed, requested } from '../homes.ts';
import { Ledger } from '../ledger.ts';
import { EMPTY_CONTENTS } from '../sources/sources.ts';
import { planCopies } from './catalog-plan.ts';
import { planKeys, unguarded } from './key-plan.ts';
import { planObjects } from './object-plan.ts';

const entry = (Value, ModifyIndex = 1, rest = {}) => ({
  Key: 'k',
  Flags: 0,
  LockIndex: 0,
  Value,
  ModifyIndex,
  ...rest,
});
const keys = (Home, old, present, ledger = new Ledger(), overwrite = false) =>
  planKeys({ homes: [{ Prefix: '', Home }], old, present, guards: new Set(['guard']), overwrite }, ledger);

describe('keys', () => {
  test.each([
    ['before', [entry('v1')], ['v3'], 0],
    ['after', [entry('v2', 2)], ['v3'], 0],
    ['after a stray write of the previous value followed', [entry('v1', 3)], [], 1],
    ['after a stray deletion followed', [], [], 1],
  ])('an importer that was killed %s its write', async (_, old, written, problems) => {
    const ledger = new Ledger(keys('proconsul', [entry('v1')], [entry('v1')]).records);
    await ledger.set([keys('proconsul', [entry('v1')], [entry('v2')], ledger).toOld[0].records.before]);
    const plan = keys('proconsul', old, [entry('v3')], ledger);
    expect(plan.toOld.map(({ wanted }) => wanted.Value)).toEqual(written);
    expect(plan.problems).toHaveLength(problems);
  });

  test("the new cluster's own keys are replaced only on request, and never deleted", () => {
    expect(keys('consul', [entry('a')], [entry('b')])).toMatchObject({ toNew: [], problems: [{ key: 'k' }] });
    expect(keys('consul', [entry('a')], [entry('b')], undefined, true).toNew).toHaveLength(1);
    expect(keys('consul', [], [entry('b')], undefined, true)).toMatchObject({ toNew: [], problems: [] });
    expect(keys('proconsul', [entry('a')], [entry('b')], undefined, true).toOld).toEqual([]);
  });

  test('a moved lock counts as held in Consul until the guard has it', () => {
    const held = (Session) => [entry(null, 1, { Flags: LOCK_FLAGS, Session })];
    const marks = (old, ledger?) =>
      keys('proconsul', old, [], ledger).records.filter(({ Name }) => Name === 'held/k');
    const ledger = new Ledger(marks(held('s')));
    expect(ledger.get('held/k')).toBe('s');
    expect(marks([], ledger)).toEqual([]);
    expect(keys('proconsul', [], [], ledger).toOld).toMatchObject([{ guard: 'lock' }]);
    expect(marks(held('guard'), ledger)).toEqual([{ Name: 'held/k', Value: '' }]);
  });

  test('a lock whose key was deleted is guarded, and the guard leaves no key behind', () => {
    const ledger = new Ledger(
      keys('consul', [entry(null, 1, { Flags: LOCK_FLAGS, Session: 's' })], []).records,
    );
    const [{ guard, wanted }] = keys('to-proconsul', [], [], ledger).toOld;
    expect(guard).toBe('lock');
    const guarded = [entry(null, 2, { ...wanted, Session: 'guard' })];
    expect(keys('to-proconsul', guarded, [], ledger)).toMatchObject({ toNew: [], toOld: [], problems: [] });
    expect(keys('consul', guarded, [], ledger).toOld).toMatchObject([{ wanted: undefined }]);
  });

  test("a semaphore's copy has flags that clients refuse", () => {
    const semaphore = entry('e30=', 1, { Key: 'a/.lock', Flags: SEMAPHORE_FLAGS });
    const [{ wanted }] = keys('proconsul', [], [semaphore]).toOld;
    expect(wanted.Flags).not.toBe(SEMAPHORE_FLAGS);
    expect(unguarded(wanted).Flags).toBe(SEMAPHORE_FLAGS);
  });
});

test('a move covers nested prefixes, and cancelling it restores their homes', () => {
  const homes = Object.entries({ '': 'consul', 'a/': 'proconsul', 'a/b/': 'consul' }).map(
    ([Prefix, Home]) => ({ Prefix, Home }),
  );
  expect(completed(requested(homes, '', 'proconsul'))).toEqual([{ Prefix: '', Home: 'proconsul' }]);
  expect(cancelled(requested(homes, 'a', 'proconsul'))).toEqual(homes);
});

describe('catalog', () => {
  const node = (Node, ids, check?) => ({
    Node,
    Address: '10.0.0.1',
    Services: ids.map((ID) => ({ ID, Service: ID })),
    Checks: check === undefined ? [] : [{ Node, CheckID: check, Status: 'passing' }],
  });
  const catalog = (cluster, ...nodes) => ({ cluster, nodes, members: [] });
  const signs = (from, to, ledger = new Ledger(), moving = new Set()) =>
    planCopies(from, to, ledger, moving).changes.map(({ name, wanted }) => `${wanted ? '+' : '-'}${name}`);

  test('a copy is not copied back, and goes when its original has gone while the importer was down', () => {
    const { records } = planCopies(
      catalog('consul', node('x', ['a'])),
      catalog('proconsul'),
      new Ledger(),
      new Set(),
    );
    const [old, here] = [catalog('consul'), catalog('proconsul', node('x', ['a']))];
    expect(signs(here, old, new Ledger(records))).toEqual([]);
    expect(signs(old, here, new Ledger(records))).toEqual(['-x']);
    expect(signs(old, here, new Ledger(records), new Set(['x']))).toEqual([]);
    expect(signs(old, here)).toEqual([]);
  });

  test('a service that was added to a copied node survives the node of the other cluster', () => {
    const { records } = planCopies(
      catalog('consul', node('x', ['a'])),
      catalog('proconsul'),
      new Ledger(),
      new Set(),
    );
    const here = catalog('proconsul', node('x', ['a', 'b']));
    expect(signs(here, catalog('consul', node('x', ['a'])), new Ledger(records))).toEqual(['+x/b']);
    expect(signs(catalog('consul'), here, new Ledger(records))).toEqual(['-x/a']);
    expect(signs(here, catalog('consul'), new Ledger(records))).toEqual(['+x', '+x/b']);
  });

  test('agents of the same name get copies under other names', () => {
    const [old, here] = [
      catalog('consul', node('s', ['a'], 'serfHealth')),
      catalog('proconsul', node('s', ['b'], 'serfHealth')),
    ];
    expect(signs(here, old)).toEqual(['+s-proconsul', '+s-proconsul/b']);
  });
});

describe('objects', () => {
  const anonymous = { AccessorID: ANONYMOUS_ACCESSOR, SecretID: 'anonymous', CreateIndex: 5, ModifyIndex: 5 };
  const cluster = (rest = {}) => ({
    ...EMPTY_CONTENTS,
    tokens: [anonymous],
    autopilot: [{}],
    clusterId: '1',
    ...rest,
  });
  const policies = (...all) =>
    cluster({ policies: all.map(([ID, CreateIndex]) => ({ ID, Name: ID, CreateIndex })) });
  const intentions = (ModifyIndex, ...Sources) =>
    cluster({
      configEntries: [{ Kind: 'service-intentions', Name: 'db', Sources, CreateIndex: 9, ModifyIndex }],
    });
  const plan = (source, target, records = [], options = {}) =>
    planObjects(source, target, new Ledger(records), { deletes: true, isFirst: true, nowMs: 0, ...options });
  const deleted = (...args) => plan(...args).changes.flatMap(({ name, wanted }) => (wanted ? [] : name));

  test('a copy is deleted only if its own source is known to lack it', () => {
    const [copied, target] = [policies(['a', 1]), policies(['a', 9], ['own', 9])];
    const { records } = plan(copied, cluster());
    expect(deleted(cluster(), target, records)).toEqual(['a']);
    expect(deleted(cluster(), target, records, { deletes: false })).toEqual([]);
    expect(deleted(cluster({ clusterId: '2' }), target, records)).toEqual([]);
    expect(plan(cluster({ tokens: [] }), target, records)).toMatchObject({ changes: [], obsolete: [] });
  });

  test("the target keeps a higher min_quorum, and takes Consul's other autopilot settings", () => {
    const settings = (MinQuorum, MaxTrailingLogs) =>
      cluster({ autopilot: [{ MinQuorum, MaxTrailingLogs, CreateIndex: 5, ModifyIndex: 5 }] });
    const written = (source) => plan(source, settings(5, 250)).changes.map(({ wanted }) => wanted.value);
    expect(written(settings(0, 250))).toEqual([]);
    expect(written(settings(0, 9))).toMatchObject([{ MinQuorum: 5, MaxTrailingLogs: 9 }]);
    expect(written(settings(7, 250))).toMatchObject([{ MinQuorum: 7 }]);
  });

  test('an unrecorded copy casts doubt on the objects between the initial ones and this run', () => {
    const first = plan(policies(['a', 1]), policies(['initial', 4], ['a', 9], ['b', 10]));
    expect(first).toMatchObject({ changes: [], unknown: ['policies: b'] });
    const later = policies(['a', 9], ['b', 10], ['own', 11]);
    expect(plan(policies(['a', 1]), later, first.records).unknown).toEqual(['policies: b']);
    const kept = plan(policies(['a', 1]), later, first.records, { keepUnknown: true });
    expect(plan(cluster(), later, [...first.records, ...kept.records]).unknown).toEqual([]);
  });

  test('an intention in an entry that 0.4.0 copied is deleted only if nobody can have added it', () => {
    const records = [{ Name: 'config entries/service-intentions/db', Value: 'imported' }];
    const web = { Name: 'web', Action: 'allow' };
    expect(deleted(cluster(), intentions(9, web), records)).toEqual(['service-intentions/db']);
    const changed = intentions(10, web, { Name: 'own', Action: 'deny', LegacyID: 'x' });
    const first = plan(cluster(), changed, records);
    expect(first).toMatchObject({ changes: [], unknown: ['intentions: web => db'] });
    expect(plan(cluster(), changed, first.records)).toMatchObject({ changes: [], unknown: first.unknown });
  });

  test("an auth method stays while one of the target's own binding rules needs it", () => {
    const authMethods = [{ Name: 'm', Type: 'jwt' }];
    const { records } = plan(cluster({ authMethods }), cluster());
    const target = cluster({ authMethods, bindingRules: [{ ID: 'r', AuthMethod: 'm', CreateIndex: 9 }] });
    expect(plan(cluster(), target, records)).toMatchObject({
      changes: [],
      conflicts: [expect.stringContaining('rule r')],
    });
  });
});
