/** Finds the instances matching a prepared query. The caller handles shuffling and failover. */

import { compareInstances, withChanges } from '../../../shared/catalog/instance-lists.ts';
import { isSameData } from '../../../shared/collections/same-data.ts';
import type { HealthEntry, Service } from '../../../shared/model/catalog.ts';
import type { PreparedQuery, QueryMatches, QueryService } from '../../../shared/model/prepared-query.ts';
import { mapInChunks, type Steps, sorted } from '../../lib/steps.ts';
import { hasMeta, instancesTopic, type ServiceKind } from '../catalog/catalog-queries.ts';
import { distancesFrom } from '../catalog/coordinates.ts';
import { serviceHealth } from '../catalog/health-queries.ts';
import { changedInstances, withOnlyInstances } from '../catalog/instance-changes.ts';
import type { QueryResult } from '../query-result.ts';
import { serviceIndex } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { type Topic, topic } from '../topics.ts';

/** Examining fewer instances takes a fraction of a millisecond. */
const MIN_DERIVED_INSTANCES = 256;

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
  earlier?: QueryResult<QueryMatches>,
): Steps<QueryResult<QueryMatches>> {
  const kind = service.Connect || isConnect ? 'connect' : 'service';
  const { nodes, basis } = yield* matchingInstances(tables, service, kind, earlier);
  const wanted = nearTo.near === '' ? service.Near : nearTo.near;
  const near = nearNode(tables, wanted, nearTo);
  const distances =
    near === '' ? undefined : yield* distancesFrom(tables, near, nodes, (entry) => entry.Node.Node);
  const topics: Topic[] = [topic.queries, instancesTopic(service.Service, kind)];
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
    basis,
    weightBytes: 512 + 128 * nodes.length,
  };
}

/** Of a large service, only the instances that have changed since the earlier result are examined. */
function* matchingInstances(
  tables: Tables,
  service: QueryService,
  kind: ServiceKind,
  earlier: QueryResult<QueryMatches> | undefined,
): Steps<{ nodes: readonly HealthEntry[]; basis: number | undefined }> {
  const name = service.Service;
  const changed =
    earlier?.basis !== undefined && isSameData(earlier.value.service, service)
      ? changedInstances(tables, name, earlier.basis)
      : undefined;
  const source = changed === undefined ? tables : withOnlyInstances(tables, changed);
  const health = yield* serviceHealth(source, name, kind, [], service.NodeMeta ?? {});
  const ignoredChecks = new Set(service.IgnoreCheckIDs);
  const isMatch = (entry: HealthEntry) =>
    !service.Peer &&
    isHealthyEnough(entry, service, ignoredChecks) &&
    hasServiceMeta(entry.Service, service) &&
    matchesTags(entry.Service, service);
  const found = yield* mapInChunks(health.value, (entries) => entries.filter(isMatch));
  const basis = serviceIndex(tables, name);
  if (earlier !== undefined && changed !== undefined)
    return { nodes: withChanges(earlier.value.nodes, changed, found).items, basis };
  if (kind !== 'service' || health.value.length < MIN_DERIVED_INSTANCES)
    return { nodes: found, basis: undefined };
  return { nodes: yield* sorted(found, compareInstances), basis };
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
