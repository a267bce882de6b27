import { expect, test } from 'vitest';
import { srvWeight } from '../../shared/dns/health.ts';
import { createHttpLookups } from './dns-lookups.ts';

/** Serves canned responses by target, and 404 otherwise. */
function setUp(responses: Record<string, unknown>, token = '') {
  const requested: [target: string, headers: readonly string[]][] = [];
  const lookups = createHttpLookups({
    token,
    maxCached: 10,
    read: async (target, headers) => {
      requested.push([decodeURIComponent(target), headers]);
      const value = responses[decodeURIComponent(target)];
      const text = typeof value === 'string' ? value : JSON.stringify(value);
      const status = value === undefined ? 404 : typeof value === 'string' ? 500 : 200;
      return { status, headers: [], body: new TextEncoder().encode(text ?? '') };
    },
  });
  return { asked: requested, lookups };
}

const SELECTION = { type: 1, count: 3, region: '', zone: '', wanFrom: '' };
const EXECUTE = `/v1/query/q/execute?stale&dc=dc1&dns-records=${JSON.stringify(SELECTION)}`;
const NODE = { Node: 'n1', Address: '10.0.0.1' };

test('returns the same object while the response is unchanged', async () => {
  const target = '/v1/health/service/web?stale&tag=v1&dc=dc1';
  const responses: Record<string, unknown> = { [target]: [{ Service: { Port: 1 } }] };
  const { lookups } = setUp(responses);
  const lookup = { service: 'web', tag: 'v1', kind: 'service', datacenter: 'dc1' } as const;
  const first = await lookups.service(lookup);
  expect(await lookups.service(lookup)).toBe(first);
  responses[target] = [{ Service: { Port: 2 } }];
  const second = await lookups.service(lookup);
  expect(second).not.toBe(first);
  expect(second).toEqual([{ Service: { Port: 2 } }]);
});

test('nodes, connect instances and queries', async () => {
  const { asked, lookups } = setUp(
    {
      '/v1/catalog/node/n1?stale&dc=dc1': { Node: NODE, Services: {} },
      '/v1/catalog/node/none?stale&dc=dc1': null as unknown,
      '/v1/health/connect/web?stale&dc=dc1': [],
      [`${EXECUTE}&limit=8`]: {
        Service: 'web',
        Datacenter: 'dc2',
        Nodes: [],
        DNS: { TTL: '5s' },
      },
    },
    'secret',
  );
  expect(await lookups.node('n1', 'dc1')).toEqual(NODE);
  expect(await lookups.node('none', 'dc1')).toBeUndefined();
  expect(
    await lookups.service({ service: 'web', tag: undefined, kind: 'connect', datacenter: 'dc1' }),
  ).toEqual([]);
  expect(await lookups.preparedQuery('q', 'dc1', '192.0.2.1', SELECTION)).toEqual({
    service: 'web',
    datacenter: 'dc2',
    nodes: [],
    ttl: '5s',
  });
  expect(await lookups.preparedQuery('other', 'dc1', '', SELECTION)).toBeUndefined();
  expect(asked[3]?.[1]).toEqual([':own', '', 'X-Consul-Token', 'secret', 'X-Forwarded-For', '192.0.2.1']);
});

test("Consul's null for the checks of a query's instance is an empty list", async () => {
  const Nodes = [{ Node: NODE, Service: { Service: 'db', Weights: { Passing: 3 } }, Checks: null }];
  const { lookups } = setUp({ [`${EXECUTE}&limit=8`]: { Service: 'db', Nodes } });
  expect((await lookups.preparedQuery('q', 'dc1', '', SELECTION)).nodes.map(srvWeight)).toEqual([3]);
});

test('reverse lookups work with and without the internal node dump', async () => {
  const withList = setUp({
    '/v1/catalog/nodes?stale&filter=Address == "10.0.0.1"': [NODE],
    '/v1/internal/ui/nodes?stale&filter=Services.Address == "10.0.0.9"': [
      {
        Services: [
          { Service: 'x', Address: '1.1.1.1' },
          { Service: 'web', Address: '10.0.0.9' },
        ],
      },
    ],
  });
  expect(await withList.lookups.nodeByAddress('10.0.0.1')).toEqual(NODE);
  expect(await withList.lookups.serviceByAddress('10.0.0.9')).toBe('web');
  const without = setUp({
    '/v1/catalog/services?stale': { b: [], a: [] },
    '/v1/catalog/service/a?stale&filter=ServiceAddress == "10.0.0.9"': [],
    '/v1/catalog/service/b?stale&filter=ServiceAddress == "10.0.0.9"': [{ ServiceName: 'b' }],
  });
  expect(await without.lookups.serviceByAddress('10.0.0.9')).toBe('b');
});

test('distinguishes an unknown datacenter from a failure', async () => {
  const { lookups } = setUp({
    '/v1/catalog/node/n1?stale&dc=dc9': 'No path to datacenter',
    '/v1/catalog/node/n1?stale&dc=dc1': 'No cluster leader',
  });
  await expect(lookups.node('n1', 'dc9')).rejects.toMatchObject({ code: 'no-path-to-datacenter' });
  await expect(lookups.node('n1', 'dc1')).rejects.toMatchObject({ code: 'internal' });
});

test('a reverse lookup skips service names that no URL can address', async () => {
  const query = 'stale&filter=ServiceAddress == "10.0.0.9"';
  const { lookups } = setUp({
    '/v1/catalog/services?stale': { 'a//b': [], 'a\ud800': [], web: [] },
    [`/v1/catalog/service/a//b?${query}`]: 'unclean path',
    [`/v1/catalog/service/web?${query}`]: [{ ServiceName: 'web' }],
  });
  expect(await lookups.serviceByAddress('10.0.0.9')).toBe('web');
});

test('asks for more instances of a prepared query only if the first ones do not fill the answer', async () => {
  const instance = (Address: string) => ({
    Node: { ...NODE, Address },
    Service: { Address: '' },
    Checks: [],
  });
  const v4 = Array.from({ length: 8 }, (_, n) => instance(`10.0.0.${n}`));
  const v6 = Array.from({ length: 8 }, (_, n) => instance(`2001:db8::${n}`));
  for (const [first, reads] of [
    [v4, 1],
    [v6, 2],
    [v4.map(() => v4[0]), 2],
  ] as const) {
    const { asked, lookups } = setUp({
      [`${EXECUTE}&limit=8`]: { Nodes: first },
      [`${EXECUTE}&limit=256`]: { Nodes: [...v6, ...v4] },
    });
    expect((await lookups.preparedQuery('q', 'dc1', '', SELECTION)).nodes).toHaveLength(8 * reads);
    expect(asked).toHaveLength(reads);
  }
});
