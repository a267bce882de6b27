import { beforeEach, describe, expect, it } from 'vitest';
import { randomInt } from '../../../shared/env.ts';
import { AclTokenRequest } from '../../../shared/model/acl.ts';
import { HISTORY_KINDS, type HistoryEntry, type HistoryQuery } from '../../../shared/model/history.ts';
import { expectSync } from '../../../shared/testing/expect-sync.ts';
import { createAuthorizer } from '../../acl/authorizer.ts';
import { parseRules } from '../../acl/rules.ts';
import { emptyJson } from '../../lib/go-json.ts';
import { runToCompletion } from '../../lib/steps.ts';
import { aclViewOf } from '../../rpc/access.ts';
import {
  aclTokenDelete,
  aclTokenSet,
  catalogDeregister,
  catalogRegister,
  configEntryApply,
  floatingAssign,
  floatingRegister,
  historySearch,
  kvApply,
  sessionCreate,
  sessionDestroy,
} from '../../rpc/endpoints.ts';
import { record } from '../../state/history/history.ts';
import { recentChanges } from '../../state/history/history-queries.ts';
import { levelRaised } from '../level-gate.ts';
import { Harness, readHandler, streamOf } from '../testing/harness.ts';
import {
  check,
  deregistration,
  floatingCheck,
  floatingPart,
  kvWrite,
  registration,
  service,
  sessionArgs,
} from '../testing/samples.ts';
import { WRITE_HANDLERS } from './all.ts';
import { leaderRecorded, nodeNoted } from './history.ts';

const LIMIT_BYTES = 256 * 1024;
const ANYTHING: HistoryQuery = {
  service: '',
  node: '',
  key: '',
  kinds: [],
  sinceMs: 0,
  untilMs: 0,
  limit: 1000,
};

let harness: Harness;
beforeEach(() => {
  harness = new Harness();
  harness.apply(leaderRecorded({ node: 'n1', historyBytes: LIMIT_BYTES }));
});

const writeHandler = ({ name }) => WRITE_HANDLERS.find(({ endpoint }) => endpoint.name === name);
const FROM_START = { term: '', cursor: '' };
const readHistory = (question: Partial<HistoryQuery> = {}) => {
  const result = harness.read(historySearch, { ...ANYTHING, ...FROM_START, ...question });
  return { ...result, value: result.value.Entries };
};
const found = (question: Partial<HistoryQuery> = {}) => readHistory(question).value;
const inWords = ({ Action, CheckID, Count, Detail, From, Key, Kind, Node, ServiceID, To }: HistoryEntry) =>
  [Kind, Key, Node, ServiceID, CheckID, Action, From, To, Detail, Count].filter(Boolean).join(' ');
const words = (question: Partial<HistoryQuery> = {}) => found(question).map(inWords);

const registerWeb = (status: string, Output = '', rest = {}) =>
  harness.write(
    catalogRegister,
    registration('n1', {
      Service: service('web-1', 'web', rest),
      Checks: [check('up', status, { ServiceID: 'web-1', Output })],
    }),
  );

describe('the history', () => {
  it('records a new reason for a failure, once every server does', () => {
    for (const output of ['refused', 'timeout after 3 s']) registerWeb('critical', output);
    harness.raiseLevel();
    for (const output of ['timeout after 4 s', 'disk full']) registerWeb('critical', output);
    expect(words({ kinds: ['health'] })).toEqual([
      'health n1 web-1 up changed critical critical disk full',
      'health n1 web-1 up created critical refused',
    ]);
  });

  it('records each effective change, newest first', () => {
    registerWeb('passing', 'fine');
    registerWeb('passing', 'still fine');
    registerWeb('critical', '\nconnection refused\nat line 2', { Tags: ['v2'], Port: 80 });
    harness.write(catalogDeregister, deregistration('n1', { ServiceID: 'web-1' }));
    expect(words()).toEqual([
      'service n1 web-1 deleted',
      'health n1 web-1 up changed passing critical connection refused',
      'service n1 web-1 changed Tags, Port',
      'health n1 web-1 up created passing fine',
      'service n1 web-1 created',
      'node n1 created',
      'leader n1 changed n1',
    ]);
  });

  it('records a check without a result as pending, and the removal of a failing one', () => {
    harness
      .raiseLevel()
      .write(catalogRegister, registration('n1', { Check: check('serfHealth', 'passing') }));
    const report = (Output: string) => {
      const Check = check('up', 'critical', { ServiceID: 'web-1', Type: 'http', Output });
      harness.write(catalogRegister, registration('n1', { Service: service('web-1', 'web'), Check }));
    };
    for (const output of ['', '', 'refused', 'timeout']) report(output);
    harness.write(catalogDeregister, deregistration('n1', { ServiceID: 'web-1' }));
    expect(words({ service: 'web', kinds: ['health'] })).toEqual([
      'health n1 web-1 up deleted critical',
      'health n1 web-1 up changed critical critical timeout',
      'health n1 web-1 up changed pending critical refused',
      'health n1 web-1 up created pending',
    ]);
  });

  it('records a move as one entry, once all servers do', () => {
    for (const node of ['n1', 'n2']) harness.write(catalogRegister, registration(node));
    const register = (node: string, Port: number, checkId: string) => {
      const parts = [
        floatingPart(service('web-1', 'web', { Port }), [floatingCheck(checkId, 'web-1', 'critical')]),
      ];
      return harness.write(floatingRegister, { node: registration(node), parts, replaceChecks: true });
    };
    const moveTo = (node: string) =>
      harness.write(floatingAssign, { moves: [{ id: 'web-1', generation: harness.index, node }] });
    const last = (query = {}) =>
      found(query)
        .filter(({ Index }) => Index === harness.index)
        .map(inWords);
    register('n1', 80, 'up');
    moveTo('n2');
    expect(last()).toHaveLength(3);
    harness.raiseLevel();
    register('n2', 80, 'up');
    moveTo('n1');
    for (const node of ['', 'n1', 'n2']) expect(last({ node })).toEqual(['service n1 web-1 changed n2 n1']);
    register('n2', 81, 'alive');
    expect(last()).toEqual([
      'health n2 web-1 up deleted critical',
      'health n2 web-1 alive created critical',
      'service n2 web-1 changed n1 n2 Port',
    ]);
  });

  it.each([
    [10, 'Tags, Meta'],
    [11, 'Tags'],
  ])('at level %i, a move with new tags and an empty Meta lists %s', (level, detail) => {
    harness.apply(levelRaised({ level }));
    for (const [node, more] of [
      ['n1', { Meta: null }],
      ['n2', { Meta: {}, Tags: ['a'] }],
    ] as const) {
      const parts = [floatingPart(service('web-1', 'web', more), [])];
      harness.write(floatingRegister, { node: registration(node), parts, replaceChecks: true });
    }
    expect(words({ kinds: ['service'] })[0]).toBe(`service n2 web-1 changed n1 n2 ${detail}`);
  });

  it('records lock changes with their session', () => {
    registerWeb('passing');
    const session = harness.write(sessionCreate, sessionArgs('n1', { Name: 'backup', NodeChecks: [] }));
    harness.write(kvApply, kvWrite('lock', 'jobs/backup', 'v', { session }));
    harness.write(sessionDestroy, { id: session });
    expect(words({ kinds: ['key', 'session'] })).toEqual([
      'key jobs/backup changed unlocked',
      'session n1 deleted backup',
      'key jobs/backup created locked',
      'session n1 created backup',
    ]);
    expect(found({ kinds: ['key'] }).map(({ Session }) => Session)).toEqual([undefined, session]);
  });

  it('names the token, never a secret or a value', () => {
    const token = { ...emptyJson(AclTokenRequest), Description: 'Deployer' };
    const { AccessorID, SecretID } = harness.write(aclTokenSet, { token, isNew: true });
    harness.by = AccessorID;
    harness.write(kvApply, kvWrite('set', 'app', 'hidden value'));
    const [entry] = found();
    expect(entry).toEqual({
      Index: harness.index,
      Time: new Date(harness.env.clock.nowMs()).toISOString(),
      Kind: 'key',
      Action: 'created',
      Key: 'app',
      Accessor: AccessorID,
      By: 'Deployer',
    });
    expect(JSON.stringify(found())).not.toContain(SecretID);
    expect(words({ kinds: ['acl'] })).toEqual([`acl token/${AccessorID} created Deployer`]);
  });

  it('names a token that deletes itself, once all servers do', () => {
    const authorOfDeletion = () => {
      const token = { ...emptyJson(AclTokenRequest), Description: 'Deployer' };
      harness.by = harness.write(aclTokenSet, { token, isNew: true }).AccessorID;
      harness.write(aclTokenDelete, { accessor: harness.by, requester: '' });
      return found({ kinds: ['acl'] })[0]?.By;
    };
    expect(authorOfDeletion()).toBeUndefined();
    harness.raiseLevel();
    expect(authorOfDeletion()).toBe('Deployer');
  });

  it('records the origin of a token, once all servers do', () => {
    const token = { ...emptyJson(AclTokenRequest), Description: 'token created via login' };
    harness.write(aclTokenSet, { token, isNew: true });
    harness.raiseLevel();
    harness.write(aclTokenSet, { token, isNew: true });
    expect(found({ kinds: ['acl'] }).map(({ Origin }) => Origin)).toEqual(['api', undefined]);
  });

  it('is disabled and cleared by a size limit of 0', () => {
    registerWeb('passing');
    harness.apply(leaderRecorded({ node: 'n2', historyBytes: 0 }));
    registerWeb('critical');
    expect(found()).toEqual([]);
  });
});

describe('a history query', () => {
  it('filters by service, node, key or prefix, with the appropriate case sensitivity', () => {
    registerWeb('passing');
    for (const key of ['app/a', 'app/a/b', 'other']) harness.write(kvApply, kvWrite('set', key, 'v'));
    harness.write(kvApply, kvWrite('delete-tree', 'app/'));
    expect(found({ service: 'WEB' })).toHaveLength(2);
    expect(found({ node: 'N1' })).toHaveLength(4);
    const tree = 'key app/ deleted with all below 2';
    expect(words({ key: 'app/a' })).toEqual([tree, 'key app/a created']);
    expect(words({ key: 'app/a/' })).toEqual([tree, 'key app/a/b created']);
    expect(words({ key: 'App/a' })).toEqual([]);
    harness.write(kvApply, kvWrite('delete-tree', ''));
    expect(words({ key: 'App/a' })).toEqual(['key deleted with all below 1']);
    expect(words({ key: 'other', service: 'web' })).toEqual([]);
  });

  it('accepts a time range and a limit', () => {
    harness.write(kvApply, kvWrite('set', 'old', 'v'));
    harness.env.clock.advance(60_000);
    const sinceMs = harness.env.clock.nowMs();
    for (const key of ['a', 'b']) harness.write(kvApply, kvWrite('set', key, 'v'));
    expect(words({ sinceMs })).toEqual(['key b created', 'key a created']);
    expect(words({ limit: 1 })).toEqual(['key b created']);
    expect(words({ untilMs: sinceMs - 1, kinds: ['key'] })).toEqual(['key old created']);
  });

  it.each([
    ['recent', 0],
    ['packed', 300],
  ])('finds a %s merged entry by the time of its first change', (_, others) => {
    const { clock } = harness.raiseLevel().env;
    clock.advance(60_000 - (clock.nowMs() % 60_000));
    for (const value of ['good', 'bad']) harness.write(kvApply, kvWrite('set', 'limit', value));
    const untilMs = clock.nowMs();
    clock.advance(5000);
    harness.write(kvApply, kvWrite('set', 'limit', 'good'));
    for (let i = 0; i < others; i++) harness.write(kvApply, kvWrite('set', `others/${i}`, 'v'));
    expect(found({ key: 'limit', untilMs })).toMatchObject([
      { Count: 2, FirstTime: new Date(untilMs).toISOString(), Time: new Date(untilMs + 5000).toISOString() },
      { Action: 'created' },
    ]);
    expect(found({ key: 'limit', untilMs: untilMs - 1 })).toEqual([]);
    expect(found({ key: 'limit' })[1]).not.toHaveProperty('FirstTime');
  });

  it('has the index of the newest matching entry, which never decreases', () => {
    harness.write(kvApply, kvWrite('set', 'mine', 'v'));
    const { index } = readHistory({ key: 'mine' });
    expect(index).toBe(harness.index);
    for (let i = 0; i < 10_000; i++) harness.write(kvApply, kvWrite('set', `others/${i}`, 'v'));
    expect(found({ key: 'mine' })).toEqual([]);
    expect(readHistory({ key: 'mine' }).index).toBeGreaterThanOrEqual(index);
  });
});

it('returns the same result cached and uncached', { tags: 'long' }, () => {
  const { random } = harness.env;
  const one = <T>(items: readonly T[]) => items[randomInt(random, items.length)] as T;
  const questions = [{}, ...HISTORY_KINDS.map((kind) => ({ kinds: [kind] }))].flatMap((kinds) => [
    kinds,
    { ...kinds, service: 'web' },
    { ...kinds, node: 'n1' },
    ...['1', '1.1.1.1'].map((term) => ({ ...kinds, term })),
    ...['a/1', 'a/', 'service-defaults/web'].map((key) => ({ ...kinds, key })),
  ]);
  const nodes = ['n1', 'n2'];
  const steps = [
    () =>
      harness.write(
        kvApply,
        kvWrite(one(['set', 'delete', 'delete-tree']), one(['a/1', 'a/2', 'a/', 'b']), 'v'),
      ),
    () => {
      const Service = service(one(['1', '2']), one(['web', 'db']));
      const Checks = [check('up', one(['passing', 'critical']), { ServiceID: Service.ID })];
      return harness.write(catalogRegister, registration(one(nodes), { Service, Checks }));
    },
    () => harness.write(catalogRegister, registration(one(nodes), { Address: one(['1.1.1.1', '2.2.2.2']) })),
    () =>
      harness.write(
        catalogDeregister,
        deregistration(one(nodes), one([{}, { ServiceID: '1' }, { CheckID: 'up' }])),
      ),
    () => harness.refusal(sessionCreate, sessionArgs(one(nodes), { NodeChecks: one([[], ['up']]) })),
    () => harness.write(configEntryApply, { op: 'delete', kind: 'service-defaults', name: 'web' }),
    () =>
      harness.write(configEntryApply, {
        op: 'upsert',
        entry: { Kind: 'service-defaults', Name: 'web' } as never,
      }),
  ];
  for (let i = 0; i < 200; i++) {
    one(steps)();
    for (const named of questions) {
      const question = { ...ANYTHING, term: '', cursor: '', limit: 20, ...named };
      const fresh = runToCompletion(recentChanges(harness.store.tables, question));
      const { index, value } = harness.read(historySearch, question);
      expect({ i, named, value }).toEqual({ i, named, value: fresh.value });
      expect(index).toBe(fresh.indexOf(harness.store.tables));
    }
  }
});

describe('a search', () => {
  beforeEach(() => {
    harness.raiseLevel().apply(leaderRecorded({ node: 'n1', historyBytes: 8 << 20 }));
  });
  const register = (id, Address, name = 'web', node = 'n1') =>
    harness.write(
      catalogRegister,
      registration(node, {
        Service: service(id, name, { Address }),
        Checks: [check(`up-${id}`, 'critical', { Node: node, ServiceID: id })],
      }),
    );
  const search = (question, rules?) => {
    const authorizer = rules && createAuthorizer([{ name: 'p', rules: parseRules(rules) }], 'deny');
    const view = rules && aclViewOf(historySearch.name, { accessor: '', authorizer }, {});
    const args = { ...ANYTHING, term: '', cursor: '', ...question };
    const result = runToCompletion(
      view
        ? readHandler(historySearch).queryFiltered(harness.store.tables, args, view)
        : recentChanges(harness.store.tables, args),
    );
    return { ...result.value, index: result.indexOf(harness.store.tables), isFiltered: result.isFiltered };
  };
  const pages = (question, rules?, between = () => {}) => {
    const all = [search(question, rules)];
    while (all.at(-1).Next !== undefined) {
      between();
      all.push(search({ ...question, cursor: all.at(-1).Next }, rules));
    }
    return all.map(({ Entries }) => Entries);
  };
  const story = (term) =>
    search({ term }).Entries.map(({ Action, Kind, ServiceID }) => `${Kind} ${ServiceID} ${Action}`);
  const WEB_READER = 'node_prefix "" { policy = "read" } service "web" { policy = "read" }';

  it.each([0, 600])('finds a removed instance by its ID or address behind %i others', (others) => {
    register('Web-1', '2001:DB8:0::5');
    register('web-10', '10.0.0.50');
    register('web-2', '10.0.0.5');
    harness.write(catalogDeregister, deregistration('n1'));
    for (let i = 0; i < others; i++) register(`other-${i}`, `10.1.0.${i}`, 'other');
    const of = (id) => [
      `health ${id} deleted`,
      `service ${id} deleted`,
      `health ${id} created`,
      `service ${id} created`,
    ];
    for (const term of ['web-1', '2001:db8::5', '[2001:db8:0:0::5]:9100'])
      expect(story(term)).toEqual(of('Web-1'));
    for (const term of ['10.0.0.5', '10.0.0.5:9100', '10.0.0.5/24', 'http://10.0.0.5:9100/metrics'])
      expect(story(term)).toEqual(of('web-2'));
    expect(story('WEB')).toHaveLength(12);
    for (const term of ['10.0.0', '10.0.0', ' ']) expect(search({ term })).toMatchObject({ Entries: [] });
    expect(story('web-2')).toEqual(of('web-2'));
  });

  it.each([0, 600])('finds words in every field that a row shows, behind %i others', (others) => {
    register('pay-float-1', '2001:0db8:0:0:0:0:0:7', 'payments');
    harness.write(catalogDeregister, deregistration('n1'));
    for (let i = 0; i < others; i++) register(`other-${i}`, `10.1.0.${i}`, 'other', 'n2');
    const found = (text) =>
      search({ text, kinds: ['service'] }).Entries.map(({ Action, ServiceID }) => `${ServiceID} ${Action}`);
    for (const text of ['deregistered', 'DELETED', 'action:dereg node:n1', 'deregistered'])
      expect(found(text), text).toEqual(['pay-float-1 deleted']);
    for (const text of ['float', 'id:pay-float', 'payments', '2001:0db8:0:0:0:0:0:7', '[2001:db8::7]:80'])
      expect(found(text), text).toEqual(['pay-float-1 deleted', 'pay-float-1 created']);
    for (const text of ['absent', 'node:payments', 'absent']) expect(found(text), text).toEqual([]);
  });

  it('finds no word that its reader may not see', () => {
    register('b', '10.0.0.2', 'secret');
    register('b', '10.0.0.2');
    expect(search({ text: 'secret', kinds: ['service'] }).Entries).toHaveLength(2);
    expect(search({ text: 'secret' }, WEB_READER)).toEqual(search({ text: 'absent' }, WEB_READER));
  });

  it('lists no change of Meta if it only went from absent to empty', () => {
    for (const more of [{ Meta: null }, { Meta: {}, Tags: ['a'] }])
      harness.write(catalogRegister, registration('n1', { Service: service('a', 'web', more) }));
    expect(search({ kinds: ['service'] }).Entries[0].Detail).toBe('Tags');
  });

  it('finds the change that gave up an address, unless that belonged to another service', () => {
    register('a', '10.0.0.7');
    register('a', '');
    register('b', '10.0.0.2', 'secret');
    register('b', '10.0.0.3');
    expect(search({ term: '10.0.0.7', kinds: ['service'] }).Entries).toMatchObject([
      { FormerAddress: '10.0.0.7' },
      { Action: 'created' },
    ]);
    expect(search({ term: '10.0.0.2' }, WEB_READER).Entries).toEqual([]);
  });

  it.each([0, 600])('finds a rename by the former name behind %i others, if that may be read', (others) => {
    register('a', '10.0.0.7', 'secret');
    register('a', '10.0.0.7');
    for (let i = 0; i < others; i++) register(`other-${i}`, `10.1.0.${i}`, 'other');
    expect(search({ term: 'SECRET', kinds: ['service'] }).Entries).toMatchObject([
      { Service: 'web', FormerService: 'secret' },
      { Action: 'created' },
    ]);
    expect(search({ term: 'secret' }, WEB_READER)).toEqual(search({ term: 'none' }, WEB_READER));
    expect(JSON.stringify(search({ term: 'a' }, WEB_READER))).not.toContain('secret');
  });

  it.each([0, 600])('shows the restores that follow a visible match, behind %i other settings', (others) => {
    const note = (Key) => {
      // Any command advances the index.
      harness.apply(nodeNoted({ node: 'n9', detail: '' }));
      harness.store.change(harness.index, 1, (change) => record(change, 'config', 'changed', { Key }));
    };
    note('snapshot');
    register('a', '10.0.0.7', 'secret');
    note('snapshot');
    for (let i = 0; i < others; i++) note(`service-defaults/s${i}`);
    const { Entries } = search({ term: '10.0.0.7' });
    expect(Entries.map(({ Key, Kind }) => Key ?? Kind)).toEqual(['snapshot', 'health', 'service']);
    expect(pages({ term: '10.0.0.7', limit: 1 }).flat()).toEqual(Entries);
    expect(search({ term: 'none' }).Entries).toEqual([]);
    const operator = `${WEB_READER} operator = "read"`;
    expect(search({ term: 'a' }, operator)).toEqual(search({ term: 'none' }, operator));
  });

  it('reveals neither hidden matches nor callers', () => {
    register('a', '10.0.0.7', 'secret');
    harness.apply({
      ...writeHandler(catalogRegister).command(
        registration('n1', { Service: service('b', 'web') }),
        harness.context,
        harness.store.tables,
      ),
      caller: '10.9.9.9',
    });
    expect(search({ term: 'b' }).Entries).toMatchObject([{ Caller: '10.9.9.9' }]);
    expect(JSON.stringify(search({ term: 'b' }, WEB_READER))).not.toContain('10.9.9.9');
    for (const term of ['10.0.0.7', '10.9.9.9'])
      expect(search({ term }, WEB_READER)).toEqual(search({ term: 'none' }, WEB_READER));
  });

  it.each([1, 7, 256, 1000])('loses and repeats nothing in pages of %i, while the history grows', (limit) => {
    for (let i = 0; i < 150; i++) register(`i-${i}`, '10.0.0.1', i % 3 ? 'web' : 'secret');
    // One command with 301 entries of three kinds.
    harness.write(catalogDeregister, deregistration('n1'));
    for (const rules of [undefined, WEB_READER]) {
      const { Entries } = search({ node: 'n1' }, rules);
      expect(Entries.length).toBeGreaterThan(400);
      let added = 0;
      const found = pages(
        { node: 'n1', limit },
        rules,
        () => added < 150 && void register(`late-${rules}-${added++}`, '10.0.0.2', 'web', 'n2'),
      );
      expect(found.flat()).toEqual(Entries);
      expect(found).toHaveLength(Math.ceil(Entries.length / limit));
    }
  });

  it('can be continued past the limit on hidden entries', () => {
    register('a', '10.0.0.1');
    for (let i = 0; i < 10_100; i++) harness.write(kvApply, kvWrite('set', `key/${i}`, 'v'));
    expect(pages({ kinds: ['key', 'service'] }, WEB_READER)).toMatchObject([[], [{ ServiceID: 'a' }]]);
  });
});

it('stores no address below level 10, and merges only the changes of one caller', () => {
  const set = (caller) =>
    harness.apply({
      ...writeHandler(kvApply).command(
        kvWrite('set', 'k', String(harness.index)),
        harness.context,
        harness.store.tables,
      ),
      caller,
    });
  registerWeb('passing', '', { Address: '10.0.0.1' });
  set('10.9.9.9');
  expect(JSON.stringify([...harness.store.tables.history.entries()])).not.toMatch(/Address|Caller/);
  harness.raiseLevel();
  for (let i = 0; i < 6; i++) set(i % 2 ? '10.0.0.7 via 10.0.0.8' : '10.0.0.9');
  expect(found({ key: 'k' }).map(({ Caller, Count, Via }) => [Caller, Via, Count])).toEqual([
    ['10.0.0.7', '10.0.0.8', 3],
    ['10.0.0.9', undefined, 3],
    [undefined, undefined, undefined],
  ]);
});

describe('memory', () => {
  const sizeOf = (kind: string) => {
    const record = harness.store.tables.history.get(kind);
    return (record?.chunkBytes ?? 0) + (record?.recentBytes ?? 0);
  };

  it('is bounded for all kinds together, and each kind has its share', () => {
    registerWeb('passing');
    registerWeb('critical', 'the one that matters');
    for (let i = 0; i < 10_000; i++) harness.write(kvApply, kvWrite('set', `key/${i}`, 'v'));
    const total = HISTORY_KINDS.reduce((sum, kind) => sum + sizeOf(kind), 0);
    expect(total).toBeLessThan(LIMIT_BYTES);
    expect(total).toBeGreaterThan(LIMIT_BYTES / 3);
    expect(words({ kinds: ['health'] })[0]).toContain('the one that matters');
  });

  it('is not exhausted by one busy key', () => {
    harness.write(kvApply, kvWrite('set', 'quiet', 'v'));
    for (let i = 0; i < 1000; i++) harness.write(kvApply, kvWrite('set', 'counter', String(i)));
    const entries = found({ kinds: ['key'] });
    expect(entries.length).toBeLessThan(300);
    expect(entries.at(-1)?.Key).toBe('quiet');
    const changes = entries.filter(({ Action, Key }) => Key === 'counter' && Action === 'changed');
    expect(changes.reduce((sum, { Count = 1 }) => sum + Count, 0)).toBe(999);
    expect(changes[0]?.Index).toBe(harness.index);
  });

  it('stores no first time while a server of an earlier release would omit it', () => {
    for (let i = 0; i < 1000; i++) harness.write(kvApply, kvWrite('set', `key/${i >> 2}`, String(i)));
    const { chunks } = harness.store.tables.history.get('key') ?? {};
    expect(chunks?.[0]?.json).toContain('Count');
    expect(JSON.stringify(chunks)).not.toContain('FirstTimeMs');
  });

  it('is also bounded for a few enormous names', () => {
    for (let i = 0; i < 100; i++) harness.write(kvApply, kvWrite('set', `${i}${'x'.repeat(100_000)}`, 'v'));
    expect(sizeOf('key')).toBeLessThan(LIMIT_BYTES);
  });
});

it('filters entries by ACL and shows authors only to callers who can read tokens', () => {
  registerWeb('passing');
  harness.by = 'a-token';
  for (let i = 0; i < 1200; i++) harness.write(kvApply, kvWrite('set', `key/${i}`, 'v'));
  const seenWith = (rules: string, question: Partial<HistoryQuery> = {}) => {
    const authorizer = createAuthorizer([{ name: 'p', rules: parseRules(rules) }], 'deny');
    const view = aclViewOf(historySearch.name, { accessor: '', authorizer }, {});
    const args = { ...ANYTHING, ...FROM_START, ...question };
    const { value } = expectSync(harness.readCache.current(readHandler(historySearch), args, view)).found;
    return value.Entries as HistoryEntry[];
  };
  expect(seenWith('')).toEqual([]);
  expect(seenWith('node "n1" { policy = "read" }').map(({ Kind }) => Kind)).toEqual(['node', 'leader']);
  harness.apply(leaderRecorded({ node: 'n2', historyBytes: LIMIT_BYTES }));
  expect(JSON.stringify(seenWith('node "n2" { policy = "read" }'))).not.toContain('n1');
  const ofWeb = seenWith('node "n1" { policy = "read" } service "web" { policy = "read" }', { limit: 2 });
  expect(ofWeb.map(({ Kind }) => Kind)).toEqual(['health', 'service']);
  const key = 'key "key/7" { policy = "read" }';
  expect(seenWith(key)).toMatchObject([{ Key: 'key/7' }]);
  expect(seenWith(key)[0]).not.toHaveProperty('Accessor');
  expect(seenWith(`${key} acl = "read"`)[0]).toMatchObject({ Key: 'key/7', Accessor: 'a-token' });
});

it('is the same on a server that gets a snapshot half-way', async () => {
  const other = new Harness();
  const write = (i: number) => {
    harness.write(kvApply, kvWrite('set', `key/${i % 700}`, String(i)));
    if (i % 50 === 0) registerWeb(i % 100 === 0 ? 'passing' : 'critical');
  };
  for (let i = 0; i < 1500; i++) write(i);
  await other.machine.restore(streamOf(await harness.snapshot()));
  const before = harness.log.length;
  for (let i = 1500; i < 4000; i++) write(i);
  for (const [i, command] of harness.log.slice(before).entries())
    other.machine.apply(command, (harness.index - harness.log.length + before + i + 1) as never, 1 as never);
  expect(await other.snapshot()).toEqual(await harness.snapshot());
  expect(other.read(historySearch, { ...ANYTHING, ...FROM_START }).value.Entries).toEqual(found());
});
