/** Counts catalog and health queries by service, for the servers and for the caches in front of them. */

import { LazyList } from '../lib/lazy-list.ts';
import { defineCounterFamily } from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';
import {
  catalogServiceChanges,
  catalogServiceNodes,
  type HealthServiceArgs,
  healthServiceChanges,
  healthServiceNodes,
} from './endpoints.ts';

type ServiceQuery = Pick<HealthServiceArgs, 'kind' | 'service' | 'tags'>;

/** Counts successful reads. Ignores endpoints that do not list a service's instances. */
export type CountServiceQuery = (endpoint: string, args: unknown, isEmpty: boolean) => void;

function defineQueries(api: 'catalog' | 'health', kind: ServiceQuery['kind']) {
  const family = (name: string, what: string, ...labels: string[]) =>
    defineCounterFamily(`${api}.${kind}.${name}`, 'queries', `Queries like \`/v1/${api}/${kind}/\`${what}`, [
      'service',
      ...labels,
    ]);
  return {
    api,
    kind,
    query: family('query', api === 'health' && kind !== 'ingress' ? ', including DNS' : ''),
    notFound: family('not-found', ' that returned no instance'),
    tag: family('query-tag', ' with one tag', 'tag'),
    tags: family('query-tags', ' with one or more tags', 'tag'),
  };
}

const QUERIES = [
  defineQueries('catalog', 'service'),
  defineQueries('catalog', 'connect'),
  defineQueries('health', 'service'),
  defineQueries('health', 'connect'),
  defineQueries('health', 'ingress'),
];

export function serviceQueryCounter(metrics: Metrics): CountServiceQuery {
  const byKind = (wanted: 'catalog' | 'health') =>
    new Map(
      QUERIES.filter(({ api }) => api === wanted).map(({ kind, notFound, query, tag, tags }) => [
        kind,
        {
          query: metrics.family(query),
          notFound: metrics.family(notFound),
          tag: metrics.family(tag),
          tags: metrics.family(tags),
        },
      ]),
    );
  const [catalog, health] = [byKind('catalog'), byKind('health')];
  const byEndpoint = new Map<string, typeof catalog>([
    [catalogServiceNodes.name, catalog],
    [catalogServiceChanges.name, catalog],
    [healthServiceNodes.name, health],
    [healthServiceChanges.name, health],
  ]);
  return (endpoint, args, isEmpty) => {
    const kinds = byEndpoint.get(endpoint);
    if (kinds === undefined) return;
    // The endpoint's name fixes the type of its arguments.
    const { kind, service, tags } = args as ServiceQuery;
    const counters = kinds.get(kind);
    if (counters === undefined) return;
    counters.query.add(1, service);
    if (isEmpty) counters.notFound.add(1, service);
    if (tags.length === 1) counters.tag.add(1, service, tags[0]);
    if (tags.length > 0) counters.tags.add(1, service, tags.toSorted().join(','));
  };
}

/** Whether the value is an empty list, or the `InstanceChanges` that stand for one. */
export function isEmptyList(value: unknown): boolean {
  if (typeof value === 'object' && value !== null && 'Since' in value && 'Nodes' in value)
    return value.Since === 0 && isEmptyList(value.Nodes);
  return (value instanceof LazyList || Array.isArray(value)) && value.length === 0;
}
