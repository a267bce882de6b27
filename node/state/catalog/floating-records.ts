/** Stores and indexes the placements of floating services on nodes. */

import { isSameData } from '../../../shared/collections/same-data.ts';
import {
  type FloatingFence,
  type HealthCheck,
  NO_INDEXES,
  type RegisterRequest,
  type Service,
} from '../../../shared/model/catalog.ts';
import { itemKey } from '../../../shared/model/final-removals.ts';
import type {
  FloatingPart,
  FloatingPlace,
  FloatingResult,
  HeldInstance,
  Holders,
  ListedPlace,
  PlacedService,
  PlacementChanges,
  PlacementTotals,
} from '../../../shared/model/floating.ts';
import { NOT_PLACED } from '../../../shared/model/floating.ts';
import { GOSSIP_CHECK_ID, LEFT_BEHIND, PLACEHOLDER_CHECK } from '../../../shared/model/instance-state.ts';
import { FINISHED } from '../../../shared/model/migration.ts';
import { TIMED_MAINTENANCE_LEVEL } from '../../../shared/model/timed-maintenance.ts';
import { runToCompletion } from '../../lib/steps.ts';
import type { Change } from '../change.ts';
import { Refusal } from '../change.ts';
import { clusterLevel } from '../cluster-level.ts';
import { byteText, compoundKey, keysUnder, nameKey } from '../collections/byte-text.ts';
import { internDeep } from '../collections/interning.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { FloatingRecord } from '../records.ts';
import { CLUSTER, invalidateSessionsOfCheck } from '../sessions/sessions.ts';
import { raiseSharing, raiseTable, restoredIndex, sharingIndex } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';
import { captureFloating } from '../undo/capture.ts';
import { addRevision } from '../undo/revisions.ts';
import { departuresOf } from './absent-items.ts';
import { serviceRecord } from './catalog-records.ts';
import { raiseInstance } from './instance-changes.ts';
import { touchHealth } from './instances.ts';
import { sharedChecksOf, sharesServiceId } from './shared-ids.ts';

const NO_PLACEMENTS: PlacementTotals = { count: 0, generationSum: 0 };
const MAX_SCANNED_CHECKS = 16;
/** The IDs in each longer list of checks, because a request may ask for every one of them. */
const checkKeys = new WeakMap<FloatingPart['checks'], ReadonlySet<string>>();

/** Replaces the record with the same ID and notifies its old and new assigned agent. */
export function storeFloating(change: Change, record: FloatingRecord): void {
  const before = change.tables.floating.get(nameKey(record.id));
  if (before === undefined) indexFloating(change.tables, record);
  else replaceFloating(change.tables, before, record);
  touch(change, record);
  if (before === undefined) touchAddressless(change, record);
  else {
    touch(change, before);
    endSessionsOfGone(change, before);
  }
}

/**
 * Tells the assigned agent that another node also uses one of its check IDs. The record stays as it is: its generation
 * is the version of its owner's conditional edits, and the other check may be another team's.
 */
export function announceSharing(change: Change, record: FloatingRecord): void {
  const nodeKey = nameKey(record.node);
  // The sharing index is removed with its node, which a placement can outlive.
  if (change.tables.nodes.get(nodeKey)) raiseSharing(change.tables, nodeKey, change.index);
  touch(change, record);
}

/** Wakes no agent, because the assigned one has sent the result. */
export function storeWait(
  tables: Tables,
  record: FloatingRecord,
  { checkId, output, wait }: FloatingResult,
): void {
  if (wait === undefined && record.waits === undefined) return;
  const { waits: before = [], ...rest } = record;
  // Only the leader sets this wait. An agent that repeats the output has not run the check.
  if (before.some((each) => each.checkId === checkId && each.output === output && each.wait.awaitsMachine))
    return;
  const waits = before.filter(
    (each) => each.checkId !== checkId && record.parts.some((part) => hasCheck(part, each.checkId)),
  );
  if (wait !== undefined) waits.push(internDeep({ checkId, output, wait }));
  replaceFloating(tables, record, waits.length === 0 ? rest : { ...rest, waits });
}

function removeFloating(change: Change, record: FloatingRecord): void {
  replaceFloating(change.tables, record, undefined);
  touch(change, record);
  endSessionsOfGone(change, record);
}

/**
 * Invalidates the sessions of checks that no longer belong to a placement. Checks that only moved are
 * unaffected.
 */
function endSessionsOfGone(change: Change, { parts }: FloatingRecord): void {
  if (change.tables.sessionsByCheck.size === 0) return;
  for (const { check } of parts.flatMap((part) => part.checks))
    if (!change.tables.floatingByCheck.get(nameKey(check.CheckID)))
      runToCompletion(invalidateSessionsOfCheck(change, CLUSTER, check.CheckID));
}

/**
 * Overwrites the entries that both records have, and deletes the others.
 *
 * @param after a new object with the same ID, or undefined for a removal
 */
function replaceFloating(tables: Tables, before: FloatingRecord, after: FloatingRecord | undefined): void {
  const key = nameKey(before.id);
  tables.floatingByNode.delete(generationKey(before.node, before.generation, key));
  countPlacement(tables, before, -1);
  if (after === undefined) tables.floating.delete(key);
  else indexFloating(tables, after);
  for (const { service, checks } of before.parts) {
    const serviceKey = nameKey(service.ID);
    if (tables.floatingByService.get(serviceKey) !== after) tables.floatingByService.delete(serviceKey);
    for (const { check } of checks) {
      const checkKey = nameKey(check.CheckID);
      if (tables.floatingByCheck.get(checkKey) === before) tables.floatingByCheck.delete(checkKey);
    }
  }
}

/**
 * Removes a service, or only its sidecar, from a placement.
 *
 * @param isReleased the service lives on as its agent's own, so there is nothing to undo
 * @returns the removed service IDs
 */
export function withoutService(
  change: Change,
  record: FloatingRecord,
  serviceId: string,
  isReleased = false,
): string[] {
  if (nameKey(record.id) === nameKey(serviceId)) {
    if (isReleased) {
      addRevision(change, 'floating', nameKey(record.id), null, true);
      touchAddressless(change, record);
    } else captureFloating(change, record);
    removeFloating(change, record);
    return record.parts.map(({ service }) => service.ID);
  }
  const parts = record.parts.filter(({ service }) => nameKey(service.ID) !== nameKey(serviceId));
  captureFloating(change, record, parts);
  storeFloating(change, { ...record, generation: change.index, parts });
  return [serviceId];
}

/** Inserts a record into the table and its indexes, without removing a former one. */
export function indexFloating(tables: Tables, record: FloatingRecord): void {
  const key = nameKey(record.id);
  tables.floating.set(key, record);
  tables.floatingByNode.set(generationKey(record.node, record.generation, key), record);
  countPlacement(tables, record, 1);
  for (const { service, checks } of record.parts) {
    tables.floatingByService.set(nameKey(service.ID), record);
    for (const { check } of checks) tables.floatingByCheck.set(nameKey(check.CheckID), record);
  }
}

/** A letter for the number of digits makes generations sort numerically. */
function generationKey(node: string, generation: number, idKey: string): string {
  const digits = `${generation}`;
  return compoundKey(nameKey(node), String.fromCharCode(0x40 + digits.length) + digits, idKey);
}

function countPlacement({ floatingTotals }: Tables, { node, generation }: FloatingPlace, by: 1 | -1): void {
  const key = nameKey(node);
  const { count, generationSum } = floatingTotals.get(key) ?? NO_PLACEMENTS;
  if (count + by === 0) floatingTotals.delete(key);
  else floatingTotals.set(key, { count: count + by, generationSum: generationSum + by * generation });
}

/** The placement of this catalog entry, or undefined if it is not a floating service. */
export function placedHere(tables: Tables, nodeKey: string, serviceId: string): FloatingRecord | undefined {
  if (tables.floating.size === 0) return undefined;
  const record = tables.floatingByService.get(nameKey(serviceId));
  return record !== undefined && nameKey(record.node) === nodeKey ? record : undefined;
}

/** If it floats, it is at no machine, like a monitor that has only a check. */
export function isAddressless({ Address, Port }: Service): boolean {
  return Address === '' && !Port;
}

/** `HealthEntry.HasNoAddress` changes when such a service starts or ceases to float, although its entry does not. */
export function touchAddressless(change: Change, { id, node, parts: [main] }: FloatingRecord): void {
  if (main === undefined || !isAddressless(main.service) || clusterLevel(change.tables) < 11) return;
  const instance = change.tables.instances.get(compoundKey(nameKey(node), nameKey(id)));
  if (instance === undefined) return;
  raiseInstance(change, instance);
  touchHealth(change, instance.service);
}

/** The definition of a floating service or sidecar that is assigned to this node. */
export function placedPart(tables: Tables, node: string, serviceId: string): FloatingPart | undefined {
  const parts = placedHere(tables, nameKey(node), serviceId)?.parts;
  return parts?.find(({ service }) => nameKey(service.ID) === nameKey(serviceId));
}

/** The floating service or sidecar with exactly this ID, on any node. */
export function floatingService(tables: Tables, id: string): Service | undefined {
  return tables.floatingByService.get(nameKey(id))?.parts.find(({ service }) => service.ID === id)?.service;
}

/** Whether a fenced registration contains only the service and checks that its placement defines. */
export function restatesPlacement(tables: Tables, request: RegisterRequest): boolean {
  const { Check, Checks, Floating, Node, Service: service } = request;
  const part = Floating && placedPart(tables, Node, Floating.ServiceID);
  if (part === undefined) return false;
  if (service) {
    const { Tags } = part.service.EnableTagOverride ? service : part.service;
    const placed = serviceRecord({ ...part.service, Tags }, NO_INDEXES);
    if (!isSameData(serviceRecord(service, NO_INDEXES), placed)) return false;
  }
  return [...(Checks ?? []), ...(Check ? [Check] : [])].every(
    ({ CheckID, ServiceID }) => ServiceID === part.service.ID && hasCheck(part, CheckID),
  );
}

/** Name of the floating service that has a check ID; undefined if none has, or if `serviceId` already has it too. */
export function otherCheckOwner(tables: Tables, checkId: string, serviceId: string): string | undefined {
  const ownerIn = (record: FloatingRecord | undefined): string | undefined =>
    record?.parts.find((part) => hasCheck(part, checkId))?.service.Service;
  if (ownerIn(tables.floatingByService.get(nameKey(serviceId))) !== undefined) return undefined;
  return ownerIn(tables.floatingByCheck.get(nameKey(checkId)));
}

function hasCheck({ checks }: FloatingPart, checkId: string): boolean {
  const key = nameKey(checkId);
  if (checks.length <= MAX_SCANNED_CHECKS) return checks.some(({ check }) => nameKey(check.CheckID) === key);
  const keys = checkKeys.get(checks) ?? new Set(checks.map(({ check }) => nameKey(check.CheckID)));
  checkKeys.set(checks, keys);
  return keys.has(key);
}

/** Whether a check of the catalog is part of a placement on its node. */
export function isPlacedCheck(tables: Tables, nodeKey: string, checkId: string): boolean {
  if (tables.floating.size === 0) return false;
  const check = tables.checks.get(compoundKey(nodeKey, nameKey(checkId)));
  const record = check === undefined ? undefined : placedHere(tables, nodeKey, check.ServiceID);
  return record?.parts.some((part) => hasCheck(part, checkId)) ?? false;
}

/** @throws Refusal when the placement is gone, elsewhere, or has changed since */
export function requirePlaced(tables: Tables, node: string, { ServiceID, Generation }: FloatingFence): void {
  const record = placedHere(tables, nameKey(node), ServiceID);
  if (record?.generation === Generation) return;
  throw new Refusal(`${NOT_PLACED}: ${JSON.stringify(ServiceID)} on ${node} since ${Generation}`);
}

/** The floating services placed on a node, ordered by generation. */
export function floatingOn(tables: Tables, nodeKey: string): FloatingRecord[] {
  return tables.floating.size === 0 ? [] : tables.floatingByNode.values(keysUnder(nodeKey));
}

/** All placements. */
export function floatingPlaces(tables: Tables): QueryResult<FloatingPlace[]> {
  const value = tables.floating.values().map(placeOf);
  return resultFrom(['floating'], [topic.floating], value, 100 * value.length);
}

/** Finds the nodes that have a service or check with this ID. */
export function holders(tables: Tables, kind: 'service' | 'check', id: string): QueryResult<Holders> {
  const key = nameKey(id);
  const isService = kind === 'service';
  const nameOn = (node: string) =>
    isService
      ? tables.instances.get(compoundKey(node, key))?.service.Service
      : tables.checks.get(compoundKey(node, key))?.ServiceName;
  const instanceOn = (node: string): HeldInstance => {
    const serviceId = isService ? id : (tables.checks.get(compoundKey(node, key))?.ServiceID ?? '');
    const service = tables.instances.get(compoundKey(node, nameKey(serviceId)))?.service;
    return { ID: service?.ID ?? '', Address: service?.Address ?? '', Port: service?.Port ?? 0 };
  };
  const placed = (isService ? tables.floatingByService : tables.floatingByCheck).get(key);
  const hasExactId = ({ checks, service }: FloatingPart) =>
    isService ? service.ID === id : checks.some(({ check }) => check.CheckID === id);
  const isOtherCase = placed !== undefined && !placed.parts.some(hasExactId);
  const idOn = (node: string) =>
    isService ? instanceOn(node).ID : tables.checks.get(compoundKey(node, key))?.CheckID;
  const all = (isService ? tables.nodesByServiceId : tables.nodesByCheckId).values(keysUnder(key));
  // Agents distinguish IDs by case, so an exact match takes precedence over the placement.
  // The caller can compare a service's spelling itself, but not a check's.
  const exact = isOtherCase || (placed && !isService) ? all.filter((node) => idOn(node) === id) : [];
  const nodes = exact.length > 0 ? exact : all;
  const carrier = exact.length > 0 && isOtherCase ? undefined : placed?.node;
  const LeftBehind = (isService ? nodes : []).flatMap((node) => {
    const copy = isLeftBehind(tables, node, id) ? tables.nodes.get(node)?.node : undefined;
    return copy ? { Node: copy.Node, Address: instanceOn(node).Address || copy.Address } : [];
  });
  const Departed = departuresOf(tables, itemKey(kind, id)).map(({ nodeId: _, ...item }) => item);
  const isAboutCluster = isService && id === 'consul';
  const value = {
    Nodes: nodes.map((node) => tables.nodes.get(node)?.node.Node ?? node),
    Services: nodes.map((node) => nameOn(node) ?? ''),
    Instances: nodes.map(instanceOn),
    Carrier: carrier ?? null,
    ...(carrier !== undefined && isOtherCase && { IsOtherCase: true }),
    ...(LeftBehind.length > 0 && { LeftBehind }),
    ...(Departed.length > 0 && { Departed }),
    ...(isAboutCluster && { Migration: migrationState(tables) }),
  };
  return resultFrom(
    ['nodes', 'services', 'floating', ...(isService ? [] : (['checks'] as const))],
    [
      topic.nodes,
      topic.services,
      topic.floating,
      ...(isService ? [] : [topic.checksInState('any')]),
      ...(isAboutCluster ? [topic.migration] : []),
    ],
    value,
  );
}

/** Whether the entry is the copy of an instance that a finished migration has left in Consul. */
export function isLeftBehind(tables: Tables, nodeKey: string, serviceId: string): boolean {
  const check = (checkId: string) => tables.checks.get(compoundKey(nodeKey, nameKey(checkId)));
  const mark = check(PLACEHOLDER_CHECK);
  // An instance that was added after the mark is an external service.
  const createIndex =
    tables.instances.get(compoundKey(nodeKey, nameKey(serviceId)))?.service.CreateIndex ?? 0;
  return mark?.Notes === LEFT_BEHIND && createIndex <= mark.ModifyIndex && !check(GOSSIP_CHECK_ID);
}

function migrationState({ migration, migrationLedger }: Tables): 'none' | 'running' | 'finished' {
  if (migration.size > 0) return 'running';
  return migrationLedger.get(byteText(FINISHED)) === undefined ? 'none' : 'finished';
}

function placeOf({ id, node, generation }: FloatingRecord): FloatingPlace {
  return { id, node, generation };
}

function listedPlace(tables: Tables, record: FloatingRecord): ListedPlace {
  const sharedChecks = sharedChecksOf(tables, record);
  if (sharedChecks.length === 0) return placeOf(record);
  // ACL rules decide by the node's current spelling who may see the IDs.
  const node = tables.nodes.get(nameKey(record.node))?.node.Node ?? record.node;
  return { ...placeOf(record), node, sharedChecks };
}

/**
 * A result with a node's places. While it is cached, it may list an ID that is no longer shared, or lack one that only a
 * departed check without a TTL has. Depending on all checks would keep a long list from being cached.
 */
function listing<T>(node: string, value: T, count: number): QueryResult<T> {
  const result = resultFrom(['floating'], [topic.floatingOn(node)], value, 100 * count);
  return { ...result, unwatched: [topic.node(node), topic.heartbeatRoutes] };
}

/** The placements assigned to a node, ordered by generation. */
export function placedOn(tables: Tables, node: string): QueryResult<ListedPlace[]> {
  const value = floatingOn(tables, nameKey(node)).map((record) => listedPlace(tables, record));
  return listing(node, value, value.length);
}

/**
 * Every placement counts as changed after a restore, because its generation may belong to another history, and after a
 * check ID has become shared, which no generation shows.
 */
export function placementChanges(tables: Tables, node: string, since: number): QueryResult<PlacementChanges> {
  const knownIndex = since < Math.max(restoredIndex(tables), sharingIndex(tables, nameKey(node))) ? 0 : since;
  const newer = { ...keysUnder(nameKey(node)), from: generationKey(node, knownIndex + 1, '') };
  const totals = tables.floatingTotals.get(nameKey(node)) ?? NO_PLACEMENTS;
  const changed = tables.floatingByNode.values(newer).map((record) => listedPlace(tables, record));
  return listing(node, { changed, ...totals }, changed.length);
}

/**
 * Returns the requested services that are placed on the node. Status changes alone do not wake blocking
 * queries.
 */
export function placedServices(
  tables: Tables,
  node: string,
  ids: readonly string[],
): QueryResult<PlacedService[]> {
  const nodeKey = nameKey(node);
  const value = [...new Set(ids.map((id) => id.toLowerCase()))].flatMap((id) => {
    const record = placedHere(tables, nodeKey, id);
    return record === undefined ? [] : [placedService(tables, record)];
  });
  const result = resultFrom(['floating'], [topic.floatingOn(node)], value, 2000 * value.length);
  return { ...result, unwatched: [topic.nodeChecks(node), topic.node(node)] };
}

/** Adds the catalog's current check statuses, and its tags if `EnableTagOverride` is set. */
export function placedService(tables: Tables, record: FloatingRecord): PlacedService {
  const { since, waits, renewals, gateway, origin } = record;
  return {
    ...listedPlace(tables, record),
    since,
    parts: currentParts(tables, record),
    ...(waits && { waits: [...waits] }),
    ...(renewals && { renewals: [...renewals] }),
    ...(gateway !== undefined && { gateway }),
    ...(sharesServiceId(record) && { sharesId: true }),
    ...(origin?.predecessors && { predecessors: [...origin.predecessors] }),
  };
}

export function currentParts(tables: Tables, { node, parts }: FloatingRecord): FloatingPart[] {
  const nodeKey = nameKey(node);
  return parts.map((part) => ({
    ...part,
    service: withCurrentTags(tables, nodeKey, part.service),
    checks: part.checks.map(({ check, definition }) => ({
      // The placement has the end of maintenance. An earlier release's agent may report a former one.
      check:
        definition === null && clusterLevel(tables) >= TIMED_MAINTENANCE_LEVEL
          ? check
          : withCurrentStatus(tables, nodeKey, check),
      definition,
    })),
  }));
}

function withCurrentTags(tables: Tables, nodeKey: string, service: Service): Service {
  const entry = tables.instances.get(compoundKey(nodeKey, nameKey(service.ID)))?.service;
  return entry !== undefined && service.EnableTagOverride ? { ...service, Tags: entry.Tags } : service;
}

function withCurrentStatus(tables: Tables, nodeKey: string, check: HealthCheck): HealthCheck {
  const entry = tables.checks.get(compoundKey(nodeKey, nameKey(check.CheckID)));
  if (entry === undefined || nameKey(entry.ServiceID) !== nameKey(check.ServiceID)) return check;
  return { ...check, Status: entry.Status, Output: entry.Output };
}

function touch({ tables, watches, index }: Change, record: FloatingRecord): void {
  raiseTable(tables, 'floating', index);
  watches.touch(topic.floating);
  watches.touch(topic.floatingOn(record.node));
}
