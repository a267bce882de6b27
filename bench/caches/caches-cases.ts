/** Each response cache's workload, and the setting or patch that turns it off. */

import { TYPE_A, TYPE_PTR } from '../../shared/dns/record-types.ts';
import type { Edit } from '../../test/sim/bugs.ts';
import {
  addressSweeps,
  blockingQueries,
  lookups,
  reads,
  streams,
  type Workload,
} from './caches-workloads.ts';

export interface Case {
  /** That of the cache's hit counter in the read-consistency test, with hyphens. */
  readonly name: string;
  /** The member that takes the load. */
  readonly via: 'gateway' | 'client' | 'server';
  readonly workload: Workload;
  readonly off: {
    readonly edits?: readonly Edit[];
    readonly settings?: object;
    readonly gatewayEnv?: Readonly<Record<string, string>>;
  };
  /** Default: saving CPU time. */
  readonly purpose?: 'outages';
  /** Of all 100 services together. Default: 1000. */
  readonly instances?: number;
}

const HEALTH = '/v1/health/service/app-*?passing';
const SERVICE_LOOKUPS = lookups('app-*.service.consul', TYPE_A);
const NO_VIEWS = { gatewayEnv: { GATEWAY_VIEWS: '0' } };

/** A patch also removes the cost of storing an entry. */
export const CASES: readonly Case[] = [
  {
    name: 'coalescing',
    via: 'gateway',
    workload: blockingQueries,
    off: patch('gateway/cache/coalesce.ts', 'let key = !isShareable ?', 'let key = true ?'),
  },
  { name: 'views', via: 'gateway', workload: reads(`${HEALTH}&stale`), off: NO_VIEWS },
  { name: 'confirmed-views', via: 'gateway', workload: reads(HEALTH), off: NO_VIEWS },
  {
    name: 'stale-if-error',
    via: 'gateway',
    workload: reads(`${HEALTH}&stale`),
    off: { gatewayEnv: { GATEWAY_STALE_IF_ERROR: '0s' } },
    purpose: 'outages',
  },
  {
    name: 'change-feeds',
    via: 'gateway',
    workload: streams,
    off: patch('gateway/routes/watch/changes.ts', 'feeds.set(key, feed);', 'feeds.set(Symbol(), feed);'),
  },
  {
    name: 'parsed-lookups',
    via: 'gateway',
    workload: SERVICE_LOOKUPS,
    off: patch('gateway/cache/dns-lookups.ts', 'cache.set(target, entry);', ''),
  },
  {
    name: 'targets',
    via: 'gateway',
    workload: reads('/v1/prometheus/sd', { connections: 1 }),
    off: patch('gateway/routes/prometheus/service-discovery.ts', 'rendered.set(body, cached);', ''),
  },
  {
    name: 'health-metrics',
    via: 'gateway',
    workload: reads('/v1/prometheus/health', { connections: 1 }),
    off: patch('gateway/routes/prometheus/health-metrics.ts', 'rendered.set(dump.body, cached);', ''),
  },
  {
    name: 'peer-counts',
    via: 'gateway',
    workload: reads('/v1/prometheus/health', { connections: 1 }),
    off: patch('gateway/routes/prometheus/health-metrics.ts', 'known.set(', 'if (false) known.set('),
  },
  {
    name: 'query-results',
    via: 'server',
    workload: reads(HEALTH),
    off: patch(
      'node/server/reads/read-cache.ts',
      'found.result.topics.length > 0 &&',
      "found.result.topics.length > 0 && !key.startsWith('Health.') &&",
    ),
  },
  {
    name: 'cached-responses',
    via: 'client',
    workload: reads(`${HEALTH}&cached`),
    off: { settings: { http_config: { use_cache: false } } },
  },
  {
    name: 'followed-reads',
    via: 'client',
    workload: SERVICE_LOOKUPS,
    off: patch('node/rpc/followed-reads.ts', 'if (!endpoint.isFollowable) return', 'return'),
  },
  {
    name: 'service-records',
    via: 'server',
    workload: SERVICE_LOOKUPS,
    off: patch('shared/dns/resolver-context.ts', 'this.#samplers.set(result, forms);', ''),
  },
  {
    name: 'node-records',
    via: 'server',
    workload: lookups('host-*.node.consul', TYPE_A),
    off: patch('shared/dns/node-answer.ts', 'if (isCacheable)', 'if (false)'),
  },
  {
    name: 'node-addresses',
    instances: 5000,
    via: 'server',
    workload: lookups('12.*.0.10.in-addr.arpa', TYPE_PTR),
    off: patch(
      'node/agent/dns/lookups.ts',
      'const known =',
      'return nodes.find((node) => node.Address === address); const known =',
    ),
  },
  {
    name: 'service-addresses',
    via: 'server',
    workload: addressSweeps,
    off: patch(
      'node/state/catalog/dump-queries.ts',
      "const name = address === '' ? undefined : namesByAddress(tables).get(address);",
      `let name;
        for (const { service } of tables.instances.values())
          if (service.Address === address) { name = service.Service; break; }`,
    ),
  },
  {
    name: 'gzip-bodies',
    via: 'server',
    workload: reads(HEALTH, { encoding: 'gzip' }),
    off: patch('node/http/compression.ts', 'compressed.set(bytes, compact);', ''),
  },
  {
    name: 'digests',
    instances: 5000,
    via: 'gateway',
    workload: reads(HEALTH),
    off: patch('node/http/respond.ts', 'digests.set(body, { headers, digest });', ''),
  },
];

function patch(file: string, find: string, replace: string): Case['off'] {
  return { edits: [{ file, find, replace }] };
}
