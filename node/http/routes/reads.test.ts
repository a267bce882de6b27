import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { noPathToDatacenter } from '../../../shared/errors.ts';
import { silentLogger } from '../../../shared/log.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { RESTRICTING_PARAMETERS } from '../../../shared/model/api/parameters.ts';
import { compileFilter } from '../../lib/filter/apply.ts';
import type { ReadOptions } from '../../rpc/backend.ts';
import { upgradeRequired } from '../../rpc/call-level.ts';
import { DEFAULT_HTTP_CONFIG, send, startTestServer, type TestServer } from '../testing/test-server.ts';

let server: TestServer;

const ENDPOINTS = [
  'Catalog.ListNodes',
  'Catalog.ListServices',
  'Catalog.ServiceNodes',
  'Catalog.NodeServices',
  'Catalog.NodeServiceList',
  'Catalog.ListDatacenters',
  'Health.NodeChecks',
  'Health.ServiceChecks',
  'Health.ChecksInState',
  'Health.ServiceNodes',
  'Session.Get',
  'Session.List',
  'Session.NodeSessions',
  'Status.Leader',
  'Coordinate.ListNodes',
  'Operator.RaftGetConfiguration',
];

beforeAll(async () => {
  server = await startTestServer();
  for (const endpoint of ENDPOINTS)
    server.backend.stub(endpoint, (_args, options: ReadOptions) => {
      if (options.datacenter === 'zz') throw noPathToDatacenter();
      return [];
    });
  server.backend.stub('History.Search', () => ({ Entries: [] }));
});

afterAll(() => server.server.close());

/** The options of the last read, without the signal. */
function lastOptions(): Partial<ReadOptions> {
  const { signal, ...rest } = server.backend.lastCall().options as ReadOptions;
  return rest;
}

const NONE = { filter: '', near: '', nodeMeta: {} };
const ANY_CHANGE = { service: '', node: '', key: '', sinceMs: 0, untilMs: 0 };

test.each([
  ['/v1/catalog/nodes', 'Catalog.ListNodes', NONE],
  [
    '/v1/catalog/nodes?near=_agent&node-meta=a:b:c&node-meta=d&filter=x',
    'Catalog.ListNodes',
    { filter: 'x', near: 'n1', nodeMeta: { a: 'b:c', d: '' } },
  ],
  ['/v1/catalog/services?node-meta=k:v', 'Catalog.ListServices', { nodeMeta: { k: 'v' } }],
  [
    '/v1/catalog/service/web?tag=a&tag=b',
    'Catalog.ServiceNodes',
    { ...NONE, service: 'web', tags: ['a', 'b'], kind: 'service' },
  ],
  [
    '/v1/catalog/connect/web?tag=a',
    'Catalog.ServiceNodes',
    { ...NONE, service: 'web', tags: [], kind: 'connect' },
  ],
  ['/v1/catalog/node/n1?filter=x', 'Catalog.NodeServices', { node: 'n1', filter: 'x' }],
  ['/v1/catalog/node-services/n1', 'Catalog.NodeServiceList', { node: 'n1', filter: '' }],
  ['/v1/catalog/datacenters', 'Catalog.ListDatacenters', {}],
  ['/v1/health/node/n1', 'Health.NodeChecks', { node: 'n1', filter: '' }],
  ['/v1/health/checks/web?near=b', 'Health.ServiceChecks', { ...NONE, near: 'b', service: 'web' }],
  ['/v1/health/state/any', 'Health.ChecksInState', { ...NONE, state: 'any' }],
  [
    '/v1/health/service/a/b',
    'Health.ServiceNodes',
    { ...NONE, service: 'a/b', tags: [], kind: 'service', passingOnly: false },
  ],
  ['/v1/health/service/web?passing', 'Health.ServiceNodes', { passingOnly: true }],
  ['/v1/health/service/web?passing=T', 'Health.ServiceNodes', { passingOnly: true }],
  ['/v1/health/service/web?passing=0', 'Health.ServiceNodes', { passingOnly: false }],
  ['/v1/health/ingress/web', 'Health.ServiceNodes', { kind: 'ingress' }],
  ['/v1/session/info/id', 'Session.Get', { id: 'id' }],
  ['/v1/session/node/n1', 'Session.NodeSessions', { node: 'n1' }],
  ['/v1/session/list', 'Session.List', {}],
  ['/v1/coordinate/nodes', 'Coordinate.ListNodes', {}],
  ['/v1/history', 'History.Search', { ...ANY_CHANGE, kinds: [], limit: 100 }],
  [
    '/v1/history?service=web&node=n1&key=a/&kind=key&kind=acl&since=2020-01-02T03:04:05%2B01:00&until=2020-01-02T03:04:05Z&limit=1000',
    'History.Search',
    {
      service: 'web',
      node: 'n1',
      key: 'a/',
      kinds: ['key', 'acl'],
      sinceMs: Date.UTC(2020, 0, 2, 2, 4, 5),
      untilMs: Date.UTC(2020, 0, 2, 3, 4, 5),
      limit: 1000,
    },
  ],
  ['/v1/operator/raft/configuration', 'Operator.RaftGetConfiguration', {}],
])('%s', async (path, endpoint, args) => {
  expect(await send(server, 'GET', path)).toMatchObject({ status: 200, text: '[]' });
  expect(server.backend.lastCall()).toMatchObject({ endpoint, args });
});

describe('meta headers', () => {
  test.each([
    ['/v1/catalog/nodes', 'leader'],
    ['/v1/health/state/any?stale=false', 'stale'],
    ['/v1/catalog/services?consistent', 'consistent'],
    ['/v1/session/list', undefined],
    ['/v1/coordinate/nodes', undefined],
  ])('%s has all', async (path, effective) => {
    const { headers } = await send(server, 'GET', path);
    expect(headers).toMatchObject({ 'x-consul-index': '7', 'x-consul-knownleader': 'true' });
    expect(headers['x-consul-lastcontact']).toBe('0');
    expect(headers['x-consul-effective-consistency']).toBe(effective);
  });

  test.each(['/v1/catalog/datacenters', '/v1/status/leader', '/v1/operator/raft/configuration'])(
    '%s has none',
    async (path) => {
      const responses = [await send(server, 'GET', path), await send(server, 'GET', `${path}?dc=zz`)];
      for (const { headers } of responses)
        expect(Object.keys(headers).filter((name) => name.startsWith('x-consul'))).toEqual([
          'x-consul-default-acl-policy',
        ]);
    },
  );

  test.each(['/v1/catalog/nodes', '/v1/health/service/x', '/v1/session/list', '/v1/coordinate/nodes'])(
    '%s sends them on failure too',
    async (path) => {
      const res = await send(server, 'GET', `${path}?dc=zz`);
      expect(res).toMatchObject({ status: 500, text: 'No path to datacenter' });
      expect(res.headers).toMatchObject({
        'x-consul-index': '1',
        'x-consul-knownleader': 'false',
        'x-consul-lastcontact': '0',
      });
      expect(res.headers['x-consul-effective-consistency']).toBeUndefined();
    },
  );

  test('sends index 0 as 1 and truncates fractional milliseconds', async () => {
    const before = server.backend.meta;
    server.backend.meta = { index: 0, knownLeader: false, lastContactMs: 12.7 };
    const { headers } = await send(server, 'GET', '/v1/session/list');
    server.backend.meta = before;
    expect(headers).toMatchObject({
      'x-consul-index': '1',
      'x-consul-knownleader': 'false',
      'x-consul-lastcontact': '12',
    });
  });
});

describe('read parameters', () => {
  test.each([
    ['?stale&consistent', 'Cannot specify ?stale with ?consistent, conflicting semantics.'],
    ['?consistent=1&stale=1', 'Cannot specify ?stale with ?consistent, conflicting semantics.'],
    ['?max_stale=1s&consistent', 'Cannot specify ?stale with ?consistent, conflicting semantics.'],
    ['?cached&consistent', 'Cannot specify ?cached with ?consistent, conflicting semantics.'],
    ['?max_stale=soon', 'Invalid max_stale value "soon"'],
    ['?index=abc', 'Invalid index'],
    ['?index=-1', 'Invalid index'],
    ['?index=1.5', 'Invalid index'],
    ['?index=99999999999999999999', 'Invalid index'],
    ['?wait=abc&index=1', 'Invalid wait time'],
    ['?wait=10&index=x', 'Invalid wait time'],
    ['?stale&consistent&wait=x', 'Cannot specify ?stale with ?consistent, conflicting semantics.'],
  ])('%s', async (query, text) => {
    const res = await send(server, 'GET', `/v1/health/service/x${query}`);
    expect(res).toMatchObject({ status: 400, text });
    expect(res.headers['x-consul-index']).toBeUndefined();
  });

  test.each([
    'kind=x',
    'kind=key&kind=',
    'limit=0',
    'limit=1001',
    'limit=x',
    'limit=0x10',
    'since=x',
    'since=-5m',
    'since=2020-13-01',
    'until=x',
    'wait=x',
  ])('/v1/history?%s', async (query) => {
    expect((await send(server, 'GET', `/v1/history?${query}`)).status).toBe(400);
  });

  test('Cache-Control must hold numbers', async () => {
    const bad = { headers: { 'Cache-Control': 'max-age=soon' } };
    expect(await send(server, 'GET', '/v1/catalog/nodes', bad)).toMatchObject({
      status: 400,
      text: 'Invalid Cache-Control header.',
    });
    const good = { headers: { 'Cache-Control': 'max-age=60, must-revalidate' } };
    expect((await send(server, 'GET', '/v1/catalog/nodes?cached', good)).status).toBe(200);
  });

  test.each([
    ['', { consistency: 'default', datacenter: '' }],
    ['?dc=dc2&dc=zz', { datacenter: 'dc2' }],
    ['?leader', { consistency: 'default' }],
    ['?consistent', { consistency: 'consistent' }],
    ['?max_stale=0s', { consistency: 'default', maxStaleMs: undefined }],
    ['?max_stale=1500ms', { consistency: 'stale', maxStaleMs: 1500 }],
    ['?index=5', { minIndex: 5, waitMs: 300_000 }],
    ['?index=5&wait=-5s', { minIndex: 5, waitMs: 300_000 }],
    ['?index=5&wait=1m', { minIndex: 5, waitMs: 60_000 }],
    ['?index=5&wait=1h', { minIndex: 5, waitMs: 600_000 }],
  ])('%s', async (query, options) => {
    await send(server, 'GET', `/v1/session/list${query}`);
    expect(lastOptions()).toMatchObject(options);
  });

  test.each(['?index=0', '?index=', '?wait=1s'])('%s does not block', async (query) => {
    await send(server, 'GET', `/v1/session/list${query}`);
    expect(lastOptions().minIndex).toBeUndefined();
  });

  test('endpoints that never block only check the parameters', async () => {
    await send(server, 'GET', '/v1/status/leader?index=5');
    expect(lastOptions().minIndex).toBeUndefined();
    expect((await send(server, 'GET', '/v1/status/leader?index=x')).text).toBe('Invalid index');
  });

  test('discovery_max_stale makes plain discovery reads stale', async () => {
    server.server.configure({ ...DEFAULT_HTTP_CONFIG, discoveryMaxStaleMs: 5000 });
    const responses = await Promise.all([
      send(server, 'GET', '/v1/catalog/nodes'),
      send(server, 'GET', '/v1/health/state/any?dc=dc1'),
      send(server, 'GET', '/v1/catalog/nodes?leader'),
      send(server, 'GET', '/v1/session/list'),
    ]);
    const seen = server.backend.calls.slice(-4).map(({ options }) => (options as ReadOptions).maxStaleMs);
    server.server.configure(DEFAULT_HTTP_CONFIG);
    expect(responses.map(({ headers }) => headers['x-consul-effective-consistency'])).toEqual([
      'stale',
      'stale',
      'leader',
      undefined,
    ]);
    expect(seen.sort()).toEqual([5000, 5000, undefined, undefined]);
  });
});

test.each([
  ['/v1/catalog/node/', 'Missing node name'],
  ['/v1/catalog/node-services/', 'Missing node name'],
  ['/v1/catalog/service/', 'Missing service name'],
  ['/v1/health/node/', 'Missing node name'],
  ['/v1/health/checks/', 'Missing service name'],
  ['/v1/health/state/', 'Missing check state'],
  ['/v1/health/service/', 'Missing service name'],
  ['/v1/health/service/x?passing=maybe', 'Invalid value for ?passing'],
  ['/v1/session/info/', 'Missing session'],
  ['/v1/session/node/', 'Missing node name'],
])('%s: %s', async (path, text) => {
  const res = await send(server, 'GET', path);
  expect(res).toMatchObject({ status: 400, text });
  expect(res.headers['x-consul-index']).toBeUndefined();
});

test('namespaces are refused by header too', async () => {
  const headers = { 'X-Consul-Namespace': 'a' };
  expect(await send(server, 'GET', '/v1/catalog/service/x', { headers })).toMatchObject({
    status: 400,
    text: 'Invalid header: "X-Consul-Namespace" - Namespaces are a Consul Enterprise feature\nTo separate teams and environments, see docs/operate/teams.md',
  });
  expect((await send(server, 'GET', '/v1/catalog/nodes?ns=a', { headers })).status).toBe(200);
});

test.each([
  ['/v1/catalog/nodes?partition=a', {}, 'query parameter: "partition"'],
  ['/v1/query', { 'X-Consul-Partition': 'a' }, 'header: "X-Consul-Partition"'],
])('partitions are refused everywhere: %s %j', async (path, headers, named) => {
  expect(await send(server, 'GET', path, { headers })).toMatchObject({
    status: 400,
    text: `Invalid ${named} - Partitions are a Consul Enterprise feature`,
  });
});

test.each([
  ['/v1/catalog/service/x', '[]'],
  ['/v1/catalog/services', '{}'],
  ['/v1/catalog/node/n1', 'null'],
  ['/v1/catalog/node-services/n1', '{"Node":null,"Services":null}'],
  ['/v1/health/service/x', '[]'],
])('nothing is imported from a peer: %s', async (path, nothing) => {
  const { stubs } = server.backend;
  const usual = new Map(stubs);
  for (const name of ['Catalog.ServiceNodes', 'Health.ServiceNodes']) stubs.set(name, () => [{}]);
  const res = await send(server, 'GET', `${path}?peer=p`);
  expect(res).toMatchObject({ status: 200, text: nothing, headers: { 'x-consul-index': '7' } });
  expect((await send(server, 'GET', `${path}?peer=`)).text).not.toBe(nothing);
  stubs.clear();
  for (const [name, res] of usual) stubs.set(name, res);
});

test('?datacenter takes precedence over ?dc', async () => {
  await send(server, 'GET', '/v1/catalog/nodes?dc=dc2&datacenter=dc3');
  expect(server.backend.lastCall().options).toMatchObject({ datacenter: 'dc3' });
});

describe('the agent cache', () => {
  test('MISS, then HIT with an age', async () => {
    const path = '/v1/catalog/service/cached?cached';
    const first = await send(server, 'GET', path);
    expect(first.headers).toMatchObject({ 'x-cache': 'MISS', 'x-consul-index': '7' });
    expect(first.headers.age).toBeUndefined();
    const second = await send(server, 'GET', path, { headers: { 'Cache-Control': 'max-age=60' } });
    expect(second.headers).toMatchObject({
      'x-cache': 'HIT',
      age: '0',
      'x-consul-effective-consistency': 'leader',
    });
    expect((await send(server, 'GET', '/v1/catalog/service/cached')).headers['x-cache']).toBeUndefined();
    expect((await send(server, 'GET', '/v1/catalog/nodes?cached')).headers['x-cache']).toBeUndefined();
  });

  test('a failed first fetch returns the usual error', async () => {
    const res = await send(server, 'GET', '/v1/health/service/cached?cached&dc=zz');
    expect(res).toMatchObject({ status: 500, text: 'No path to datacenter' });
    expect(res.headers).toMatchObject({ 'x-consul-index': '1', 'x-consul-knownleader': 'false' });
  });

  test('may be switched off', async () => {
    server.server.configure({ ...DEFAULT_HTTP_CONFIG, useCache: false });
    const res = await send(server, 'GET', '/v1/catalog/service/cached?cached');
    server.server.configure(DEFAULT_HTTP_CONFIG);
    expect(res.headers['x-cache']).toBeUndefined();
  });
});

test.each([
  ['/v1/health/checks/web?passing', 'passing', 'replace it with ?filter=Status == passing'],
  ['/v1/health/state/any?tag=a', 'tag', 'replace it with ?filter="TAG" in ServiceTags'],
  ['/v1/agent/services?tag=a', 'tag', 'replace it with ?filter="TAG" in Tags'],
  [
    '/v1/catalog/nodes?passing&tag=a',
    'tag',
    'use an endpoint that has it, such as GET /v1/health/service/NAME?tag=TAG',
  ],
  ['/v1/coordinate/nodes?filter=a==b', 'filter', ''],
  ['/v1/kv/a?filter=a==b', 'filter', ''],
  ['/v1/agent/members?tag=a', 'tag', ''],
])('%s is rejected because its filter would be ignored', async (path, name, remedy) => {
  expect(await send(server, 'GET', path)).toMatchObject({
    status: 400,
    text: `Invalid query parameter: "${name}" has no effect on this endpoint\nRemove it for the unrestricted result${remedy && `, or ${remedy}`}`,
  });
});

test.each(RESTRICTING_PARAMETERS)('the remedies for $name are valid', ({ name, example, filters = [] }) => {
  const named = Object.values(OPERATIONS).find(({ method, path }) =>
    example.startsWith(
      `${method} ${path.replace(/\{\w+\}/, (part) => (part === '{key}' ? 'KEY' : 'NAME'))}?${name}`,
    ),
  );
  expect(named?.query).toContain(name);
  for (const [schema, expression] of filters) expect(() => compileFilter(schema, expression)).not.toThrow();
});

test('a catalog read of other things than instances ignores ?passing, with a header each time and a log line once a minute', async () => {
  const warn = vi.fn();
  const own = await startTestServer({}, { log: { ...silentLogger, isEnabled: () => false, warn } });
  onTestFinished(() => own.server.close());
  own.backend.stub('Catalog.ServiceNodes', () => []);
  own.backend.stub('Catalog.ListNodes', () => []);
  const read = async (path: string) => {
    const { status, headers } = await send(own, 'GET', `/v1/catalog/${path}`);
    return [status, headers['x-proconsul-warning']];
  };
  for (const path of ['nodes?passing&token=secret', 'nodes?passing=true'])
    expect(await read(path)).toEqual([200, expect.stringContaining('/v1/health/service/')]);
  expect(await read('service/web?passing')).toEqual([200, undefined]);
  expect(warn.mock.calls).toMatchObject([[/passing/, { url: '/v1/catalog/nodes?passing&token=<hidden>' }]]);
  own.env.clock.advance(60_000);
  await read('nodes?passing');
  expect(warn).toHaveBeenCalledTimes(2);
});

test('instances are listed unfiltered, with a warning, until all servers can apply ?passing', async () => {
  server.backend.stub('Catalog.ServiceNodes', ({ passingOnly }) => {
    if (passingOnly) throw upgradeRequired('this request', 11, ['s2']);
    return [];
  });
  const { headers, status } = await send(server, 'GET', '/v1/catalog/service/web?passing');
  expect([status, headers['x-proconsul-warning']]).toEqual([200, expect.stringContaining('no effect')]);
});

test.each(['/v1/exported-services', '/v1/peerings'])('%s is empty, and can be watched', async (path) => {
  server.backend.stub('ConfigEntry.List', () => [{ Kind: 'exported-services', Name: 'default' }]);
  expect(await send(server, 'GET', `${path}?index=7&wait=1s`)).toMatchObject({
    status: 200,
    text: '[]',
    headers: { 'x-consul-index': '7' },
  });
  expect(lastOptions()).toMatchObject({ minIndex: 7, waitMs: 1000 });
});

test.each([
  '/v1/session/list?filter=&tag=',
  '/v1/health/connect/web?tag=a&passing',
  '/v1/catalog/node/a?node-meta=a:b',
])('%s has no unsupported filter and is accepted', async (path) => {
  expect(await send(server, 'GET', path)).toMatchObject({ status: 200 });
});
