/** Bugs that the read-consistency test must find: a missed invalidation in each response cache, and past faults. */

import type { Edit } from '../bugs.ts';
import type { Driver } from './caches.ts';

export interface ReadBug {
  readonly name: string;
  /** The name of the cache's hit counter. Undefined for a past fault. */
  readonly cache: string | undefined;
  readonly driver: Driver;
  /** The episode that is repeated until the bug shows. */
  readonly episode: string;
  /** Matches the exit, mode and read of the readers that must expose it. A run with the bug omits the others. */
  readonly caughtBy: RegExp;
  readonly edits: readonly Edit[];
}

type Change = readonly [file: string, find: string, replace: string];

const bugsOf =
  (driver: Driver, episode = 'changes') =>
  (name: string, cache: string | undefined, caughtBy: RegExp, ...changes: readonly Change[]): ReadBug => ({
    name,
    cache,
    driver,
    episode,
    caughtBy,
    edits: changes.map(([file, find, replace]) => ({ file, find, replace })),
  });

const simulated = bugsOf('simulator');
const real = bugsOf('processes');

const HEALTH_METRICS = 'gateway/routes/prometheus/health-metrics.ts';
const DISCOVERY = 'gateway/routes/prometheus/service-discovery.ts';
const LEADER_CONTACT = 'gateway/upstream/leader-contact.ts';
const RECORDS = 'shared/dns/resolver-context.ts';

export const BUGS: readonly ReadBug[] = [
  simulated(
    'late-caller-joins',
    'coalescing',
    /gateway (default|consistent) /,
    [
      'gateway/cache/coalesce.ts',
      'if (known !== undefined) return join(known, request, clock);',
      `if (known !== undefined && blocking === undefined) return known.first;
    if (known !== undefined) return join(known, request, clock);`,
    ],
    ['gateway/cache/coalesce.ts', 'return lead(flight);', 'return (flight.first = lead(flight));'],
  ),
  simulated('view-not-updated', 'views', /gateway stale /, [
    'gateway/cache/views.ts',
    'view.state = stateOf(response, before,',
    'view.state = stateOf({ ...response, body: before ?? response.body }, before,',
  ]),
  real('digest-ignores-body', 'confirmed views', /gateway (default|consistent) /, [
    'node/http/respond.ts',
    "start + hash('sha256', body, 'base64url')",
    "'constant'",
  ]),
  bugsOf('simulator', 'outage')('stored-response-not-replaced', 'stale-if-error', /gateway stale /, [
    'gateway/cache/last-known-good.ts',
    'const REWRITE_MS = 1000;',
    'const REWRITE_MS = 3_600_000;',
  ]),
  simulated('feed-not-updated', 'change feeds', /gateway streamed/, [
    'gateway/routes/watch/feed.ts',
    'this.history.apply(index, update);',
    'if (needsWhole) this.history.apply(index, update);',
  ]),
  simulated('lookup-not-compared', 'parsed lookups', /gateway dns /, [
    'gateway/cache/dns-lookups.ts',
    ' && isSameBody(cached.body, response.body)',
    '',
  ]),
  simulated(
    'targets-outlive-body',
    'targets',
    /gateway scrape \/v1\/prometheus\/sd/,
    [DISCOVERY, 'rendered.get(body)', 'rendered.get(rendered)'],
    [DISCOVERY, 'rendered.set(body,', 'rendered.set(rendered,'],
  ),
  simulated(
    'metrics-outlive-body',
    'health metrics',
    /gateway scrape \/v1\/prometheus\/health/,
    [HEALTH_METRICS, 'rendered.get(dump.body)', 'rendered.get(rendered)'],
    [HEALTH_METRICS, 'rendered.set(dump.body,', 'rendered.set(rendered,'],
  ),
  bugsOf('simulator', 'server-loss')(
    'peer-count-never-expires',
    'peer counts',
    /gateway scrape \/v1\/prometheus\/health/,
    [HEALTH_METRICS, 'const PEERS_TTL_MS = 60_000;', 'const PEERS_TTL_MS = Infinity;'],
  ),
  simulated(
    'result-not-evicted',
    'query results',
    /(default|consistent|stale) \/v1\/(kv|session|config|query|acl)/,
    [
      'node/server/reads/read-cache.ts',
      '    if (entry.waiters.size === 0) {\n      this.#evict(entry);',
      '    if (entry.waiters.size === 0) {\n      if (/^(Catalog|Health|Floating|ACL)/.test(entry.key)) this.#evict(entry);',
    ],
  ),
  simulated('cached-response-not-refreshed', 'cached responses', / cached /, [
    'node/http/cached-read.ts',
    'toCacheable(await fetch({ ...plain, ...blocking }))',
    'blocking ? new Promise(() => {}) : toCacheable(await fetch(plain))',
  ]),
  simulated('followed-read-not-refreshed', 'followed reads', /client\d dns /, [
    'node/rpc/followed-reads.ts',
    'fetch({ ...options, ...blocking })',
    'blocking ? new Promise(() => {}) : fetch(options)',
  ]),
  simulated(
    'service-records-outlive-result',
    'service records',
    / dns /,
    [RECORDS, 'const result = lineageOf(entries) ?? entries;', 'const result = this;'],
    [RECORDS, 'cached.update(entries)', 'cached'],
  ),
  simulated(
    'node-records-outlive-result',
    'node records',
    / dns \S+\.node\./,
    [RECORDS, '#nodes = new WeakMap', '#nodes = new Map'],
    [RECORDS, 'return this.#nodes.get(node)?', 'return this.#nodes.get(node.Node)?'],
    [RECORDS, 'this.#nodes.set(node,', 'this.#nodes.set(node.Node,'],
  ),
  simulated(
    'node-index-not-rebuilt',
    'node addresses',
    / dns \S+\.arpa/,
    ['node/agent/dns/lookups.ts', 'nodesByAddress.get(nodes) ??', 'nodesByAddress.get(options) ??'],
    ['node/agent/dns/lookups.ts', 'nodesByAddress.set(nodes,', 'nodesByAddress.set(options,'],
  ),
  simulated('service-index-not-rebuilt', 'service addresses', / dns \S+\.arpa/, [
    'node/state/catalog/dump-queries.ts',
    'if (known?.index === index) return',
    'if (known !== undefined) return',
  ]),
  real(
    'gzip-outlives-body',
    'gzip bodies',
    /server\d default /,
    ['node/http/compression.ts', 'compressed = new WeakMap', 'compressed = new Map'],
    ['node/http/compression.ts', 'compressed.get(bytes)', 'compressed.get(bytes.length)'],
    ['node/http/compression.ts', 'compressed.set(bytes, compact)', 'compressed.set(bytes.length, compact)'],
  ),
  simulated('frozen-prepared-query', undefined, /^client\d dns \S+\.query\./m, [
    'node/rpc/followed-reads.ts',
    'if (!endpoint.isFollowable) return undefined;',
    '',
  ]),
  bugsOf('simulator', 'leader-link')(
    'gateway-keeps-leaderless-server',
    undefined,
    /gateway dns /,
    [LEADER_CONTACT, 'if (!reported && reports.delete(other)) avoid(other);', ';'],
    [LEADER_CONTACT, 'return mayBeOutdated &&', 'return false &&'],
  ),
];
