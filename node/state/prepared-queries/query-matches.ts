/** Finds the instances matching a prepared query. The caller handles shuffling and failover. */

import type { HealthEntry, Service } from '../../../shared/model/catalog.ts';
import type { PreparedQuery, QueryMatches, QueryService } from '../../../shared/model/prepared-query.ts';
import { mapInChunks, type Steps } from '../../lib/steps.ts';
import { hasMeta } from '../catalog/catalog-queries.ts';
import { distancesFrom } from '../catalog/coordinates.ts';
import { serviceHealth } from '../catalog/health-queries.ts';
import type { QueryResult } from '../query-result.ts';
import type { Tables } from '../tables.ts';
import { type Topic, topic } from '../topics.ts';

export interface NearTo {
  /** The request's `near` parameter: a node name, `_ip` or ''. */
  readonly near: string;
  /** The node that `_agent` resolves to. */
  readonly agentNode: string;
  /** The address that `_ip` resolves to, or '' if unknown. */
  readonly sourceAddress: string;
}

/**
 * Returns the instances that pass the query's health and other filters, with their distance ranks. The index
 * is always 1.
 */
export function* queryMatches(
  tables: Tables,
  service: QueryService,
  dns: PreparedQuery['DNS'],
  isConnect: boolean,
  nearTo: NearTo,
): Steps<QueryResult<QueryMatches>> {
  const kind = service.Connect || isConnect ? 'connect' : 'service';
  const health = yield* serviceHealth(tables, service.Service, kind, [], service.NodeMeta ?? {});
  const ignoredChecks = new Set(service.IgnoreCheckIDs);
  const isMatch = (entry: HealthEntry) =>
    !service.Peer &&
    isHealthyEnough(entry, service, ignoredChecks) &&
    hasServiceMeta(entry.Service, service) &&
    matchesTags(entry.Service, service);
  const nodes = yield* mapInChunks(health.value, (entries) => entries.filter(isMatch));
  const wanted = nearTo.near === '' ? service.Near : nearTo.near;
  const near = nearNode(tables, wanted, nearTo);
  const distances =
    near === '' ? undefined : yield* distancesFrom(tables, near, nodes, (entry) => entry.Node.Node);
  const topics: Topic[] = [topic.queries, ...health.topics];
  if (near !== '') topics.push(topic.coordinates);
  if (wanted === '_ip') topics.push(topic.nodes);
  return {
    value: {
      service,
      dns,
      nodes,
      ranks: distances === undefined ? null : ranked(distances),
      near,
      wantsSource: wanted === '_ip' && nearTo.sourceAddress === '',
    },
    indexOf: () => 1,
    topics,
    weightBytes: 512 + 128 * nodes.length,
  };
}

function isHealthyEnough(
  { Checks: checks }: HealthEntry,
  service: QueryService,
  ignoredChecks: ReadonlySet<string>,
): boolean {
  return checks.every(
    ({ CheckID: id, Status: status }) =>
      ignoredChecks.has(id) || status === 'passing' || (status !== 'critical' && !service.OnlyPassing),
  );
}

function hasServiceMeta({ Meta: meta }: Service, { ServiceMeta: wanted }: QueryService): boolean {
  return wanted === null || hasMeta({ Meta: meta }, wanted);
}

function matchesTags({ Tags: tags }: Service, { Tags: wanted }: QueryService): boolean {
  if (wanted === null || wanted.length === 0) return true;
  const present = new Set(tags?.map((tag) => tag.toLowerCase()));
  return wanted.every((tag) =>
    tag.startsWith('!') ? !present.has(tag.slice(1).toLowerCase()) : present.has(tag.toLowerCase()),
  );
}

function nearNode(tables: Tables, wanted: string, { agentNode, sourceAddress }: NearTo): string {
  if (wanted === '_agent') return agentNode;
  if (wanted !== '_ip') return wanted;
  if (sourceAddress === '') return '';
  return tables.nodes.values().find(({ node }) => node.Address === sourceAddress)?.node.Node ?? '';
}

/** Ranks distances in ascending order. Equal distances share a rank. */
function ranked(distances: readonly number[]): number[] {
  const ascending = [...new Set(distances)].sort((a, b) => (a === b ? 0 : a - b));
  const rankOf = new Map(ascending.map((distance, rank) => [distance, rank]));
  return distances.map((distance) => rankOf.get(distance) ?? 0);
}
