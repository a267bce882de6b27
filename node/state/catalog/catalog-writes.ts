/** Applies the `register` and `deregister` commands to nodes, services and checks. */

import { ANY_KEY, keysHeldBy } from '../../../shared/catalog/meta-keys.ts';
import { instanceMetaProblem } from '../../../shared/catalog/metadata.ts';
import { isSameData } from '../../../shared/collections/same-data.ts';
import { isOrchestrated } from '../../../shared/instances/unmanaged.ts';
import type { DeregisterRequest, Node, RegisterRequest } from '../../../shared/model/catalog.ts';
import { FINAL_REMOVAL_LEVEL, itemKey } from '../../../shared/model/final-removals.ts';
import type { Steps } from '../../lib/steps.ts';
import type { Change } from '../change.ts';
import {
  BULK_THRESHOLD,
  BULK_TOUCH_THRESHOLD,
  MISSING_NODE,
  MISSING_SERVICE,
  prefixed,
  prefixedSteps,
  Refusal,
} from '../change.ts';
import { clusterLevel } from '../cluster-level.ts';
import { compoundKey, keysUnder, nameKey } from '../collections/byte-text.ts';
import { changedContent, record } from '../history/history.ts';
import { replacementFields } from '../history/replacements.ts';
import type { NodeRecord } from '../records.ts';
import {
  CLUSTER,
  invalidateSession,
  invalidateSessionsOfCheck,
  isBulkInvalidation,
  sessionsOfCheck,
} from '../sessions/sessions.ts';
import { markRemoved, raiseNode, raiseTable } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';
import { captureEntry, captureNodeAddress } from '../undo/capture.ts';
import {
  admitRegistration,
  departuresFrom,
  recordDepartures,
  recordFinalRemoval,
  recordReturn,
  shareDepartures,
} from './absent-items.ts';
import type { CheckRegistration, ServiceRegistration } from './catalog-records.ts';
import { nodeRecord, serviceRecord } from './catalog-records.ts';
import {
  checksOn,
  deleteCheck,
  ensureCheck,
  recordEndedFailure,
  removeCheck,
  SERF_HEALTH,
} from './checks.ts';
import {
  announceSharing,
  currentParts,
  floatingOn,
  isPlacedCheck,
  placedHere,
  requirePlaced,
  storeFloating,
  withoutService,
} from './floating-records.ts';
import { withImpliedAddress } from './implied-address.ts';
import { raiseInstance } from './instance-changes.ts';
import { removeInstance, storeInstance, touchInstance } from './instances.ts';
import { newlySharing } from './shared-ids.ts';

/**
 * Writes a node, its service and its checks. Unchanged parts keep their indexes.
 *
 * @throws Refusal with Consul's message
 */
export function* register(change: Change, request: RegisterRequest): Steps<void> {
  const { tables } = change;
  if (request.Floating !== undefined) requirePlaced(tables, request.Node, request.Floating);
  if (request.UnlessFloating === true) requireNothingPlaced(tables, request.Node);
  const checks = checksIn(request);
  // This comes first, while a returning agent's departures show that the IDs were already shared.
  for (const { CheckID, Type } of checks) {
    const sharing = Type === 'ttl' ? newlySharing(tables, request.Node, CheckID) : undefined;
    if (sharing !== undefined) announceSharing(change, sharing);
  }
  admitRegistration(tables, request);
  yield* registerNode(change, request);
  const { Service: service } = request;
  if (service !== null && service !== undefined) {
    prefixed('failed inserting service: ', () => ensureService(change, request.Node, service));
  }
  for (const check of checks) {
    yield* ensureCheckOf(change, request.Node, check);
    yield;
  }
}

function checksIn(request: RegisterRequest): CheckRegistration[] {
  return [...(request.Checks ?? []), ...(request.Check ? [request.Check] : [])];
}

/** Whether the registration is large enough to need incremental apply. */
export function isBulkChange(tables: Tables, request: RegisterRequest): boolean {
  const nodeKey = nameKey(request.Node);
  // Renaming a node first removes it under its old name.
  const known = request.ID ? tables.nodesById.get(request.ID.toLowerCase()) : undefined;
  return (
    checksIn(request).length > BULK_THRESHOLD ||
    (changesNode(tables, request) && hasManyInstances(tables, nodeKey)) ||
    (known !== undefined && known.key !== nodeKey && isLargeNode(tables, known.node.Node)) ||
    checksIn(request).some((check) => isBulkCheckChange(tables, nodeKey, check, check.Status === 'critical'))
  );
}

/**
 * Whether changing the check affects enough records to need incremental apply.
 *
 * @param endsSessions whether the change invalidates dependent sessions
 */
export function isBulkCheckChange(
  tables: Tables,
  nodeKey: string,
  { CheckID, ServiceID }: Pick<CheckRegistration, 'CheckID' | 'ServiceID'>,
  endsSessions: boolean,
): boolean {
  return (
    (!ServiceID && hasManyInstances(tables, nodeKey)) ||
    (endsSessions && isBulkInvalidation(tables, sessionsOfCheck(tables, nodeKey, CheckID)))
  );
}

/** A node change touches every instance on the node. */
function hasManyInstances(tables: Tables, nodeKey: string): boolean {
  return tables.instances.hasMoreThan(BULK_TOUCH_THRESHOLD, keysUnder(nodeKey));
}

/**
 * Writes only the node.
 *
 * @throws Refusal
 */
export function registerNode(change: Change, request: RegisterRequest): Steps<void> {
  if (request.ID && change.tables.nodes.get(nameKey(request.Node)) === undefined)
    recordReturn(change, request.Node, request.ID);
  return prefixedSteps('failed inserting node: ', ensureNode(change, request));
}

/**
 * Removes a service with its checks, a check, or a whole node. Unknown targets are ignored.
 *
 * @throws Refusal before any change if `KeepFloating` is set and the node to remove hosts floating services
 */
export function* deregister(change: Change, request: Omit<DeregisterRequest, 'Datacenter'>): Steps<void> {
  const { tables } = change;
  const nodeKey = nameKey(request.Node);
  const keeps = request.KeepFloating === true;
  if (request.IsFinal === true) recordFinalRemoval(change, request);
  if (request.ServiceID) {
    if (keeps && placedHere(tables, nodeKey, request.ServiceID) !== undefined) return;
    yield* deleteService(change, nodeKey, request.ServiceID);
  } else if (request.CheckID) {
    const isPlaced = isPlacedCheck(tables, nodeKey, request.CheckID);
    if (keeps && isPlaced) return;
    yield* deleteCheck(change, nodeKey, request.CheckID);
    if (isPlaced) yield* invalidateSessionsOfCheck(change, CLUSTER, request.CheckID);
  } else {
    if (keeps) requireNothingPlaced(tables, request.Node);
    const isByLeader = (keeps || request.IsRequested === true) && clusterLevel(tables) >= FINAL_REMOVAL_LEVEL;
    const departures = isByLeader ? departuresFrom(change, nodeKey) : [];
    yield* deleteNode(change, nodeKey);
    recordDepartures(change, departures);
  }
}

/** Whether the deregistration is large enough to need incremental apply. */
export function isBulkRemoval(
  tables: Tables,
  { CheckID, Node: node, ServiceID }: Omit<DeregisterRequest, 'Datacenter'>,
): boolean {
  if (!ServiceID && !CheckID) return isLargeNode(tables, node);
  const nodeKey = nameKey(node);
  const checks = ServiceID
    ? (tables.instances.get(compoundKey(nodeKey, nameKey(ServiceID)))?.checks ?? [])
    : [tables.checks.get(compoundKey(nodeKey, nameKey(CheckID)))].filter((check) => check !== undefined);
  return (
    checks.length > BULK_THRESHOLD || checks.some((check) => isBulkCheckChange(tables, nodeKey, check, true))
  );
}

/** @throws Refusal if the node hosts floating services */
function requireNothingPlaced(tables: Tables, node: string): void {
  if (floatingOn(tables, nameKey(node)).length > 0)
    throw new Refusal(`node ${quoted(node)} still carries floating services`);
}

function* ensureCheckOf(change: Change, node: string, check: CheckRegistration): Steps<void> {
  if (check.Node !== node) {
    throw new Refusal(
      `Node '${check.Node}' for check '${check.CheckID}' doesn't match register request node '${node}'`,
    );
  }
  try {
    yield* ensureCheck(change, check);
  } catch (thrown) {
    if (!(thrown instanceof Refusal)) throw thrown;
    if (thrown.message === MISSING_SERVICE)
      throw new Refusal(`Unknown service ID '${check.ServiceID}' for check ID '${check.CheckID}'`);
    throw new Refusal(`failed inserting check: ${thrown.message} on node ${quoted(node)}`);
  }
}

/**
 * Writes a node if it has changed.
 *
 * @throws Refusal if another node has the name
 */
export function* ensureNode(change: Change, request: RegisterRequest): Steps<void> {
  const { tables, index } = change;
  const byName = tables.nodes.get(nameKey(request.Node));
  if (byName !== undefined && (request.SkipNodeUpdate || isSameNode(byName.node, request))) return;
  const existing = (yield* claimName(change, request)) ?? byName;
  const node = nodeRecord(request, { CreateIndex: existing?.node.CreateIndex ?? index, ModifyIndex: index });
  if (byName !== undefined && byName.node.Address !== node.Address)
    yield* captureNodeAddress(change, byName.key);
  if (byName !== undefined && byName.node.ID !== '') tables.nodesById.delete(byName.node.ID.toLowerCase());
  // Watchers know the instances under the previous spelling.
  if (byName !== undefined && byName.node.Node !== node.Node) yield* touchNode(change, byName.node.Node);
  storeNode(tables, { key: nameKey(node.Node), node, checks: byName?.checks ?? [] });
  raiseTable(tables, 'nodes', index);
  yield* touchNode(change, node.Node);
  const Detail = changedContent(change.tables, byName?.node, node);
  record(change, 'node', byName === undefined ? 'created' : 'changed', {
    Node: node.Node,
    Detail,
    Address: node.Address,
    FormerAddress: byName?.node.Address ?? '',
  });
}

/**
 * Makes sure that a node ID may use the name, and removes the node that had the ID under another name.
 *
 * @returns the record that the ID had until now
 */
function* claimName(change: Change, request: RegisterRequest): Steps<NodeRecord | undefined> {
  const { tables } = change;
  if (!request.ID) return undefined;
  const known = tables.nodesById.get(request.ID.toLowerCase());
  if (known === undefined) {
    prefixed(`Error while renaming Node ID: ${quoted(request.ID)}: `, () =>
      refuseReservedName(tables, request, true),
    );
    return undefined;
  }
  if (known.node.Node === request.Node) return known;
  prefixed(`Error while renaming Node ID: ${quoted(request.ID)} (${request.Address}): `, () =>
    refuseReservedName(tables, request, false),
  );
  // A change of case alone keeps the key, so its services stay; under another name they belong to the old node.
  if (known.key !== nameKey(request.Node)) yield* deleteNode(change, known.key);
  return known;
}

/** Only a live node reserves its name. A node with a critical or missing `serfHealth` check does not. */
function refuseReservedName(tables: Tables, request: RegisterRequest, mayTakeFromNoId: boolean): void {
  const holder = tables.nodes.get(nameKey(request.Node));
  if (holder === undefined || holder.node.ID.toLowerCase() === request.ID.toLowerCase()) return;
  const { node } = holder;
  const health = tables.checks.get(compoundKey(holder.key, SERF_HEALTH));
  const isAlive = health !== undefined && health.Status !== 'critical';
  if (!isAlive || (node.ID === '' && mayTakeFromNoId)) return;
  throw new Refusal(
    `Node name ${request.Node} is reserved by node ${node.ID} with name ${node.Node} (${node.Address})`,
  );
}

/** Stores a node record, which includes its checks, in the table and the ID index. */
export function storeNode(tables: Tables, record: NodeRecord): void {
  tables.nodes.set(record.key, record);
  if (record.node.ID !== '') tables.nodesById.set(record.node.ID.toLowerCase(), record);
}

/** Whether the registration changes the node itself. An omitted datacenter is not a change. */
export function changesNode(tables: Tables, request: RegisterRequest): boolean {
  const known = tables.nodes.get(nameKey(request.Node))?.node;
  if (known === undefined) return true;
  if (request.SkipNodeUpdate === true) return false;
  return !isSameNode(known, request.Datacenter ? request : { ...request, Datacenter: known.Datacenter });
}

const NO_LOCALITY = {};

function isSameNode(node: Node, request: RegisterRequest): boolean {
  return (
    node.ID === (request.ID ?? '') &&
    node.Node === request.Node &&
    node.Address === (request.Address ?? '') &&
    node.Datacenter === (request.Datacenter ?? '') &&
    isSameData(node.TaggedAddresses, request.TaggedAddresses ?? null) &&
    isSameData(node.Meta, request.NodeMeta ?? null) &&
    isSameData(node.Locality ?? NO_LOCALITY, request.Locality ?? NO_LOCALITY)
  );
}

/** Service results embed the node, so its services are touched too. */
function* touchNode(change: Change, name: string): Steps<void> {
  const { tables, watches, index } = change;
  raiseNode(tables, nameKey(name), index);
  watches.touch(topic.nodes);
  watches.touch(topic.node(name));
  yield* tables.instances.scanInSteps(keysUnder(nameKey(name)), (instance) => {
    raiseInstance(change, instance);
    touchInstance(change, instance.service);
  });
}

/**
 * Writes a service if it has changed.
 *
 * @throws Refusal if its node is unknown or its meta is invalid
 */
export function ensureService(change: Change, nodeName: string, registration: ServiceRegistration): void {
  const { tables, index } = change;
  const nodeKey = nameKey(nodeName);
  const existing = tables.instances.get(compoundKey(nodeKey, nameKey(registration.ID)));
  const admits = change.admitsMetaKeys ? ANY_KEY : keysHeldBy(existing?.service.Meta);
  const problem = instanceMetaProblem(registration.Meta ?? null, admits);
  if (problem !== undefined) {
    throw new Refusal(
      `Invalid Service Meta for node ${nodeName} and serviceID ${registration.ID}: ${problem}`,
    );
  }
  const node = tables.nodes.get(nodeKey);
  if (node === undefined) throw new Refusal(MISSING_NODE);
  if (registration.ID === '') throw new Refusal('failed inserting service: object missing primary index');
  const service = serviceRecord(registration, {
    CreateIndex: existing?.service.CreateIndex ?? index,
    ModifyIndex: index,
  });
  if (
    existing !== undefined &&
    isSameData({ ...existing.service, ModifyIndex: 0 }, { ...service, ModifyIndex: 0 })
  ) {
    return;
  }
  captureEntry(change, existing, false);
  storeInstance(change, { nodeKey: node.key, service, checks: existing?.checks ?? [] }, existing, nodeName);
  record(change, 'service', existing === undefined ? 'created' : 'changed', {
    Node: nodeName,
    Service: service.Service,
    ServiceID: service.ID,
    Detail: changedContent(change.tables, existing?.service, service),
    ...replacementFields(change, existing?.service, service, node.node.Address),
  });
}

/** Removes a service with its checks, and its floating placement if that is on this node. */
export function* deleteService(change: Change, nodeKey: string, serviceId: string): Steps<void> {
  const placed = placedHere(change.tables, nodeKey, serviceId);
  captureEntry(change, change.tables.instances.get(compoundKey(nodeKey, nameKey(serviceId))), true);
  const ids = placed === undefined ? [serviceId] : withoutService(change, placed, serviceId);
  for (const id of ids) yield* removeEntry(change, nodeKey, id);
}

/** Removes a service and its checks from the catalog without changing its placement. */
export function* removeEntry(change: Change, nodeKey: string, serviceId: string): Steps<void> {
  const { tables } = change;
  const instance = tables.instances.get(compoundKey(nodeKey, nameKey(serviceId)));
  if (instance === undefined) return;
  const node = tables.nodes.get(nodeKey);
  if (node === undefined) throw new Error('state: an instance without its node');
  // Remove the instance first, or each check removal would copy its check list.
  removeInstance(change, instance, node.node.Node);
  const Address = instance.service.Address || node.node.Address;
  for (const check of instance.checks) {
    yield* removeCheck(change, nodeKey, check);
    recordEndedFailure(change, check, Address);
  }
  const { ID: ServiceID, Service } = instance.service;
  shareDepartures(tables, itemKey('service', ServiceID));
  // An external monitor, such as consul-esm, removes failed instances with an ordinary request.
  const isMonitored = instance.checks.some(({ Definition }) => Definition.DeregisterCriticalServiceAfter);
  // HashiCorp's own integrations mark their instances this way.
  const isSynced =
    clusterLevel(tables) >= 8 &&
    ['kubernetes', 'nomad'].includes(instance.service.Meta?.['external-source'] ?? '');
  const IsRequested =
    !change.mayBeAutomatic && !isMonitored && !isSynced && !isOrchestrated(instance.service);
  record(change, 'service', 'deleted', { Node: node.node.Node, Service, ServiceID, Address, IsRequested });
}

/** Whether removing the node needs incremental apply. */
function isLargeNode(tables: Tables, node: string): boolean {
  const range = keysUnder(nameKey(node));
  return (
    tables.instances.hasMoreThan(BULK_THRESHOLD, range) ||
    tables.checks.hasMoreThan(BULK_THRESHOLD, range) ||
    isBulkInvalidation(tables, tables.sessionsByNode.values(range))
  );
}

/** Removes a node and all dependent records, if it exists. */
export function* deleteNode(change: Change, nodeKey: string): Steps<void> {
  const { tables, watches, index } = change;
  const existing = tables.nodes.get(nodeKey);
  if (existing === undefined) return;
  const name = existing.node.Node;
  // Floating services outlive the node and keep their last statuses until they are reassigned.
  // Every release stores them in ID order, which decides who is indexed under a shared check ID.
  for (const placed of floatingOn(tables, nodeKey).sort((a, b) => (nameKey(a.id) < nameKey(b.id) ? -1 : 1)))
    storeFloating(
      change,
      withImpliedAddress(tables, { ...placed, parts: currentParts(tables, placed) }, placed, true),
    );
  for (const instance of yield* tables.instances.valuesInSteps(keysUnder(nodeKey))) {
    captureEntry(change, instance, true);
    yield* removeEntry(change, nodeKey, instance.service.ID);
    yield;
  }
  // Remove the node before its checks, to avoid copying its check list.
  tables.nodes.delete(nodeKey);
  if (existing.node.ID !== '') tables.nodesById.delete(existing.node.ID.toLowerCase());
  for (const check of checksOn(tables, nodeKey)) {
    yield* removeCheck(change, nodeKey, check);
    recordEndedFailure(change, check, existing.node.Address);
    yield;
  }
  for (const { ID } of tables.sessionsByNode.values(keysUnder(nodeKey))) yield* invalidateSession(change, ID);
  if (tables.coordinates.delete(nodeKey) !== undefined) {
    raiseTable(tables, 'coordinates', index);
    watches.touch(topic.coordinates);
  }
  markRemoved(tables, nodeKey, index);
  raiseTable(tables, 'nodes', index);
  watches.touch(topic.nodes);
  watches.touch(topic.node(name));
  record(change, 'node', 'deleted', { Node: name, Address: existing.node.Address });
}

/** Approximates Go's %q for names and IDs. */
export function quoted(text: string): string {
  return JSON.stringify(text);
}
