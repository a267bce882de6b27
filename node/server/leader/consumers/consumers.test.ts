import { expect, test } from 'vitest';
import { callerText, failureText, removalWarnings } from '../../../../shared/consumers/describe.ts';
import { removalText, removedInUse } from '../../../../shared/consumers/removed-services.ts';
import { randomUuid } from '../../../../shared/env.ts';
import { ConsumerList } from '../../../../shared/model/consumers.ts';
import { validationError } from '../../../../shared/model/schema.ts';
import { createAuthorizer } from '../../../acl/authorizer.ts';
import { TRUSTED } from '../../../acl/caller.ts';
import { admit } from '../../../rpc/access.ts';
import { catalogDeregister, catalogRegister, consumersList, memberReport } from '../../../rpc/endpoints.ts';
import { storeToken } from '../../../state/acl.ts';
import { leaderRecorded } from '../../endpoints/history.ts';
import { clientTags, FakeLan, fakeMember, serverTags } from '../../testing/fake-gossip.ts';
import { Harness } from '../../testing/harness.ts';
import { fakeLeaderContext } from '../../testing/leader-context.ts';
import { MemberReports } from '../member-reports.ts';

const INTERVAL_MS = 30_000;
const LOOKUP = {
  kind: 'service',
  name: 'web',
  datacenter: '',
  protocol: 'http',
  address: '10.9.0.1',
  accessor: '',
  count: 1,
  watchers: 0,
  idleMs: 0,
  isSteady: false,
};
const REPORT = {
  name: 'g1',
  intervalMs: INTERVAL_MS,
  periodMs: INTERVAL_MS,
  hasDropped: false,
  gateways: [],
};

/** @param rules such as `service:web` for read access, `node:n1:write`, or `node:*` for all */
const callerWith = (...rules: string[]) => ({
  accessor: 'a',
  authorizer: createAuthorizer(
    [
      {
        name: 'test',
        rules: rules.map((rule) => {
          const [resource, name = '', level = 'read'] = rule.split(':');
          return { resource, name: name.replace('*', ''), isPrefix: name.endsWith('*'), level };
        }),
      },
    ],
    'deny',
  ),
});

function leader({ seed = 1, capacity = undefined, ...parts } = {}) {
  const harness = new Harness(seed);
  const { env, store } = harness;
  const lan = new FakeLan();
  const context = fakeLeaderContext({ env, lan: lan.pool('n1'), tables: () => store.tables, ...parts });
  const reports = new MemberReports(context, capacity);
  const { consumers } = reports;
  const register = (Node: string, Service: string, Address = '', Status = 'passing') =>
    harness.write(catalogRegister, {
      Node,
      Address: `10.0.0.${Node.slice(1)}`,
      Service: { ID: Service, Service, Address },
      Check: { CheckID: Service, Name: Service, ServiceID: Service, Status },
    });
  register('n1', 'web');
  return {
    env,
    lan,
    harness,
    register,
    consumers,
    reports,
    token: (AccessorID: string, grants: object) =>
      storeToken(store.tables, { AccessorID, SecretID: `secret of ${AccessorID}`, ...grants }),
    async report(lookups: object[], rest = {}, source = 'gateway') {
      await env.clock.advanceAsync(1);
      const { name, ...counts } = {
        ...REPORT,
        lookups: lookups.map((each) => ({ ...LOOKUP, sinceMs: env.clock.monotonicMs(), ...each })),
        ...rest,
      };
      await reports.receive(source, { name, counts });
    },
    async list(service = 'web', caller = TRUSTED) {
      const list = await consumers.list(service, caller);
      expect(validationError(ConsumerList, list)).toBeUndefined();
      return list;
    },
  };
}

const silent = (who: string) => `Lookups at ${who} may be missing: no recent report.`;
const callers = ({ Consumers }) =>
  Object.fromEntries(Consumers.map(({ Address, Caller, Candidates }) => [Address, Caller || Candidates]));

test('a caller is named by its token or its address, and a shared address names none', async () => {
  const { list, register, report, token } = leader();
  register('n2', 'orders');
  register('n3', 'mail');
  register('n3', 'audit', '127.0.0.1');
  register('n3', 'pod', '10.1.0.1');
  token('one', { ServiceIdentities: [{ ServiceName: 'billing' }] });
  token('two', {
    ServiceIdentities: [{ ServiceName: 'mail' }],
    TemplatedPolicies: [{ TemplateName: 'builtin/service', TemplateVariables: { name: 'shop' } }],
  });
  await report([
    { address: '::ffff:10.1.0.1' },
    { address: '10.0.0.3' },
    { address: '10.9.0.1', accessor: 'one' },
    { address: '10.9.0.2', accessor: 'two' },
    { address: '10.9.0.3', accessor: 'one', protocol: 'dns' },
    { address: '127.0.0.1' },
    { address: '10.9.0.4', datacenter: 'dc2' },
  ]);
  await report([{ address: '127.0.0.1' }, { address: '' }], { name: 'n2' }, 'agent');
  expect(callers(await list('WEB'))).toEqual({
    '10.1.0.1': 'pod',
    '10.0.0.3': ['audit', 'mail'],
    '10.9.0.1': 'billing',
    '10.9.0.2': ['mail', 'shop'],
    '10.9.0.3': [],
    '127.0.0.1': [],
    '10.0.0.2': ['orders'],
    '': [],
  });
  await report([{ name: 'orders', address: '10.0.0.3', accessor: 'two' }]);
  expect(callers(await list('orders'))).toEqual({ '10.0.0.3': 'mail' });
});

test('a loopback address only suggests a caller, unless the token confirms it', async () => {
  const { list, register, report, token } = leader();
  register('n2', 'orders');
  token('own', { ServiceIdentities: [{ ServiceName: 'orders' }] });
  const lookups = [{ address: '127.0.0.53' }, { address: '::1' }, { address: '::1', accessor: 'own' }];
  await report(lookups, { name: 'n2' }, 'agent');
  expect((await list()).Dependencies.map(callerText).sort()).toEqual(['orders', 'possibly orders']);
});

test('an address with more services than a response lists has no candidates', async () => {
  const { list, register, report } = leader();
  for (let i = 0; i < 11; i++) register('n2', `s${i}`);
  await report([{ address: '10.0.0.2' }]);
  expect(callers(await list())).toEqual({ '10.0.0.2': [] });
});

test.each([1000, INTERVAL_MS])('one lookup is one per minute, and fades (%i ms)', async (ms) => {
  const { env, list, report } = leader();
  await report([{}], { intervalMs: ms, periodMs: ms });
  expect((await list()).Consumers[0].PerMinute).toBeCloseTo(1, 0);
  await env.clock.advanceAsync(70_000);
  expect((await list()).Consumers[0].PerMinute).toBeLessThan(1);
});

test('the backlog of an outage does not inflate the rate', async () => {
  const { env, list, report } = leader();
  await report([{ count: 30 }]);
  await env.clock.advanceAsync(3_600_000);
  await report([{ count: 3600 }], { periodMs: 3_600_000 });
  expect((await list()).Consumers[0].PerMinute).toBe(60);
});

test('an agent that is cut off is a gap, because it still serves from its caches', async () => {
  const { lan, list } = leader();
  for (const status of ['failed', 'left']) lan.set({ ...fakeMember(status, clientTags(status)), status });
  expect((await list()).Gaps).toEqual([silent('1 agent (failed)')]);
});

test('totals, rates and watchers add up across reporters, and end when the reports do', async () => {
  const { env, list, report } = leader();
  for (let round = 0; round < 4; round++) {
    await env.clock.advanceAsync(INTERVAL_MS);
    for (const name of ['g1', 'g2']) await report([{ count: 30, watchers: 2 }], { name });
  }
  const [consumer] = (await list()).Consumers;
  expect(consumer).toMatchObject({ Lookups: 240, Watchers: 4 });
  expect(Math.abs(consumer.PerMinute - 120)).toBeLessThan(12);
  await env.clock.advanceAsync(3_600_000);
  expect(await list()).toMatchObject({
    Consumers: [{ Lookups: 240, Watchers: 0, PerMinute: 0, LastSeen: consumer.LastSeen }],
    Dependencies: [{ IsActive: false }],
  });
  await env.clock.advanceAsync(24 * 3_600_000);
  const later = await list();
  expect(later.Consumers).toEqual([]);
  expect(Math.round((env.clock.nowMs() - Date.parse(later.Since)) / 3_600_000)).toBe(24);
});

test('a service lists what it looks up, with the health of each, and keeps its consumers when it is removed', async () => {
  const { harness, list, register, report } = leader();
  register('n2', 'db', '', 'critical');
  register('n3', 'cache');
  register('n4', 'cache', '', 'critical');
  await report([
    ...['db', 'cache', 'typo'].map((name) => ({ name, address: '10.0.0.1' })),
    { name: 'db' },
    {},
  ]);
  const health = async () =>
    Object.fromEntries((await list()).Services.map(({ Name, Health }) => [Name, Health]));
  expect(await health()).toEqual({ web: 'passing', db: 'critical', cache: 'warning', typo: 'missing' });
  expect([(await list()).Dependencies.length, (await list('')).Dependencies.length]).toEqual([4, 5]);
  harness.write(catalogDeregister, { Node: 'n1', ServiceID: 'web' });
  await report([{}]);
  expect([(await health()).web, (await list()).Consumers]).toMatchObject(['missing', [{ Lookups: 2 }]]);
});

test('a team learns nothing about the services, addresses and tokens that it may not read', async () => {
  const { lan, list, register, report, token } = leader();
  lan.set(fakeMember('hidden-node', clientTags('id')));
  register('n2', 'hidden-caller');
  register('n3', 'mail');
  register('n3', 'hidden-neighbour');
  register('n4', 'Hidden-Db');
  token('hidden-accessor', { ServiceIdentities: [{ ServiceName: 'hidden-identity' }] });
  await report(
    [
      { address: '10.0.0.2' },
      { address: '10.0.0.3' },
      { accessor: 'hidden-accessor' },
      ...['hidden-db', 'hidden-typo'].map((name) => ({ name, address: '10.0.0.1' })),
    ],
    { gateways: ['hidden-gateway'] },
  );
  const team = callerWith('service:web', 'service:mail', 'service:hidden-db');
  for (const service of ['web', 'mail', ''])
    expect(JSON.stringify(await list(service, team))).not.toMatch(/hidden|10\./i);
  expect(await list('web', team)).toMatchObject({
    Consumers: [{ Caller: '', Candidates: [], Lookups: 3 }],
    Gaps: [silent('1 agent'), silent('1 gateway')],
  });
  expect(await list('hidden-db', team)).toMatchObject({ Consumers: [], Services: [{ Health: 'missing' }] });
  await expect(list('', callerWith('operator'))).rejects.toThrow("'service:read'");
  const operator = JSON.stringify(await list('web', callerWith('service:web', 'operator')));
  expect([operator.includes('10.0.0.2'), operator.includes('hidden-accessor')]).toEqual([true, false]);
  expect(JSON.stringify(await list('web', callerWith('service:web', 'acl')))).toContain('hidden-accessor');
  expect(() => admit(consumersList.name, { service: 'hidden-caller' }, team, {})).toThrow("'service:read'");
});

test('an agent reports only for itself, and a gateway with the permission that its policy has', () => {
  const send =
    (source: string, ...rules: string[]) =>
    () =>
      admit(memberReport.name, { source, report: { name: 'n1' } }, callerWith(...rules), {
        nodeName: () => undefined,
      });
  expect(send('agent', 'node:n1:write')).not.toThrow();
  expect(send('agent', 'node:n2:write', 'session:gateway:write')).toThrow("'node:write'");
  expect(send('gateway', 'session:gateway:write')).not.toThrow();
  expect(send('gateway', 'session:gateway:write', 'session:*:write')).not.toThrow();
  expect(send('gateway', 'operator::write')).not.toThrow();
  // Every application that takes locks has a prefix rule.
  for (const rule of ['session:*:write', 'session:gateway*:write', 'session:gateway', 'service:web:write'])
    expect(send('gateway', 'node:*', rule)).toThrow('Permission denied');
});

test('the list names whoever does not report', async () => {
  const wan = new FakeLan();
  wan.set(fakeMember('s.dc2', { ...serverTags('id', 1), dc: 'dc2' }));
  const { env, lan, list, report } = leader({ wan: wan.pool('n1') });
  for (const name of ['n1', 'off']) lan.set(fakeMember(name, clientTags(name)));
  const gaps = async () => (await list()).Gaps;
  const remote = 'Lookups from other datacenters are not counted.';
  expect(await gaps()).toEqual([silent('2 agents (n1, off)'), remote]);
  const gateways = ['g1', 'g2#1/2', 'g2#2/2', '10.0.0.8'];
  await report([]);
  await env.clock.advanceAsync(2 * INTERVAL_MS);
  await report([], { name: 'n1', gateways }, 'agent');
  // g1 has stopped, which is no gap.
  await env.clock.advanceAsync(2 * INTERVAL_MS);
  expect(await gaps()).toEqual([silent('1 agent (off)'), silent('2 gateways (10.0.0.8, g2)'), remote]);
  await env.clock.advanceAsync(INTERVAL_MS);
  expect(await gaps()).toEqual([silent('2 agents (n1, off)'), remote]);
});

test('a count that is sent again, because the response was lost, is added once', async () => {
  const { list, report } = leader();
  for (const count of [3, 3, 5]) await report([{ count, sinceMs: 1 }]);
  await report([{ count: 5, sinceMs: 2 }]);
  expect((await list()).Consumers).toMatchObject([{ Lookups: 10 }]);
});

test("a client's watcher is not hidden by its lookups in another spelling", async () => {
  const { list, report } = leader();
  await report([{ watchers: 1 }, { datacenter: 'dc1' }, { name: 'WEB' }]);
  expect((await list()).Consumers).toMatchObject([{ Lookups: 3, Watchers: 1 }]);
});

test('a shortened list says so', async () => {
  const { list, report } = leader();
  await report(Array.from({ length: 1000 }, (_, i) => ({ accessor: `a${i}` })));
  await report([{}, { count: 9, accessor: 'busy' }]);
  const { Consumers, Gaps } = await list();
  expect([Consumers[0].Accessor, Gaps]).toEqual(['busy', ['2 entries are omitted.']]);
});

test('an oversized report is refused, and so is the list while the setting is off', async () => {
  await expect(leader().report(Array(1001).fill({}))).rejects.toThrow('at most 1000 lookups');
  const off = leader({ consumerReportIntervalMs: 0 });
  const error = await off.list().catch((thrown) => thrown);
  // Open pages poll the list, and a 5xx would count as a failure of the cluster.
  expect(error.status).toBe(400);
  expect(failureText(new Error(`Unexpected response code: 400 (rpc error: ${error.message})`))).toBe(
    'lookups are not counted, because consumer_report_interval is 0 on the leader',
  );
});

test.each([1, 2, 3])(
  'a flood evicts no steady consumer, and random names evict none (seed %i)',
  async (seed) => {
    const { env, list, report } = leader({ seed, capacity: { registered: 100, missing: 20 } });
    const flood = (field: string) =>
      report(Array.from({ length: 1000 }, () => ({ [field]: randomUuid(env.random) })));
    const steady = Array.from({ length: 50 }, (_, i) => ({ address: `10.2.0.${i}`, isSteady: i % 2 === 0 }));
    await report([...steady, { address: '10.3.0.1' }, { name: 'typo', isSteady: true }]);
    await report(steady.filter(({ isSteady }) => !isSteady));
    expect((await list()).Gaps).toEqual([]);
    await flood('name');
    expect((await list()).Consumers).toHaveLength(51);
    expect((await list('typo')).Consumers).toHaveLength(1);
    for (const field of ['address', 'accessor', 'address']) await flood(field);
    const { Consumers, Gaps } = await list();
    expect(Consumers).toEqual(
      expect.arrayContaining(steady.map(({ address }) => expect.objectContaining({ Address: address }))),
    );
    expect(Consumers.length).toBeLessThanOrEqual(100);
    expect(Gaps).toEqual([expect.stringContaining('table was full')]);
  },
);

test('the load adds up current reports, and names an agent that reports no callers', async () => {
  const { env, lan, report, reports } = leader();
  lan.set(fakeMember('old', clientTags('old')));
  const caller = { accessor: 'a1', requests: 600, bytes: 3000, watchers: 2, delayed: 1 };
  const from = (address: string) => ({ periodMs: INTERVAL_MS, busiest: [{ ...caller, address }] });
  await report([], { callers: from('10.9.0.1') });
  await report([], { name: 'n1', callers: from('127.0.0.1') }, 'agent');
  await report([], { name: 'old' }, 'agent');
  expect(await reports.load(TRUSTED)).toMatchObject({
    Tokens: [
      { Addresses: ['10.0.0.1', '10.9.0.1'], RequestsPerSecond: 40, BytesPerSecond: 200, Watchers: 4 },
    ],
    Addresses: [{ RequestsPerSecond: 20 }, { RequestsPerSecond: 20 }],
    Gaps: ['Callers at 1 agent (old) may be missing: no recent report.'],
  });
  await env.clock.advanceAsync(3 * INTERVAL_MS);
  expect(await reports.load(TRUSTED)).toMatchObject({ Tokens: [], Addresses: [] });
});

test('a caller that only its address names is a guess', async () => {
  const { list, register, report } = leader();
  register('n2', 'orders');
  await report([{ address: '10.0.0.2' }]);
  const { Consumers, Dependencies } = await list();
  expect([...Consumers, ...Dependencies].map(callerText)).toEqual(['possibly orders', 'possibly orders']);
});

test.each([
  ['watches nine of ten services', 10, 9, { watchers: 1 }, true],
  ['discovers them as scrape targets', 10, 9, { protocol: 'prometheus' }, true],
  ['watches half of them', 10, 5, { watchers: 1 }, false],
  ['reads them without watching', 10, 9, {}, false],
  ['forwards DNS queries for all', 10, 10, { protocol: 'dns' }, false],
  ['needs all services of a small catalog', 5, 4, { watchers: 1 }, false],
  ["also follows the servers' own service there", 4, 4, {}, true],
])('a client that %s', async (_, total, count, lookup, isMonitor) => {
  const { list, register, report } = leader();
  const names = [...['web', 'exporter', ...'abcdefg'].slice(0, total - 1), 'consul'];
  for (const name of names) register(name === 'exporter' ? 'n2' : 'n1', name);
  await report(names.slice(0, count).map((name) => ({ ...lookup, name, address: '10.0.0.2' })));
  const { Consumers, Dependencies, Gaps } = await list('web', callerWith('service:web', 'service:exporter'));
  expect(Consumers.map(callerText)).toEqual([isMonitor ? 'monitor' : 'possibly exporter']);
  expect(Dependencies).toHaveLength(isMonitor ? 0 : 1);
  expect(Gaps.join().includes('Monitors')).toBe(isMonitor);
});

test.each([
  ['a service identity', { accessor: 'shop' }, 'shop', 1],
  ['its address', { address: '10.0.0.2' }, 'possibly shop', 1],
  ['nothing', {}, 'monitor', 0],
  ['the Prometheus routes', { protocol: 'prometheus' }, 'monitor', 0],
])(
  'a removal warning names a client of most services that is known by %s',
  async (_, client, name, edges) => {
    const { list, register, report, token } = leader();
    const backends = ['web', ...'abcdefgh'];
    for (const each of [...backends, 'consul']) register('n1', each);
    register('n2', 'shop');
    token('shop', { ServiceIdentities: [{ ServiceName: 'shop' }] });
    await report(backends.map((each) => ({ ...client, name: each, watchers: 1 })));
    expect((await list()).Dependencies).toHaveLength(edges);
    for (const removed of [['web'], ['web', 'a']]) {
      const warnings = await removalWarnings(removed, (path) => list(path.split('/')[3] ?? ''), 0);
      expect(warnings.join()).toContain(`consumers: ${name} (`);
      expect(warnings.join()).not.toContain('No consumer');
    }
  },
);

test('a removed service is in use only while it is looked up afterwards', async () => {
  const { consumers, env, harness, register, report, token } = leader();
  harness.raiseLevel().apply(leaderRecorded({ node: 'n1', historyBytes: 1 << 20 }));
  token('shop', { ServiceIdentities: [{ ServiceName: 'shop' }] });
  const remove = (Node) => harness.write(catalogDeregister, { Node, ServiceID: 'search' });
  const missing = (caller = TRUSTED) => consumers.list('', caller, true);
  const lookUp = (idleMs) => report([{ name: 'search', accessor: 'shop', idleMs }, { name: 'web' }]);
  for (const node of ['n1', 'n2', 'n3']) register(node, 'search');
  remove('n3');
  env.clock.advance(3_600_000);
  remove('n2');
  for (let n = 0; n < 600; n++) register('n1', `other-${n}`);
  remove('n1');
  env.clock.advance(INTERVAL_MS);
  await lookUp(INTERVAL_MS - 100);
  expect((await missing()).Dependencies).toMatchObject([{ Service: 'search', IsActive: false }]);

  env.clock.advance(3 * 3_600_000);
  await lookUp(0);
  const found = removedInUse(await missing());
  expect(found).toMatchObject([{ Service: 'search', Instances: 2 }]);
  expect(removalText(found[0], '03:51')).toBe('was removed at 03:51, and shop still looks it up');
  expect(removedInUse(await missing(callerWith('service:*', 'node:n1')))).toMatchObject([{ Instances: 1 }]);
  expect(removedInUse(await missing(callerWith('service:web', 'node:*')))).toEqual([]);
  env.clock.advance(600_000);
  await report([{ name: 'search', protocol: 'dns' }]);
  expect(removedInUse(await missing())).toEqual([]);
});

test.each([
  ['one verifying lookup', [120], 0, false],
  ['lookups every five minutes', [300, 300], 290, true],
  ['frequent lookups', [30, 30], 30, true],
  ['frequent lookups that have stopped', [30, 30], 61, false],
])('whether a removed service is in use after %s', async (_, pausesS, idleS, isInUse) => {
  const { env, harness, list, report } = leader();
  harness.raiseLevel().apply(leaderRecorded({ node: 'n1', historyBytes: 1 << 20 }));
  await report([{ count: 5, idleMs: 1 }]);
  harness.write(catalogDeregister, { Node: 'n1', ServiceID: 'web' });
  for (const pauseS of pausesS) {
    env.clock.advance(1000 * pauseS);
    await report([{}]);
  }
  env.clock.advance(1000 * idleS);
  expect(removedInUse(await list()).length > 0).toBe(isInUse);
});
