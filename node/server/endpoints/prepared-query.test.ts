import { beforeEach, describe, expect, it } from 'vitest';
import { randomInt } from '../../../shared/env.ts';
import type { PreparedQueryDefinition, QueryService } from '../../../shared/model/prepared-query.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { runToCompletion } from '../../lib/steps.ts';
import {
  catalogDeregister,
  catalogRegister,
  coordinateUpdate,
  preparedQueryApply,
  preparedQueryExecute,
  preparedQueryExecuteRemote,
  preparedQueryExplain,
  preparedQueryGet,
  preparedQueryList,
  sessionCreate,
  sessionDestroy,
} from '../../rpc/endpoints.ts';
import { Harness, streamOf } from '../testing/harness.ts';
import {
  check,
  deregistration,
  preparedQuery,
  registration,
  service,
  sessionArgs,
} from '../testing/samples.ts';
import { preparedQueryHandlers } from './prepared-query.ts';

let harness: Harness;
beforeEach(() => {
  harness = new Harness();
});

const create = (query: PreparedQueryDefinition) => harness.write(preparedQueryApply, { op: 'create', query });
const refusal = (query: PreparedQueryDefinition) =>
  harness.refusal(preparedQueryApply, { op: 'create', query });
const explain = (query: string) => harness.value(preparedQueryExplain, { query });
const TEMPLATE = { Type: 'name_prefix_match', Regexp: '', RemoveEmptyTags: false };
const UNKNOWN_ID = '3f6c9a2e-0000-4000-8000-333333333333';

describe('a prepared query', () => {
  it('has its keys in wire order and null for omitted fields', () => {
    const id = create(preparedQuery('q', {}, { NodeMeta: { b: '1', a: '2' } }));
    expect(JSON.stringify(harness.value(preparedQueryGet, { id }))).toBe(
      `[{"ID":"${id}","Name":"q","Session":"","Token":"",` +
        '"Template":{"Type":"","Regexp":"","RemoveEmptyTags":false},' +
        '"Service":{"Service":"web","SamenessGroup":"","Failover":{"NearestN":0,"Datacenters":null,"Targets":null},"OnlyPassing":false,' +
        '"IgnoreCheckIDs":null,"Near":"","Tags":null,"NodeMeta":{"a":"2","b":"1"},"ServiceMeta":null,' +
        `"Connect":false,"Peer":""},"DNS":{"TTL":""},"CreateIndex":${harness.index},"ModifyIndex":${harness.index}}]`,
    );
  });

  it('is replaced, keeps its CreateIndex, and frees its old name', () => {
    const id = create(preparedQuery('old'));
    const created = harness.index;
    harness.write(preparedQueryApply, { op: 'update', query: preparedQuery('new', { ID: id }) });
    expect(harness.value(preparedQueryGet, { id: id.toUpperCase() })).toMatchObject([
      { Name: 'new', CreateIndex: created, ModifyIndex: harness.index },
    ]);
    expect(() => explain('old')).toThrow('Query not found');
    create(preparedQuery('old'));
    expect(harness.value(preparedQueryList, {})).toHaveLength(2);
    harness.write(preparedQueryApply, { op: 'delete', id });
    expect(harness.value(preparedQueryList, {})).toMatchObject([{ Name: 'old' }]);
  });

  it.each<[Partial<PreparedQueryDefinition>, Partial<QueryService>, string]>([
    [{ ID: UNKNOWN_ID }, {}, 'ID must be empty when creating a new prepared query'],
    [{ Name: '' }, {}, 'Invalid prepared query: Must be bound to a session'],
    [{}, { Service: '' }, 'Invalid prepared query: Must provide a Service name to query'],
    [
      {},
      { Failover: { NearestN: -1, Datacenters: null, Targets: null } },
      "Invalid prepared query: Bad NearestN '-1', must be >= 0",
    ],
    [
      {},
      { Failover: { NearestN: 1, Datacenters: null, Targets: [{ Peer: '', Datacenter: 'dc2' }] } },
      'Invalid prepared query: Targets cannot be populated with NearestN or Datacenters',
    ],
    [{}, { SamenessGroup: 'g' }, 'Invalid prepared query: sameness-groups are an enterprise-only feature'],
    [{ DNS: { TTL: 'x' } }, {}, 'Invalid prepared query: Bad DNS TTL \'x\': time: invalid duration "x"'],
    [{ DNS: { TTL: '-5s' } }, {}, "Invalid prepared query: DNS TTL '-5000000000', must be >=0"],
    [{ Session: 'junk' }, {}, 'raft apply failed: invalid session "junk"'],
    [{ Session: UNKNOWN_ID }, {}, `raft apply failed: invalid session "${UNKNOWN_ID}"`],
    [
      { Template: { ...TEMPLATE, Type: 'zz' } },
      {},
      "raft apply failed: failed compiling template: Bad Template.Type 'zz'",
    ],
    [{ Name: 'TAKEN' }, {}, "raft apply failed: name 'TAKEN' aliases an existing query name"],
  ])('is rejected with %j %j: %s', (rest, criteria, text) => {
    create(preparedQuery('taken'));
    expect(refusal(preparedQuery('q', rest, criteria))).toBe(`500 ${text}`);
    expect(harness.value(preparedQueryList, {})).toHaveLength(1);
  });

  it('is not logged if its session does not exist', () => {
    const { index } = harness;
    refusal(preparedQuery('', { Session: UNKNOWN_ID }));
    expect(harness.index).toBe(index);
  });

  it.each([
    ['a{1000}'.repeat(1300), 'expression too large'],
    ['a{1000}'.repeat(10), 'expression too large'],
    ['(', 'missing closing )'],
    ['[^[:]', 'invalid character class range'],
  ])('is not logged if its pattern does not compile in time (%#)', (Regexp, problem) => {
    const { index } = harness;
    expect(refusal(preparedQuery('q', { Template: { ...TEMPLATE, Regexp } }))).toContain(
      `500 raft apply failed: failed compiling template: Bad Regexp: error parsing regexp: ${problem}`,
    );
    expect(harness.index).toBe(index);
  });

  it('can be updated only if it exists', () => {
    const update = (ID: string) =>
      harness.refusal(preparedQueryApply, { op: 'update', query: preparedQuery('q', { ID }) });
    const missing = `500 Cannot modify non-existent prepared query: '${UNKNOWN_ID}'`;
    const junk =
      '500 Prepared Query lookup failed: failed prepared query lookup: index error: UUID must be 36 characters';
    expect(update(UNKNOWN_ID)).toBe(missing);
    expect(update('junk')).toBe(junk);
    expect(harness.refusal(preparedQueryApply, { op: 'delete', id: UNKNOWN_ID })).toBe(missing);
    expect(() => harness.value(preparedQueryGet, { id: UNKNOWN_ID })).toThrow('Query not found');
    expect(() => harness.value(preparedQueryGet, { id: 'junk' })).toThrow('UUID must be 36 characters');
  });

  it("cannot use another query's ID as its name", () => {
    const id = create(preparedQuery('q'));
    expect(refusal(preparedQuery(id))).toBe(
      `500 raft apply failed: name '${id}' aliases an existing query ID`,
    );
  });

  it('is deleted with its session', () => {
    harness.write(catalogRegister, registration('n1'));
    const session = harness.write(sessionCreate, sessionArgs('n1'));
    create(preparedQuery('', { Session: session.toUpperCase() }));
    create(preparedQuery('other'));
    harness.write(sessionDestroy, { id: session });
    expect(harness.value(preparedQueryList, {})).toMatchObject([{ Name: 'other' }]);
    expect(harness.store.tables.preparedQueriesBySession.size).toBe(0);
  });
});

describe('a name', () => {
  it('resolves by ID, then by name, then by longest template prefix', async () => {
    const id = create(preparedQuery('geo-exact', {}, { Service: 'exact' }));
    create(preparedQuery('', { Template: TEMPLATE }, { Service: 'any' }));
    create(preparedQuery('geo-', { Template: TEMPLATE }, { Service: 'geo' }));
    const long = create(preparedQuery('GEO-db', { Template: TEMPLATE }, { Service: '\u0024{name.suffix}' }));
    const expectResolved = () => {
      expect(explain(id).Service.Service).toBe('exact');
      expect(explain('Geo-Exact').Service.Service).toBe('exact');
      expect(explain('geo-x').Service.Service).toBe('geo');
      expect(explain('other').Service.Service).toBe('any');
      expect(explain('geo-db1')).toMatchObject({ ID: long, Name: 'GEO-db', Service: { Tags: [] } });
      expect(() => explain(long)).toThrow('prepared query templates can only be resolved up by name');
    };
    expectResolved();
    // Templates are recompiled from a snapshot.
    await harness.machine.restore(streamOf(await harness.snapshot()));
    expectResolved();
    expect(refusal(preparedQuery('', { Template: TEMPLATE }))).toBe(
      '500 raft apply failed: a query template with an empty name already exists',
    );
  });

  it('without a match is not found', () => {
    expect(() => explain('')).toThrow('Query not found');
    expect(() => explain(UNKNOWN_ID)).toThrow('Query not found');
  });
});

describe('a log entry with a template has the outcome that it had in 0.11.0', () => {
  const nested = (inner, open = '(?:', depth = 300) => `${open.repeat(depth)}${inner}${')?'.repeat(depth)}`;
  const template = (Regexp) => preparedQuery('geo-', { ID: UNKNOWN_ID, Template: { ...TEMPLATE, Regexp } });
  const replay = (Regexp) => {
    try {
      harness.apply({ type: 'query-set', query: template(Regexp) });
    } catch (error) {
      expect(error.message).toContain('Bad Regexp');
    }
    return harness.value(preparedQueryList, {}).length === 1 ? 'stored' : 'refused';
  };

  it.each([
    ['deep groups', nested('(a)'), 'stored'],
    ['deep groups around literal parentheses', nested('[(]\\(\\Q(\\E(?i)(?P<n>a)'), 'stored'],
    ['a pattern beyond the deadline', `(?i)[${'\\pL\\PN'.repeat(1500)}]`, 'stored'],
    ['deep groups that are not closed', '(?:'.repeat(300), 'refused'],
    ['deep groups around a mistake', nested('*a'), 'refused'],
    ['too many deep captures', nested('a', '('), 'refused'],
    ['[:] within a class', '[^[:]', 'refused'],
    ['[:] as a class, or escaped', '[:][\\[:]', 'stored'],
  ])('%s', (_, source, outcome) => {
    expect(replay(source)).toBe(outcome);
  });

  it('and one that no longer compiles matches no name, survives a restart and can be replaced', async () => {
    replay(nested('(a)'));
    await harness.machine.restore(streamOf(await harness.snapshot()));
    expect(harness.value(preparedQueryList, {})).toMatchObject([{ Template: { Regexp: nested('(a)') } }]);
    for (const name of ['geo-', 'geo-a']) expect(() => explain(name)).toThrow('Query not found');
    const update = (Regexp) => ({ op: 'update', query: template(Regexp) });
    expect(harness.refusal(preparedQueryApply, update(nested('(b)')))).toContain('nests too deeply');
    harness.write(preparedQueryApply, update('(a)'));
    expect(explain('geo-a').Name).toBe('geo-');
  });
});

describe('an execution', () => {
  const instances: readonly (readonly [string, string, string, string[]])[] = [
    ['a', 'near', 'passing', ['Primary', 'all']],
    ['b', 'near', 'warning', ['all']],
    ['c', 'far', 'critical', ['all']],
  ];
  beforeEach(() => {
    for (const [node, zone, status, tags] of instances) {
      const request = registration(node, {
        Address: `10.0.0.${node}`,
        NodeMeta: { zone },
        Service: service('w', 'web', { Tags: tags, Meta: { rank: node } }),
        Check: check('up', status, { ServiceID: 'w' }),
      });
      harness.write(catalogRegister, request);
    }
  });

  const ASK = { query: 'q', connect: false, near: '', agentNode: 'b', sourceAddress: '' };
  const execute = (rest: Partial<typeof ASK> = {}) =>
    harness.value(preparedQueryExecute, { ...ASK, ...rest });
  const found = (criteria: Partial<QueryService>) => {
    const id = create(preparedQuery('q', {}, criteria));
    const names = execute().nodes.map((entry) => entry.Node.Node);
    harness.write(preparedQueryApply, { op: 'delete', id });
    return names.join('');
  };

  it("filters instances by health and the query's criteria", () => {
    expect(found({})).toBe('ab');
    expect(found({ Service: 'WEB' })).toBe('ab');
    expect(found({ OnlyPassing: true })).toBe('a');
    expect(found({ IgnoreCheckIDs: ['up'] })).toBe('abc');
    expect(found({ Tags: ['PRIMARY'] })).toBe('a');
    expect(found({ Tags: ['all', '!primary'] })).toBe('b');
    expect(found({ NodeMeta: { zone: 'near' } })).toBe('ab');
    expect(found({ NodeMeta: { zone: 'far' } })).toBe('');
    expect(found({ ServiceMeta: { rank: 'b' } })).toBe('b');
    expect(found({ Connect: true })).toBe('');
  });

  it('is cached until its dependencies change', () => {
    create(preparedQuery('q', {}, { Near: '_agent' }));
    const before = execute();
    harness.write(catalogRegister, registration('elsewhere'));
    expect(execute()).toBe(before);
    harness.write(catalogRegister, registration('a', { Check: check('node', 'critical') }));
    expect(execute().nodes).toHaveLength(1);
  });

  it('ranks instances by distance from Near', () => {
    create(preparedQuery('q', {}, { IgnoreCheckIDs: ['up'], Near: '_agent' }));
    expect(execute()).toMatchObject({ near: 'b', ranks: null });
    const at = (node: string, x: number) =>
      harness.write(coordinateUpdate, {
        node,
        coordinate: { Vec: [x, 0, 0, 0, 0, 0, 0, 0], Error: 0, Adjustment: 0, Height: 0 },
      });
    at('b', 0);
    at('c', 0);
    expect(execute().ranks).toEqual([1, 0, 0]);
    expect(execute({ near: 'C' })).toMatchObject({ near: 'C', ranks: [1, 0, 0] });
    expect(execute({ near: '_ip' })).toMatchObject({ near: '', wantsSource: true });
    const asked = execute({ near: '_ip', sourceAddress: '10.0.0.c' });
    expect(asked).toMatchObject({ near: 'c', wantsSource: false, ranks: [1, 0, 0] });
    expect(execute({ near: '_ip', sourceAddress: '10.9.9.9' })).toMatchObject({ near: '', ranks: null });
  });

  it('from another datacenter ignores distance', () => {
    const { Service: wanted, DNS: dns } = preparedQuery('q', { DNS: { TTL: '3s' } }, { Near: '_ip' });
    const matches = harness.value(preparedQueryExecuteRemote, { service: wanted, dns, connect: false });
    expect(matches).toMatchObject({ near: '', wantsSource: false, dns: { TTL: '3s' } });
    expect(matches.nodes).toHaveLength(2);
  });

  it('of an unknown query fails', () => {
    expect(() => execute({ query: 'none' })).toThrow('Query not found');
  });
});

it("a large service's matches are derived from the last ones, and equal those of a complete evaluation", async () => {
  const random = new SeededRandom(1);
  const pick = (...choices) => choices[randomInt(random, choices.length)];
  const register = (n: number) =>
    harness.write(
      catalogRegister,
      registration(pick(`n${n}`, `N${n}`), {
        NodeMeta: { rack: pick('a', 'a', 'b') },
        Service: service('web', pick('web', 'web', 'web', 'db'), { Tags: pick(['x'], ['x'], []) }),
        Check: check('c', pick('passing', 'warning', 'critical'), { ServiceID: pick('web', '') }),
      }),
    );
  for (let n = 0; n < 800; n++) register(n);
  const criteria = { Tags: ['x'], NodeMeta: { rack: 'a' } };
  const ID = create(preparedQuery('q', {}, criteria));
  const handler = preparedQueryHandlers.find(({ endpoint }) => endpoint === preparedQueryExecute);
  const args = { query: 'q', connect: false, near: '', agentNode: '', sourceAddress: '' };
  const read = async () => (await harness.readCache.current(handler, args)).found.value.nodes;
  let before = await read();
  for (let round = 0; round < 150; round++) {
    const n = randomInt(random, 820);
    if (round % 5 === 0) harness.write(catalogDeregister, deregistration(`n${n}`));
    else register(n);
    const query = preparedQuery('q', { ID }, { ...criteria, OnlyPassing: true });
    if (round === 100) harness.write(preparedQueryApply, { op: 'update', query });
    const nodes = await read();
    expect(nodes).toEqual(runToCompletion(handler.query(harness.store.tables, args)).value.nodes);
    const known = new Set(before);
    if (round !== 100) expect(nodes.filter((entry) => !known.has(entry)).length).toBeLessThan(2);
    before = nodes;
  }
});
