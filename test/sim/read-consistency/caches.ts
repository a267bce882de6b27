/** The response caches that docs/internals/caches.md lists, and the places in the source where each has a hit. */

import { readFileSync } from 'node:fs';

export type Driver = 'simulator' | 'processes';

export interface HitCounter {
  readonly name: string;
  /** The first words of the cache's row in the table. A row may describe several caches. */
  readonly row: string;
  /** The driver that must produce a hit. */
  readonly driver: Driver;
  readonly file: string;
  /** The start of the statement that precedes a hit if the expression `when` is true. */
  readonly before: string;
  readonly when: string;
}

/** The first cells, without links, of the table's rows under the headings that end in `responses`. */
export function documentedCaches(): string[] {
  const page = readFileSync(new URL('../../../docs/internals/caches.md', import.meta.url), 'utf8');
  const rows: string[] = [];
  let heading = '';
  for (const [, cell = ''] of page.matchAll(/^\| (.+?) \|/gm)) {
    if (cell.startsWith('**')) heading = cell;
    else if (heading.endsWith('responses**')) rows.push(cell.replace(/\[(.+?)\]\(.+?\)/g, '$1'));
  }
  return rows;
}

function counter(name: string, row: string, driver: Driver, [file, before, when]: Place): HitCounter {
  return { name, row, driver, file, before, when };
}

type Place = readonly [file: string, before: string, when: string];

export const HIT_COUNTERS: readonly HitCounter[] = [
  counter('coalescing', 'Request coalescing', 'simulator', [
    'gateway/cache/coalesce.ts',
    'distribute(response, served, request',
    'served.length > 1',
  ]),
  counter('views', 'Views', 'simulator', ['gateway/cache/read-caches.ts', 'keep(request, viewed);', 'true']),
  counter('held views', 'Views', 'simulator', [
    'gateway/cache/read-caches.ts',
    'discoveryFallback.keep(request, held);',
    'true',
  ]),
  counter('confirmed views', 'Conditional reads', 'processes', [
    'node/http/respond.ts',
    'if (digest === known)',
    'digest === known',
  ]),
  counter('stale-if-error', 'Stale-if-error', 'simulator', [
    'gateway/cache/last-known-good.ts',
    'if (!head.isList) return markedStale(',
    'true',
  ]),
  counter('change feeds', 'Change feeds', 'simulator', [
    'gateway/routes/watch/changes.ts',
    'feed.users++;',
    'feed.isLive',
  ]),
  counter('parsed lookups', 'Parsed DNS lookups', 'simulator', [
    'gateway/cache/dns-lookups.ts',
    'return entry.value;',
    'isUnchanged',
  ]),
  counter('targets', 'Rendered Prometheus targets', 'simulator', [
    'gateway/routes/prometheus/service-discovery.ts',
    'const found = cached.get(key)',
    'cached.has(key)',
  ]),
  counter('health metrics', 'Rendered health metrics', 'simulator', [
    'gateway/routes/prometheus/health-metrics.ts',
    'const text = cached.get(key)',
    'cached.has(key)',
  ]),
  counter('peer counts', 'Raft peer counts', 'simulator', [
    'gateway/routes/prometheus/health-metrics.ts',
    'const last = known.get(datacenter);',
    'clock.monotonicMs() < known.get(datacenter)?.untilMs',
  ]),
  counter('query results', 'Query results', 'simulator', [
    'node/server/reads/read-cache.ts',
    'return this.#refresh(cached);',
    '!cached.isOutdated',
  ]),
  counter('cached responses', '`?cached` responses', 'simulator', [
    'node/http/cached-read.ts',
    'const age = String(',
    'found.isHit',
  ]),
  counter('followed reads', 'Frequent stale reads', 'simulator', [
    'node/rpc/followed-reads.ts',
    'return followed as',
    'followed !== undefined',
  ]),
  counter('service records', 'Rendered DNS records', 'simulator', [
    'shared/dns/resolver-context.ts',
    'if (cached !== undefined) return cached.update(entries);',
    'cached !== undefined',
  ]),
  counter('node records', 'Rendered DNS records', 'simulator', [
    'shared/dns/resolver-context.ts',
    'return this.#nodes.get(node)?.get(type);',
    'this.#nodes.get(node)?.has(type)',
  ]),
  counter('node addresses', 'Reverse DNS indexes', 'simulator', [
    'node/agent/dns/lookups.ts',
    'const known = nodesByAddress.get(nodes)',
    'nodesByAddress.has(nodes)',
  ]),
  counter('service addresses', 'Reverse DNS indexes', 'simulator', [
    'node/state/catalog/dump-queries.ts',
    'if (known?.index === index) return',
    'known?.index === index',
  ]),
  counter('gzip bodies', 'Gzip bodies', 'processes', [
    'node/http/compression.ts',
    'if (cached !== undefined) return cached;',
    'cached !== undefined',
  ]),
  counter('digests', 'Gzip bodies and digests', 'processes', [
    'node/http/respond.ts',
    'const last = digests.get(body);',
    'digests.get(body)?.headers.join() === headers.join()',
  ]),
];
