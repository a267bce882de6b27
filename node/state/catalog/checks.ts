/**
 * Stores and removes health checks, maintains their indexes, notifies watchers and invalidates dependent
 * sessions.
 */

import { isSameData } from '../../../shared/collections/same-data.ts';
import { withLeadingReason } from '../../../shared/health/output-summary.ts';
import { isNewReason } from '../../../shared/health/reason-key.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { itemKey } from '../../../shared/model/final-removals.ts';
import { explainsFailures, isMaintenanceCheck, isRunByAgent } from '../../../shared/model/instance-state.ts';
import { maintenanceEndOf, TIMED_MAINTENANCE_LEVEL } from '../../../shared/model/timed-maintenance.ts';
import type { Steps } from '../../lib/steps.ts';
import type { Change } from '../change.ts';
import { MISSING_NODE, MISSING_SERVICE, Refusal } from '../change.ts';
import { clusterLevel } from '../cluster-level.ts';
import { compoundKey, keysUnder, nameKey } from '../collections/byte-text.ts';
import { firstLineOf, record } from '../history/history.ts';
import type { InstanceRecord } from '../records.ts';
import {
  CLUSTER,
  followedSession,
  invalidateSessionsOfCheck,
  type NewSession,
  sessionsOfCheck,
} from '../sessions/sessions.ts';
import { raiseTable } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';
import { captureCheck } from '../undo/capture.ts';
import { shareDepartures } from './absent-items.ts';
import type { CheckRegistration } from './catalog-records.ts';
import { checkRecord } from './catalog-records.ts';
import { raiseInstance } from './instance-changes.ts';
import { replaceInstance, touchHealth } from './instances.ts';

export const CRITICAL = 'critical';
export const PASSING = 'passing';
const PENDING = 'pending';
export const SERF_HEALTH = 'serfhealth';
const ANY_STATE = topic.checksInState('any');

/**
 * Adds or changes a check.
 *
 * @throws Refusal if its node or service is unknown
 */
export function* ensureCheck(change: Change, registration: CheckRegistration): Steps<void> {
  const ended = yield* storeCheck(change, registration);
  if (ended.length > 0) yield* updateSessionChecks(change, ended, CRITICAL);
}

/**
 * Sets the status of the checks that follow these sessions, which belong to one node. A critical check ends further
 * sessions; a loop instead of recursion keeps a long chain from overflowing the stack.
 */
export function* updateSessionChecks(
  change: Change,
  sessions: readonly NewSession[],
  Status: typeof PASSING | typeof CRITICAL,
): Steps<void> {
  const { tables } = change;
  const nodeKey = nameKey(sessions[0]?.Node ?? CLUSTER);
  // The node, or below a check's service, may be in the middle of its removal.
  if (tables.nodes.get(nodeKey) === undefined || sessions.every(({ Name }) => Name === '')) return;
  const followers = Map.groupBy(checksOn(tables, nodeKey).filter(followedSession), followedSession);
  const pending = [...sessions];
  for (const { ID, Name } of pending) {
    const Output = `Session '${ID}' ${Status === PASSING ? 'in force' : 'is invalid'}`;
    for (const check of followers.get(Name) ?? []) {
      if (check.ServiceID && !tables.instances.get(compoundKey(nodeKey, nameKey(check.ServiceID)))) continue;
      for (const ended of yield* storeCheck(change, { ...check, Status, Output })) pending.push(ended);
      yield;
    }
    followers.delete(Name);
  }
}

const NO_SESSIONS: readonly NewSession[] = [];

/** @returns the node's sessions that a critical status has ended */
function* storeCheck(change: Change, registration: CheckRegistration): Steps<readonly NewSession[]> {
  const { tables, index } = change;
  const nodeKey = nameKey(registration.Node);
  const node = tables.nodes.get(nodeKey);
  if (node === undefined) throw new Refusal(MISSING_NODE);
  if (registration.CheckID === '') throw new Refusal('failed inserting check: object missing primary index');
  const instance = instanceOf(tables, nodeKey, registration.ServiceID ?? '');
  const key = compoundKey(nodeKey, nameKey(registration.CheckID));
  const existing = tables.checks.get(key);
  const check = checkRecord(registration, instance?.service, node.node.Node, {
    CreateIndex: existing?.CreateIndex ?? index,
    ModifyIndex: index,
  });
  const isUnchanged =
    existing?.Status === check.Status && isSameData({ ...existing, ModifyIndex: index }, check);
  const ended = check.Status === CRITICAL ? sessionsOfCheck(tables, nodeKey, check.CheckID) : NO_SESSIONS;
  if (check.Status === CRITICAL && tables.sessionsByCheck.size > 0) {
    yield* invalidateSessionsOfCheck(change, nodeKey, check.CheckID);
    const placed = tables.floatingByCheck.get(nameKey(check.CheckID));
    if (placed !== undefined && nameKey(placed.node) === nodeKey)
      yield* invalidateSessionsOfCheck(change, CLUSTER, check.CheckID);
  }
  if (isUnchanged) return ended;
  if (existing !== undefined) captureCheck(change, nodeKey, existing, check);
  if (existing !== undefined && hasSameOwner(existing, check)) {
    if (!passes(existing) && existing.Status !== check.Status)
      tables.checksNotPassing.delete(stateKey(existing, key));
    change.watches.touch(topic.checksInState(existing.Status));
  } else if (existing !== undefined) {
    unindexCheck(tables, nodeKey, existing);
    // Notify the watchers of the previous service and status too.
    yield* touchCheck(change, nodeKey, existing);
  }
  const isNewTtl = check.Type === 'ttl' && existing?.Type !== 'ttl';
  indexCheck(tables, nodeKey, check, key);
  raiseTable(tables, 'checks', index);
  if (isNewTtl && tables.nodesByCheckId.hasMoreThan(1, keysUnder(nameKey(check.CheckID))))
    change.watches.touch(topic.heartbeatRoutes);
  if (instance === undefined) yield* touchCheck(change, nodeKey, check);
  else touchServiceCheck(change, check, instance);
  recordStatusChange(change, existing, check, instance?.service.Address || node.node.Address);
  return ended;
}

/** Whether two versions of a check have the same index keys, apart from the status. */
function hasSameOwner(a: HealthCheck, b: HealthCheck): boolean {
  return a.Node === b.Node && a.ServiceID === b.ServiceID && a.ServiceName === b.ServiceName;
}

/** Removes a check, if it exists, and invalidates its dependent sessions. */
export function* deleteCheck(change: Change, nodeKey: string, checkId: string): Steps<void> {
  const existing = change.tables.checks.get(compoundKey(nodeKey, nameKey(checkId)));
  if (existing === undefined) return;
  captureCheck(change, nodeKey, existing);
  yield* removeCheck(change, nodeKey, existing);
  recordStatusChange(change, existing, undefined);
}

/**
 * Adds a history entry if the status or the reason for a failure differs. Undefined stands for a check that does not exist.
 *
 * @param address of the instance or else its node, by default from the catalog
 */
export function recordStatusChange(
  change: Change,
  before: HealthCheck | undefined,
  after: HealthCheck | undefined,
  address?: string,
): void {
  const check = after ?? before;
  if (check === undefined) return;
  // With `discard_check_output` a failure looks pending too, so no check returns to that status.
  const From = after?.Output !== '' && isPending(change.tables, before) ? PENDING : before?.Status;
  const To = before === undefined && isPending(change.tables, after) ? PENDING : after?.Status;
  const hasEnds = clusterLevel(change.tables) >= TIMED_MAINTENANCE_LEVEL;
  const end = hasEnds ? maintenanceEndOf(after) : undefined;
  const formerEnd = hasEnds ? maintenanceEndOf(before) : undefined;
  if (From === To && end === formerEnd && !failsDifferently(change.tables, before, check)) return;
  const hasReason = isMaintenanceCheck(check) && clusterLevel(change.tables) >= 4;
  const hasExpired = after === undefined && Date.parse(formerEnd ?? '') <= change.nowMs;
  const reason = (hasReason ? after?.Notes : after?.Output) ?? '';
  const detail = hasExpired ? `Reached its end, ${formerEnd}` : end ? `Until ${end}: ${reason}` : reason;
  const isCondensed = !hasReason && To !== 'passing' && clusterLevel(change.tables) >= 6;
  record(change, 'health', before === undefined ? 'created' : after === undefined ? 'deleted' : 'changed', {
    Node: check.Node,
    Service: check.ServiceName,
    ServiceID: check.ServiceID,
    CheckID: check.CheckID,
    From: From ?? '',
    To: To ?? '',
    Detail: firstLineOf(isCondensed ? withLeadingReason(detail) : detail),
    Address: address ?? addressOf(change.tables, check),
  });
}

function addressOf({ instances, nodes }: Tables, { Node, ServiceID }: HealthCheck): string {
  const nodeKey = nameKey(Node);
  const instance = instances.get(compoundKey(nodeKey, nameKey(ServiceID)));
  return instance?.service.Address || (nodes.get(nodeKey)?.node.Address ?? '');
}

function failsDifferently(tables: Tables, before: HealthCheck | undefined, after: HealthCheck): boolean {
  return !passes(after) && clusterLevel(tables) >= 6 && isNewReason(before?.Output ?? '', after.Output);
}

/** Records the removal of a check with its service or node only if it was critical, which no other entry tells. */
export function recordEndedFailure(change: Change, check: HealthCheck, address: string): void {
  const { tables } = change;
  if (check.Status !== CRITICAL) return;
  const level = isMaintenanceCheck(check) || isPending(tables, check) ? 6 : 5;
  if (clusterLevel(tables) >= level) recordStatusChange(change, check, undefined, address);
}

/** Whether the check awaits its first result, as `instanceHealth` defines it. */
export function isPending(tables: Tables, check: HealthCheck | undefined): boolean {
  if (check?.Status !== CRITICAL || check.Output !== '' || !explainsFailures(check)) return false;
  const nodeKey = nameKey(check.Node);
  if (clusterLevel(tables) >= 7) return isRunByAgent(check, tables.nodes.get(nodeKey)?.checks ?? []);
  return clusterLevel(tables) >= 5 && tables.checks.get(compoundKey(nodeKey, SERF_HEALTH)) !== undefined;
}

/** Removes a check without a history entry, as when its service or node is removed. */
export function* removeCheck(change: Change, nodeKey: string, existing: HealthCheck): Steps<void> {
  const { tables, index } = change;
  unindexCheck(tables, nodeKey, existing);
  const id = nameKey(existing.CheckID);
  tables.checks.delete(compoundKey(nodeKey, id));
  tables.nodesByCheckId.delete(compoundKey(id, nodeKey));
  shareDepartures(tables, itemKey('check', existing.CheckID));
  raiseTable(tables, 'checks', index);
  if (existing.ServiceID === '') raiseTable(tables, 'services', index);
  yield* touchCheck(change, nodeKey, existing);
  const ended = sessionsOfCheck(tables, nodeKey, existing.CheckID);
  yield* invalidateSessionsOfCheck(change, nodeKey, existing.CheckID);
  if (ended.length > 0) yield* updateSessionChecks(change, ended, CRITICAL);
}

/** All checks on a node, ordered by check ID. */
export function checksOn(tables: Tables, nodeKey: string): HealthCheck[] {
  return tables.checks.values(keysUnder(nodeKey));
}

/** Stores a check in its table and indexes, and attaches it to its node or instance. */
export function indexCheck(
  tables: Tables,
  nodeKey: string,
  check: HealthCheck,
  key = compoundKey(nodeKey, nameKey(check.CheckID)),
): void {
  const id = nameKey(check.CheckID);
  const previous = tables.checks.set(key, check);
  if (previous === undefined) tables.nodesByCheckId.set(compoundKey(id, nodeKey), nodeKey);
  if (!passes(check)) tables.checksNotPassing.set(stateKey(check, key), check);
  if (check.ServiceID !== '') tables.checksByService.set(serviceKey(check, key), check);
  attach(tables, nodeKey, check.ServiceID, (checks) => withCheck(checks, check, id));
}

/** Takes a check out of the indexes and from its node or instance; the table itself is left to the caller. */
function unindexCheck(tables: Tables, nodeKey: string, check: HealthCheck): void {
  const key = compoundKey(nodeKey, nameKey(check.CheckID));
  if (!passes(check)) tables.checksNotPassing.delete(stateKey(check, key));
  if (check.ServiceID !== '') tables.checksByService.delete(serviceKey(check, key));
  attach(tables, nodeKey, check.ServiceID, (checks) => checks.filter((other) => other !== check));
}

/** Case-insensitive, like queries by state. */
export function passes({ Status }: HealthCheck): boolean {
  return Status === PASSING || Status.toLowerCase() === PASSING;
}

function stateKey(check: HealthCheck, key: string): string {
  return compoundKey(nameKey(check.Status), key);
}

function serviceKey(check: HealthCheck, key: string): string {
  return compoundKey(nameKey(check.ServiceName), key);
}

function attach(
  tables: Tables,
  nodeKey: string,
  serviceId: string,
  change: (checks: readonly HealthCheck[]) => HealthCheck[],
): void {
  if (serviceId !== '') {
    const instance = tables.instances.get(compoundKey(nodeKey, nameKey(serviceId)));
    if (instance !== undefined) replaceInstance(tables, { ...instance, checks: change(instance.checks) });
    return;
  }
  const node = tables.nodes.get(nodeKey);
  if (node === undefined) return;
  const changed = { ...node, checks: change(node.checks) };
  tables.nodes.set(nodeKey, changed);
  if (node.node.ID !== '') tables.nodesById.set(node.node.ID.toLowerCase(), changed);
}

/** Returns a copy with the check inserted in ID order, or in place of the one with its ID. */
function withCheck(checks: readonly HealthCheck[], check: HealthCheck, id: string): HealthCheck[] {
  if (checks.length === 0) return [check];
  let [at, end] = [0, checks.length];
  while (at < end) {
    const middle = (at + end) >> 1;
    if (nameKey((checks[middle] as HealthCheck).CheckID) < id) at = middle + 1;
    else end = middle;
  }
  const isKnown = at < checks.length && nameKey((checks[at] as HealthCheck).CheckID) === id;
  return checks.toSpliced(at, isKnown ? 1 : 0, check);
}

function instanceOf(tables: Tables, nodeKey: string, serviceId: string): InstanceRecord | undefined {
  if (serviceId === '') return undefined;
  const instance = tables.instances.get(compoundKey(nodeKey, nameKey(serviceId)));
  if (instance === undefined) throw new Refusal(MISSING_SERVICE);
  return instance;
}

/**
 * Raises the index and wakes the watchers of the check's service or, for a node check, of all services on the
 * node.
 */
function* touchCheck(change: Change, nodeKey: string, check: HealthCheck): Steps<void> {
  const { instances } = change.tables;
  if (check.ServiceID !== '')
    return touchServiceCheck(change, check, instances.get(compoundKey(nodeKey, nameKey(check.ServiceID))));
  touchCheckLists(change, check);
  if (change.touchedNodes?.has(nodeKey)) return;
  change.touchedNodes?.add(nodeKey);
  yield* instances.scanInSteps(keysUnder(nodeKey), (instance) => {
    raiseInstance(change, instance);
    touchHealth(change, instance.service);
  });
}

function touchServiceCheck(change: Change, check: HealthCheck, instance: InstanceRecord | undefined): void {
  touchCheckLists(change, check);
  change.watches.touch(topic.serviceChecks(check.ServiceName));
  if (instance === undefined) return;
  raiseInstance(change, instance);
  touchHealth(change, instance.service);
}

function touchCheckLists({ watches }: Change, { Node, Status }: HealthCheck): void {
  watches.touch(topic.nodeChecks(Node));
  watches.touch(ANY_STATE);
  watches.touch(topic.checksInState(Status));
}
