/** Applies floating-service commands. A placement and its catalog entry change atomically. */

import { SERVICE_MODIFIED } from '../../../shared/errors.ts';
import { ambiguityText, takenCheckId } from '../../../shared/instances/ambiguous-writes.ts';
import { movedCheck } from '../../../shared/instances/check-targets.ts';
import { probesLocalhost } from '../../../shared/instances/local-checks.ts';
import { examinesOwnMachine, homeBound, isHomeBound } from '../../../shared/instances/machine-checks.ts';
import { upgradedCheck, withAliasTokenOf } from '../../../shared/instances/stored-definition.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import {
  AGENT_NOT_ALIVE,
  type FloatingCheck,
  type FloatingCheckChange,
  type FloatingDeregistration,
  type FloatingMove,
  type FloatingPart,
  type FloatingRegistration,
  type FloatingResults,
  NOT_PLACED,
  type PlacedService,
} from '../../../shared/model/floating.ts';
import { SERVICE_MAINTENANCE_PREFIX } from '../../../shared/model/instance-state.ts';
import type { ServiceUpdate } from '../../../shared/model/service-patch.ts';
import { END_FIELD_LEVEL, endFields, maintenanceEndOf } from '../../../shared/model/timed-maintenance.ts';
import { runToCompletion, type Steps } from '../../lib/steps.ts';
import { ensureService, quoted, registerNode, removeEntry } from '../catalog/catalog-writes.ts';
import { deleteCheck, ensureCheck, recordStatusChange, SERF_HEALTH } from '../catalog/checks.ts';
import {
  currentParts,
  otherCheckOwner,
  placedHere,
  placedService,
  storeFloating,
  storeWait,
  withoutService,
} from '../catalog/floating-records.ts';
import { withImpliedAddress } from '../catalog/implied-address.ts';
import { probedLocalhost } from '../catalog/level-10/local-checks.ts';
import { updatedService } from '../catalog/service-update.ts';
import type { Change } from '../change.ts';
import { Refusal } from '../change.ts';
import { noteReclaim } from '../cluster/ancestors.ts';
import { clusterLevel } from '../cluster-level.ts';
import { compoundKey, nameKey } from '../collections/byte-text.ts';
import { intern, internDeep, internLike } from '../collections/interning.ts';
import { changedContent, record as recordHistory } from '../history/history.ts';
import { replacementFields } from '../history/replacements.ts';
import type { FloatingRecord, InstanceRecord, Origin } from '../records.ts';
import { isImported, setImported, setSuccessor } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';
import { captureFloating } from '../undo/capture.ts';

/** `placeFloating` for a write that an agent has made itself. @throws Refusal */
export function registerFloating(change: Change, registration: FloatingRegistration): PlacedService {
  const isNew = change.tables.floating.get(nameKey(registration.parts[0]?.service.ID ?? '')) === undefined;
  const record = placeFloating(change, registration);
  if (!isNew || !registration.isClaim) return placedService(change.tables, record);
  return { id: record.id, node: record.node, generation: change.index, since: change.index, parts: [] };
}

/**
 * Places a service on the registration's node, moving it unless `stays` is set. Existing checks keep their status.
 *
 * @param viaLeader set if the assigned agent learns of the registration only from the placement
 * @throws Refusal if the node has failed, an ID is in use, or a part is invalid
 */
export function placeFloating(
  change: Change,
  registration: FloatingRegistration,
  viaLeader?: { readonly gateway: string; readonly origin?: Omit<Origin, 'index'> },
): FloatingRecord {
  const { tables, index } = change;
  const { parts } = registration;
  const id = intern(parts[0]?.service.ID ?? '');
  if (id === '') throw new Refusal('a floating service needs an ID');
  const before = tables.floating.get(nameKey(id));
  if (registration.cas && registration.cas.generation !== (before?.generation ?? 0))
    throw new Refusal(SERVICE_MODIFIED);
  if (registration.needsUniqueChecks) for (const { checks } of parts) requireUniqueChecks(tables, id, checks);
  runToCompletion(registerNode(change, registration.node));
  const node = nodeAfter(tables, registration, before);
  for (const part of parts) requireUnclaimed(tables, node, part, before);
  if (isNodeFailed(tables, node)) throw new Refusal(AGENT_NOT_ALIVE);
  const isSameNode = before !== undefined && nameKey(before.node) === nameKey(node);
  const wanted: FloatingRecord = {
    id,
    node,
    generation: index,
    since: isSameNode ? before.since : index,
    parts: before === undefined ? parts : mergedParts(tables, before, parts, registration),
    ...(before?.waits && { waits: before.waits }),
    ...(isSameNode && renewalsAfter(change, registration, before, viaLeader !== undefined)),
    ...(viaLeader && { gateway: intern(viaLeader.gateway) }),
    ...(before?.origin && { origin: before.origin }),
    ...(viaLeader?.origin && { origin: internDeep({ ...viaLeader.origin, index }) }),
  };
  const record = withImpliedAddress(tables, wanted, before);
  if (before !== undefined) captureFloating(change, before, record.parts);
  place(registration.cas ? { ...change, isEdit: true } : change, record, before);
  // A predecessor's heartbeats must no longer go straight to the agent. The watcher reads the index that `place` has raised.
  if (viaLeader?.origin?.predecessors && before?.parts[0]?.service.Address !== parts[0]?.service.Address)
    change.watches.touch(topic.heartbeatRoutes);
  if (isOrphanOffer(registration) && clusterLevel(tables) >= 7) setSuccessor(tables, true);
  if (registration.reclaimedFrom) noteReclaim(tables, registration.reclaimedFrom);
  setImported(tables, id, false);
  return record;
}

/** An edit is no sign of life, and renews nothing. */
function renewalsAfter(
  { index, tables }: Change,
  { cas, node, parts }: FloatingRegistration,
  before: FloatingRecord,
  isViaLeader: boolean,
): Pick<FloatingRecord, 'renewals'> {
  const isRelayed = isViaLeader || (nameKey(node.Node) !== nameKey(before.node) && clusterLevel(tables) >= 8);
  if (cas || !isRelayed) return before.renewals ? { renewals: before.renewals } : {};
  return renewing(
    before,
    parts.flatMap(({ checks }) => checks),
    index,
  );
}

/** Tells the assigned agent that those of its checks that are among `named` have been registered again. */
function renewing(
  before: FloatingRecord,
  named: readonly FloatingCheck[],
  index: number,
): Pick<FloatingRecord, 'renewals'> {
  const ids = new Set(named.map(({ check }) => check.CheckID));
  const earlier = new Map(before.renewals?.map((renewal) => [renewal.checkId, renewal]));
  const present = before.parts.flatMap(({ checks }) => checks.map(({ check }) => check.CheckID));
  return {
    renewals: present.flatMap((checkId) =>
      ids.has(checkId) ? { checkId, index } : (earlier.get(checkId) ?? []),
    ),
  };
}

/** The node on which a registration places its service. */
function nodeAfter(
  tables: Tables,
  { node, stays }: FloatingRegistration,
  before: FloatingRecord | undefined,
): string {
  const isKept =
    stays && before && tables.nodes.get(nameKey(before.node)) && !isNodeFailed(tables, before.node);
  return nodeName(tables, isKept ? before.node : node.Node);
}

/** Agents since 0.6.0 offer an orphan this way. No other caller needs to replace the checks of a service that must not exist. */
export function isOrphanOffer({ cas, replaceChecks }: FloatingRegistration): boolean {
  return cas?.generation === 0 && replaceChecks;
}

/**
 * Adds, replaces and removes checks. A replaced check keeps its status. As at an agent, a check that another service of
 * the node has is taken from it.
 *
 * @param isViaLeader the assigned agent learns of the change only from the placement
 * @throws Refusal if the service is not on that node
 */
export function changeFloatingChecks(
  change: Change,
  requested: FloatingCheckChange,
  isViaLeader = false,
): PlacedService {
  const { tables, index } = change;
  const before = placedHere(tables, nameKey(requested.node), requested.id);
  if (before === undefined) throw new Refusal(`${NOT_PLACED}: ${quoted(requested.id)} on ${requested.node}`);
  const wanted = withMaintenanceEnd(change, before, requested);
  if (wanted === undefined) return placedService(tables, before);
  if (wanted.needsUniqueChecks) requireUniqueChecks(tables, wanted.id, wanted.set);
  const isMerging = clusterLevel(tables) >= 6;
  const existing = ({ CheckID }: HealthCheck) =>
    isMerging ? tables.checks.get(compoundKey(nameKey(before.node), nameKey(CheckID))) : undefined;
  const set = wanted.set.map(({ check, definition }) => ({
    check: definition === null ? check : withStatus(check, existing(check) ?? check),
    definition,
  }));
  const replaced = set.flatMap(({ check }) => existing(check) ?? []);
  const gone = new Set([...wanted.remove, ...set.map(({ check }) => check.CheckID)].map(nameKey));
  const parts = currentParts(tables, before).map((part) => {
    const retained = part.checks.filter(({ check }) => !gone.has(nameKey(check.CheckID)));
    const isTarget = nameKey(part.service.ID) === nameKey(wanted.id);
    return { ...part, checks: isTarget ? [...retained, ...set] : retained };
  });
  const record: FloatingRecord = {
    ...before,
    generation: index,
    parts,
    ...(isViaLeader && renewing(before, set, index)),
  };
  captureFloating(change, before, parts);
  place(change, record, before);
  for (const check of replaced) takeCheck(change, record, check);
  return placedService(tables, record);
}

/**
 * Sets the end of timed maintenance by the log's clock, so that a retry with the same key keeps it.
 *
 * @returns undefined if the maintenance stays as it is: it has no end, or another than the one that has come
 */
function withMaintenanceEnd(
  { nowMs, tables }: Change,
  record: FloatingRecord,
  wanted: FloatingCheckChange,
): FloatingCheckChange | undefined {
  const { expiredOutput, id, maintenanceMs } = wanted;
  if (!expiredOutput && !maintenanceMs) return wanted;
  const current = record.parts
    .flatMap(({ checks }) => checks)
    .find(({ check }) => check.CheckID === SERVICE_MAINTENANCE_PREFIX + id);
  const hasEnd = current?.definition === null && maintenanceEndOf(current.check) !== undefined;
  if (!maintenanceMs) return hasEnd && current.check.Output === expiredOutput ? wanted : undefined;
  if (current !== undefined && !hasEnd) return undefined;
  const end = endFields(nowMs + maintenanceMs);
  const fields = clusterLevel(tables) >= END_FIELD_LEVEL ? end : { Output: end.Output };
  return { ...wanted, set: wanted.set.map((each) => ({ ...each, check: { ...each.check, ...fields } })) };
}

/** Notes that another host uses an ID of this service too. @param item see `itemKey` */
export function shareId(change: Change, serviceId: string, item: string): void {
  const record = change.tables.floatingByService.get(nameKey(serviceId));
  const { sharedIds = [], ...origin } = record?.origin ?? { caller: '', index: 0 };
  if (record !== undefined && !sharedIds.includes(item))
    storeFloating(change, {
      ...record,
      generation: change.index,
      origin: { ...origin, sharedIds: [...sharedIds, item] },
    });
  change.watches.touch(topic.heartbeatRoutes);
}

/** Changes one service of a placement, which keeps its node, checks and tokens. @returns the new generation, or 0 for an unknown ID */
export function patchFloating(change: Change, update: ServiceUpdate): number {
  const { tables, index } = change;
  const before = tables.floatingByService.get(nameKey(update.id));
  if (before === undefined) return 0;
  const parts = currentParts(tables, before).map((part) =>
    part.service.ID === update.id ? patchedPart(tables, part, update) : part,
  );
  const record = { ...before, generation: index, parts };
  captureFloating(change, before, parts);
  // A placement outlives its node until it is reassigned.
  if (tables.nodes.get(nameKey(record.node))) store({ ...change, isEdit: true }, record);
  else storeFloating(change, record);
  return index;
}

function patchedPart(tables: Tables, part: FloatingPart, update: ServiceUpdate): FloatingPart {
  const service = updatedService(part.service, update, clusterLevel(tables) >= 10);
  if (!update.movesChecks) return { ...part, service };
  const checks = part.checks.map(({ check, definition }) => ({
    check,
    definition: movedCheck(upgradedCheck(definition ?? {}), part.service, service) ?? definition,
  }));
  return { ...part, service, checks };
}

/** Removes a check from its former placement, which would otherwise take it back with its next change. */
function takeCheck(change: Change, taker: FloatingRecord, { CheckID, ServiceID }: HealthCheck): void {
  const former = placedHere(change.tables, nameKey(taker.node), ServiceID);
  if (former === undefined || former.id === taker.id) return;
  const parts = former.parts.map((part) => ({
    ...part,
    checks: part.checks.filter(({ check }) => nameKey(check.CheckID) !== nameKey(CheckID)),
  }));
  captureFloating(change, former, parts);
  storeFloating(change, { ...former, generation: change.index, parts });
}

/** Sets the status and output of placed checks, and restores their other fields. @returns whether each was applied */
export function* storeResults(change: Change, { node, results }: FloatingResults): Steps<boolean[]> {
  const { tables } = change;
  const nodeKey = nameKey(node);
  const applied: boolean[] = [];
  for (const result of results) {
    const { serviceId, generation, checkId, status, output } = result;
    const record = placedHere(tables, nodeKey, serviceId);
    const part = record?.parts.find(({ service }) => service.ID === serviceId);
    const check = part?.checks.find((each) => each.check.CheckID === checkId)?.check;
    const isApplicable =
      check !== undefined &&
      record?.generation === generation &&
      tables.instances.get(compoundKey(nodeKey, nameKey(serviceId))) !== undefined;
    applied.push(isApplicable);
    if (!isApplicable) continue;
    storeWait(tables, record, result);
    yield* ensureCheck(change, {
      ...check,
      Node: node,
      ServiceID: serviceId,
      Status: status,
      Output: output,
    });
  }
  return applied;
}

/**
 * Moves services with their checks and statuses. Skips a move if the placement has changed since, or if the
 * target node is unknown, has failed or has a conflicting ID.
 *
 * @returns the IDs of the moved services
 */
export function assignFloating(change: Change, moves: readonly FloatingMove[]): string[] {
  const { tables, index } = change;
  const moved: string[] = [];
  for (const move of moves) {
    const before = tables.floating.get(nameKey(move.id));
    const nodeKey = nameKey(move.node);
    if (before?.generation !== move.generation || nameKey(before.node) === nodeKey) continue;
    if (!tables.nodes.get(nodeKey) || isNodeFailed(tables, move.node)) continue;
    const parts = currentParts(tables, before);
    if (parts.some((part) => isTaken(tables, nodeKey, part))) continue;
    const node = nodeName(tables, move.node);
    // The heartbeats may take another gateway than the registration did, which the leader knows.
    const { gateway: _, ...kept } = before;
    const record = { ...kept, node, generation: index, since: index, parts };
    place(change, withImpliedAddress(tables, record, before), before);
    moved.push(before.id);
  }
  return moved;
}

/** @returns index of the change; 0 when there was nothing to do */
export function deregisterFloating(change: Change, request: FloatingDeregistration): number {
  const record = change.tables.floatingByService.get(nameKey(request.id));
  if (record === undefined) return 0;
  if (request.generation !== 0 && request.generation !== record.generation) return 0;
  const gone = withoutService(change, record, request.id, request.release);
  if (!request.release) for (const id of gone) runToCompletion(removeEntry(change, nameKey(record.node), id));
  return change.index;
}

/**
 * Copies the placements that were registered in another state, with their health and node, replacing whatever has their IDs.
 *
 * @returns their IDs
 */
export function* copyFloating(from: Tables, change: Change): Steps<string[]> {
  const { tables } = change;
  const copied: string[] = [];
  for (const original of from.floating.values()) {
    if (isImported(from, original.id)) continue;
    setImported(tables, original.id, false);
    const nodeKey = nameKey(original.node);
    if (!tables.nodes.get(nodeKey)) yield* copyNode(from, change, nodeKey);
    const record = {
      ...original,
      node: nodeName(tables, original.node),
      parts: currentParts(from, original),
    };
    // A placement outlives its node until it is reassigned.
    const hasNode = tables.nodes.get(nodeKey) !== undefined;
    for (const { service, checks } of record.parts) {
      if (!hasNode || tables.floatingByService.get(nameKey(service.ID))?.id !== record.id)
        deregisterFloating(change, { id: service.ID, generation: 0, release: false });
      for (const { check } of checks) {
        const taken = tables.checks.get(compoundKey(nodeKey, nameKey(check.CheckID)));
        if (taken !== undefined) takeCheck(change, record, taken);
      }
    }
    if (hasNode) place(change, record, tables.floating.get(nameKey(record.id)));
    else storeFloating(change, record);
    copied.push(record.id);
    yield;
  }
  return copied;
}

function* copyNode(from: Tables, change: Change, nodeKey: string): Steps<void> {
  const node = from.nodes.get(nodeKey)?.node;
  if (node === undefined) return;
  yield* registerNode(change, {
    ...node,
    // Taking another node's ID would delete that one.
    ID: change.tables.nodesById.get(node.ID.toLowerCase()) ? '' : node.ID,
    NodeMeta: node.Meta,
    Service: null,
    Check: null,
    Checks: null,
    SkipNodeUpdate: false,
  });
  const liveness = from.checks.get(compoundKey(nodeKey, SERF_HEALTH));
  if (liveness !== undefined) yield* ensureCheck(change, liveness);
}

function place(change: Change, record: FloatingRecord, before: FloatingRecord | undefined): void {
  if (before !== undefined && nameKey(before.node) !== nameKey(record.node)) move(change, record, before);
  else {
    if (before !== undefined) removeDropped(change, record, before);
    store(change, record);
  }
}

/** Adds the new entries before removing the old ones, so that the service always has an instance. */
function move(change: Change, record: FloatingRecord, before: FloatingRecord): void {
  const { tables } = change;
  const [oldKey, newKey] = [nameKey(before.node), nameKey(record.node)];
  const entryOn = (nodeKey: string, id: string) => tables.instances.get(compoundKey(nodeKey, nameKey(id)));
  const moved = record.parts.flatMap(({ service: { ID } }) =>
    clusterLevel(tables) >= 5 && !entryOn(newKey, ID) ? (entryOn(oldKey, ID) ?? []) : [],
  );
  const unrecorded = { ...change, moving: new Set(moved.map(({ service }) => nameKey(service.ID))) };
  store(unrecorded, record);
  for (const { service } of before.parts)
    if (tables.nodes.get(oldKey)) runToCompletion(removeEntry(unrecorded, oldKey, service.ID));
  for (const old of moved) {
    const current = entryOn(newKey, old.service.ID);
    if (current === undefined) throw new Error('state: a moved service is missing');
    recordMove(change, before.node, record.node, old, current);
  }
}

/** Records one entry for the move, and the checks that a new registration has added or removed with it. */
function recordMove(
  change: Change,
  From: string,
  Node: string,
  before: InstanceRecord,
  { service, checks }: InstanceRecord,
): void {
  const Detail = changedContent(
    change.tables,
    { ...before.service, CreateIndex: service.CreateIndex },
    service,
  );
  const { ID: ServiceID, Service } = service;
  recordHistory(change, 'service', 'changed', {
    Node,
    Service,
    ServiceID,
    From,
    To: Node,
    Detail,
    ...replacementFields(change, before.service, service),
  });
  const gone = new Map(before.checks.map((check) => [nameKey(check.CheckID), { ...check, Node }]));
  for (const check of checks) {
    recordStatusChange(change, gone.get(nameKey(check.CheckID)), check);
    gone.delete(nameKey(check.CheckID));
  }
  for (const check of gone.values()) recordStatusChange(change, check, undefined);
  if (gone.size > 0) change.watches.touch(topic.nodeChecks(Node));
}

function store(change: Change, record: FloatingRecord): void {
  storeFloating(change, {
    ...record,
    parts: record.parts.map((part) => storePart(change, record.node, part)),
  });
}

/** Removes the services and checks that the new record no longer contains. */
function removeDropped(change: Change, record: FloatingRecord, before: FloatingRecord): void {
  const nodeKey = nameKey(record.node);
  const services = new Set(record.parts.map(({ service }) => nameKey(service.ID)));
  const checks = new Set(
    record.parts.flatMap((part) => part.checks.map(({ check }) => nameKey(check.CheckID))),
  );
  for (const part of before.parts) {
    for (const { check } of part.checks)
      if (!checks.has(nameKey(check.CheckID))) runToCompletion(deleteCheck(change, nodeKey, check.CheckID));
    if (!services.has(nameKey(part.service.ID)))
      runToCompletion(removeEntry(change, nodeKey, part.service.ID));
  }
}

/** @returns the part to store, which shares memory with its catalog entry and none with the decoded command */
function storePart(change: Change, node: string, part: FloatingPart): FloatingPart {
  const { service, checks } = part;
  // A placement's keys were admitted when it was registered.
  ensureService('admitsMetaKeys' in change ? change : { ...change, admitsMetaKeys: true }, node, service);
  for (const { check } of checks)
    runToCompletion(ensureCheck(change, { ...check, Node: node, ServiceID: service.ID }));
  const entry = change.tables.instances.get(compoundKey(nameKey(node), nameKey(service.ID)));
  return {
    ...part,
    service: internLike(service, entry?.service),
    token: intern(part.token),
    checks: checks.map(({ check, definition }, at) => ({
      check: internLike(check, entry?.checks[at]),
      definition: internDeep(definition),
    })),
  };
}

/**
 * Merges new parts with the old: checks with the same ID keep their status, and other old checks remain
 * unless `replaceChecks` is set. A conditional registration never ends maintenance mode.
 */
function mergedParts(
  tables: Tables,
  before: FloatingRecord,
  parts: readonly FloatingPart[],
  { replaceChecks, cas }: FloatingRegistration,
): FloatingPart[] {
  const known = currentParts(tables, before);
  const isEdit = cas !== undefined && clusterLevel(tables) >= 5;
  const isLocal = clusterLevel(tables) >= 11 ? probesLocalhost : probedLocalhost;
  return parts.map((part) => {
    const old = known.find(({ service }) => nameKey(service.ID) === nameKey(part.service.ID))?.checks ?? [];
    const named = new Set(part.checks.map(({ check }) => nameKey(check.CheckID)));
    const isReplacing = replaceChecks || part.isSidecar;
    const keepsMaintenance = cas !== undefined || (!replaceChecks && clusterLevel(tables) >= 7);
    const retained = old.filter(
      ({ check, definition }) =>
        !named.has(nameKey(check.CheckID)) && (!isReplacing || (keepsMaintenance && definition === null)),
    );
    const checks = part.checks.map((wanted) => {
      const same = old.find(({ check }) => nameKey(check.CheckID) === nameKey(wanted.check.CheckID));
      if (same === undefined) return wanted;
      // The agent at the service's address may have been forgotten since.
      const staysBound =
        clusterLevel(tables) >= 10 &&
        isHomeBound(same.definition) &&
        examinesOwnMachine(wanted.definition ?? {}, part.service.Address, isLocal);
      const definition = wanted.definition && staysBound ? homeBound(wanted.definition) : wanted.definition;
      const keepsToken = isEdit && definition !== null && (definition.Token ?? '') === part.token;
      return {
        check: withStatus(wanted.check, same.check),
        definition: keepsToken ? withAliasTokenOf(same.definition, definition) : definition,
      };
    });
    return { ...part, checks: [...checks, ...retained] };
  });
}

function withStatus(check: HealthCheck, { Status, Output }: HealthCheck): HealthCheck {
  return { ...check, Status, Output };
}

/** @throws Refusal when another floating service has the ID, or another service of the node has one of the check IDs */
function requireUnclaimed(
  tables: Tables,
  node: string,
  { service, checks }: FloatingPart,
  own: FloatingRecord | undefined,
): void {
  const other = tables.floatingByService.get(nameKey(service.ID));
  if (other !== undefined && other !== own)
    throw new Refusal(`Service ${quoted(service.ID)} belongs to ${quoted(other.id)}`);
  for (const { check } of checks) {
    const holder = tables.checks.get(compoundKey(nameKey(node), nameKey(check.CheckID)));
    if (holder !== undefined && nameKey(holder.ServiceID) !== nameKey(service.ID))
      throw new Refusal(
        `Check ${quoted(check.CheckID)} belongs to ${quoted(holder.ServiceID)} on the agent that is to carry ${quoted(service.ID)}`,
      );
  }
}

/** @throws Refusal when another floating service has one of the check IDs, on any node */
function requireUniqueChecks(tables: Tables, serviceId: string, checks: readonly FloatingCheck[]): void {
  for (const { check } of checks)
    if (otherCheckOwner(tables, check.CheckID, serviceId) !== undefined)
      throw new Refusal(ambiguityText(takenCheckId(check.CheckID)));
}

/** Whether the node already has a service or check with one of these IDs. */
export function isTaken(tables: Tables, nodeKey: string, { service, checks }: FloatingPart): boolean {
  if (tables.instances.get(compoundKey(nodeKey, nameKey(service.ID)))) return true;
  return checks.some(({ check }) => tables.checks.get(compoundKey(nodeKey, nameKey(check.CheckID))));
}

export function isNodeFailed(tables: Tables, node: string): boolean {
  return tables.checks.get(compoundKey(nameKey(node), SERF_HEALTH))?.Status === 'critical';
}

/** The node's name as capitalized in the catalog. */
function nodeName(tables: Tables, name: string): string {
  return tables.nodes.get(nameKey(name))?.node.Node ?? name;
}
