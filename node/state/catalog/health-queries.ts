/** Reads of health: checks by node, service and state, and instances with their checks. */

import type { HealthCheck, HealthEntry, ServiceNode } from '../../../shared/model/catalog.ts';
import type { Steps } from '../../lib/steps.ts';
import { clusterLevel } from '../cluster-level.ts';
import { keysUnder, nameKey } from '../collections/byte-text.ts';
import { ALL, type KeyRange, type OrderedMap } from '../collections/ordered-map.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { InstanceRecord, NodeRecord } from '../records.ts';
import type { Tables } from '../tables.ts';
import { type Topic, topic } from '../topics.ts';
import type { NodeMeta, ServiceKind } from './catalog-queries.ts';
import { flatService, hasMeta, instancesIndex, instancesOf, instancesTopic } from './catalog-queries.ts';
import { checksOn, PASSING, passes } from './checks.ts';
import { isAddressless, placedHere } from './floating-records.ts';

/** All checks on a node, ordered by check ID. */
export function nodeChecks(tables: Tables, node: string): QueryResult<HealthCheck[]> {
  const checks = checksOn(tables, nameKey(node));
  return resultFrom(['checks'], [topic.nodeChecks(node)], checks, 8 * checks.length);
}

/** Checks of a service's instances, those of their nodes not included, ordered by node and check ID. */
export function serviceChecks(
  tables: Tables,
  service: string,
  nodeMeta: NodeMeta,
): Steps<QueryResult<HealthCheck[]>> {
  const range = keysUnder(nameKey(service));
  return scanChecks(tables, tables.checksByService, range, topic.serviceChecks(service), nodeMeta);
}

/** Checks in a state (case-insensitive), or all checks for `any`, ordered by node and check ID. */
export function checksInState(
  tables: Tables,
  state: string,
  nodeMeta: NodeMeta,
): Steps<QueryResult<HealthCheck[]>> {
  const stateTopic = topic.checksInState(state);
  if (state === 'any') return scanChecks(tables, tables.checks, ALL, stateTopic, nodeMeta);
  const key = nameKey(state);
  return key === PASSING
    ? scanChecks(tables, tables.checks, ALL, stateTopic, nodeMeta, passes)
    : scanChecks(tables, tables.checksNotPassing, keysUnder(key), stateTopic, nodeMeta);
}

/**
 * A service's instances with their node and checks (node checks first), ordered by node and service ID.
 *
 * @param tags required tags, case-insensitive
 */
export function* serviceHealth(
  tables: Tables,
  service: string,
  kind: ServiceKind,
  tags: readonly string[],
  nodeMeta: NodeMeta,
): Steps<QueryResult<HealthEntry[]>> {
  // Below this level, a change of the mark raises no index, and the other servers may not know it.
  const marksAddressless = clusterLevel(tables) >= 11;
  const value = yield* instancesOf(tables, service, kind, tags, nodeMeta, (node, instance) => {
    const entry = healthEntry(node, instance);
    const { nodeKey, service: own } = instance;
    return marksAddressless && isAddressless(own) && placedHere(tables, nodeKey, own.ID)
      ? { ...entry, HasNoAddress: true }
      : entry;
  });
  return {
    value,
    indexOf: instancesIndex(service, kind, 'health'),
    topics: [instancesTopic(service, kind)],
    weightBytes: 120 * value.length,
  };
}

/** `serviceNodes`, with only the instances whose checks all pass. */
export function* passingServiceNodes(
  tables: Tables,
  service: string,
  kind: ServiceKind,
  tags: readonly string[],
  nodeMeta: NodeMeta,
): Steps<QueryResult<ServiceNode[]>> {
  const found = yield* instancesOf(tables, service, kind, tags, nodeMeta, (node, instance) =>
    isPassing(healthEntry(node, instance)) ? flatService(node.node, instance.service) : undefined,
  );
  const value = found.filter((each) => each !== undefined);
  return {
    value,
    indexOf: instancesIndex(service, kind, 'health'),
    topics: [instancesTopic(service, kind)],
    weightBytes: 320 * value.length,
  };
}

export function healthEntry(node: NodeRecord, { checks, service }: InstanceRecord): HealthEntry {
  return { Node: node.node, Service: service, Checks: joinedChecks(node.checks, checks) };
}

/**
 * Concatenates node and instance checks. If one list is empty the other is reused, since results are never
 * mutated.
 */
export function joinedChecks(nodeChecks: HealthCheck[], instanceChecks: HealthCheck[]): HealthCheck[] {
  if (nodeChecks.length === 0) return instanceChecks;
  return instanceChecks.length === 0 ? nodeChecks : [...nodeChecks, ...instanceChecks];
}

/** Whether every check of the instance passes; a warning doesn't. */
export function isPassing(entry: HealthEntry): boolean {
  return entry.Checks.every((check) => check.Status === 'passing');
}

/**
 * Scans checks on nodes matching `nodeMeta`. With a meta filter, the result also depends on the nodes table.
 */
function* scanChecks(
  tables: Tables,
  table: OrderedMap<HealthCheck>,
  range: KeyRange,
  watched: Topic,
  nodeMeta: NodeMeta,
  matches: (check: HealthCheck) => boolean = () => true,
): Steps<QueryResult<HealthCheck[]>> {
  const found: HealthCheck[] = [];
  const isAny = Object.keys(nodeMeta).length === 0;
  yield* table.scanInSteps(range, (check) => {
    if (!matches(check)) return;
    const node = isAny ? undefined : tables.nodes.get(nameKey(check.Node))?.node;
    if (isAny || (node !== undefined && hasMeta(node, nodeMeta))) found.push(check);
  });
  return isAny
    ? resultFrom(['checks'], [watched], found, 8 * found.length)
    : resultFrom(['nodes', 'checks'], [watched, topic.nodes], found, 8 * found.length);
}
