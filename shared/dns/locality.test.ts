import { expect, it } from 'vitest';
import { DEFAULT_DNS_CONFIG, type DnsConfig } from './config.ts';
import { missingLocalityWarning } from './locality.ts';
import type { DnsResolver } from './resolver.ts';
import { resolverOf } from './testing/example-catalog.ts';
import { buildQuery, FakeCatalog, sendQuery } from './testing/fake-catalog.ts';

const NODES = {
  near: { Region: 'eu', Zone: '1' },
  regional: { Region: 'eu', Zone: '2' },
  abroad: { Region: 'us', Zone: '1' },
  unplaced: {},
};

/** Creates one instance per node, whose port is 1 to 4 in the order of `NODES`. */
function catalogWith(statuses: Readonly<Record<string, string>> = {}): FakeCatalog {
  const catalog = new FakeCatalog();
  for (const [i, [name, locality]] of Object.entries(NODES).entries())
    catalog.addNode({ name, address: `10.0.0.${i + 1}`, locality }).addInstance({
      node: name,
      service: 'web',
      port: i + 1,
      tags: [name],
      checks: [statuses[name] ?? 'passing'],
    });
  return catalog;
}

function at(region: string, zone: string): Partial<DnsConfig> {
  return { localityAwareLookup: 'always', locality: { region, zone } };
}

async function ports(resolver: DnsResolver, name = 'web.service.consul'): Promise<number[]> {
  const { answers } = await sendQuery(resolver, name, 'SRV', { udpSize: 4096 });
  return answers.map((answer) => Number(answer.split(' ').at(-2))).sort();
}

it.each([
  ['its zone', at('eu', '1'), {}, [1]],
  ['its zone despite a warning', at('eu', '1'), { near: 'warning' }, [1]],
  ['its region under only_passing', { ...at('eu', '1'), onlyPassing: true }, { near: 'warning' }, [2]],
  ['its region', at('eu', '1'), { near: 'critical' }, [2]],
  ['anywhere', at('eu', '1'), { near: 'critical', regional: 'critical' }, [3, 4]],
  ['its region if it has no zone', at('eu', ''), {}, [1, 2]],
  ['every zone of that name if it has no region', at('', '1'), {}, [1, 3]],
  ['anywhere if it has no locality', at('', ''), {}, [1, 2, 3, 4]],
  ['anywhere by default', { locality: { region: 'eu', zone: '1' } }, {}, [1, 2, 3, 4]],
])('answers from %s', async (_, config, statuses, expected) => {
  expect(await ports(resolverOf(catalogWith(statuses), config))).toEqual(expected);
});

it("prefers an instance's own locality to its node's", async () => {
  const catalog = catalogWith()
    .addInstance({ node: 'abroad', service: 'web', id: 'in', port: 5, locality: NODES.near })
    .addInstance({ node: 'near', service: 'web', id: 'out', port: 6, locality: { Region: 'us' } });
  expect(await ports(resolverOf(catalog, at('eu', '1')))).toEqual([1, 5]);
});

it('applies tags, port names and the address family first', async () => {
  const admin = [{ Name: 'admin', Port: 7, Default: true }];
  const v6 = { node: 'abroad', service: 'web', id: 'v6', address: '2001:db8::1', ports: admin };
  const resolver = resolverOf(catalogWith().addInstance(v6), at('eu', '1'));
  expect(await ports(resolver, 'abroad.web.service.consul')).toEqual([3]);
  expect(await ports(resolver, 'web.service.admin.port.consul')).toEqual([7]);
  const answers = async (type: string) => (await sendQuery(resolver, 'web.service.consul', type)).answers;
  expect(await answers('AAAA')).toEqual(['web.service.consul. 0 AAAA 2001:db8::1']);
  expect(await answers('A')).toEqual(['web.service.consul. 0 A 10.0.0.1']);
});

it('narrows the result of a prepared query', async () => {
  const catalog = catalogWith();
  const nodes = catalog.service({ service: 'web', tag: undefined, kind: 'service', datacenter: 'dc1' });
  catalog.queries.set('q', { service: 'web', datacenter: 'dc1', nodes, ttl: '' });
  expect(await ports(resolverOf(catalog, at('eu', '2')), 'q.query.consul')).toEqual([2]);
});

it('follows a reload, and keeps zone-aware answers out of shared caches', async () => {
  const resolver = resolverOf(catalogWith());
  const state = async () => [
    await ports(resolver),
    resolver.dependsOnClient(buildQuery('web.service.consul', 'A')),
  ];
  expect(await state()).toEqual([[1, 2, 3, 4], false]);
  resolver.reconfigure({ ...DEFAULT_DNS_CONFIG, ...at('us', '1') });
  expect(await state()).toEqual([[3], true]);
});

it('warns if the setting cannot take effect', () => {
  const warning = (config: Partial<DnsConfig>) =>
    missingLocalityWarning({ ...DEFAULT_DNS_CONFIG, ...config }, 'a zone');
  expect([warning({}), warning(at('eu', '')), warning(at('', ''))]).toEqual([
    undefined,
    undefined,
    'locality_aware_lookup has no effect without a zone',
  ]);
});
