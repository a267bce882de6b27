/** Decides which writes keep a previous value. Each function runs before the write changes the state. */

import { LOCK_FLAGS, SEMAPHORE_FLAGS } from '../../../shared/catalog/lock-flags.ts';
import { isSameData } from '../../../shared/collections/same-data.ts';
import type { StoredService } from '../../../shared/instances/stored-definition.ts';
import type { AclPolicy, AclRole } from '../../../shared/model/acl.ts';
import type { HealthCheck, HealthEntry } from '../../../shared/model/catalog.ts';
import type { FloatingPart } from '../../../shared/model/floating.ts';
import { isMaintenanceCheck } from '../../../shared/model/instance-state.ts';
import type { PreparedQuery } from '../../../shared/model/prepared-query.ts';
import { maintenanceEndOf, TIMED_MAINTENANCE_LEVEL } from '../../../shared/model/timed-maintenance.ts';
import type { Steps } from '../../lib/steps.ts';
import type { Change } from '../change.ts';
import { clusterLevel } from '../cluster-level.ts';
import { compoundKey, keysFrom, keysUnder, nameKey } from '../collections/byte-text.ts';
import type { FloatingRecord, InstanceRecord, KvRecord } from '../records.ts';
import type { Tables } from '../tables.ts';
import { type FloatingValue, OBJECT_TYPES } from './records.ts';
import { addRevision, undoState } from './revisions.ts';

/** A semaphore's earlier list of holders would admit more of them than its limit. */
export function isLockKey({ flags }: KvRecord): boolean {
  return flags === LOCK_FLAGS || flags === SEMAPHORE_FLAGS;
}

/** @param key byte text */
export function captureKey(change: Change, key: string, record: KvRecord, isDeleted: boolean): void {
  const excluded = undoState(change.tables)?.excluded;
  if (excluded === undefined || record.createIndex === change.index) return;
  if (excluded.some((prefix) => record.key.startsWith(prefix))) return;
  addRevision(change, 'key', key, change.isLockOperation || isLockKey(record) ? null : record, isDeleted);
}

/** @param prefix byte text */
export function* captureTree(change: Change, prefix: string): Steps<void> {
  if (undoState(change.tables) === undefined) return;
  yield* change.tables.kv.scanInSteps(keysFrom(prefix), (record, key) =>
    captureKey(change, key, record, true),
  );
}

/** @param after undefined for a deregistration */
export function captureFloating(
  change: Change,
  before: FloatingRecord,
  after?: readonly FloatingPart[],
): void {
  if (undoState(change.tables) === undefined) return;
  const floating = floatingValue(change.tables, before);
  if (after !== undefined && isSameData(floating.parts, after.map(definedPart))) return;
  addRevision(change, 'floating', nameKey(before.id), { floating }, after === undefined);
}

export function floatingValue(
  tables: Tables,
  { node, generation, origin, parts }: FloatingRecord,
): FloatingValue {
  const withCatalogTags = (part: FloatingPart): FloatingPart => {
    const { service } = part;
    const key = service.EnableTagOverride && compoundKey(nameKey(node), nameKey(service.ID));
    const entry = key && tables.instances.get(key);
    return entry ? { ...part, service: { ...service, Tags: entry.service.Tags } } : part;
  };
  const maintenance = parts[0]?.checks.find(({ check }) => isMaintenanceCheck(check))?.check;
  const maintenanceEnd = clusterLevel(tables) >= TIMED_MAINTENANCE_LEVEL && maintenanceEndOf(maintenance);
  return {
    node,
    generation,
    parts: parts.map(withCatalogTags).map(definedPart),
    maintenance: maintenance?.Notes ?? '',
    ...(maintenanceEnd && { maintenanceEnd }),
    ...(origin?.sharedIds && { origin: { caller: origin.caller, sharedIds: origin.sharedIds } }),
  };
}

/** Whose a deregistered service was, if it shared an ID. Its definition does not tell. */
export function formerOrigin({ undo }: Tables, id: string): FloatingValue['origin'] {
  const value = undo.get(OBJECT_TYPES.floating + nameKey(id))?.at(-1)?.value;
  return value && 'floating' in value ? value.floating.origin : undefined;
}

function definedPart({ service, checks }: FloatingPart): StoredService {
  return {
    service,
    checks: checks.flatMap(({ definition }) => {
      if (definition === null) return [];
      const { Token: _, ...rest } = definition;
      return { definition: rest };
    }),
  };
}

/** Ignores the entry of a floating service. */
export function captureEntry(change: Change, instance: InstanceRecord | undefined, isDeleted: boolean): void {
  if (instance === undefined || undoState(change.tables) === undefined) return;
  const entry = entryValue(change.tables, instance);
  if (entry === undefined || entry.Service.CreateIndex === change.index) return;
  addRevision(
    change,
    'entry',
    compoundKey(instance.nodeKey, nameKey(entry.Service.ID)),
    { entry },
    isDeleted,
  );
}

/** Undefined for the entry of a floating service or a server. */
export function entryValue(
  tables: Tables,
  { nodeKey, service, checks }: InstanceRecord,
): HealthEntry | undefined {
  const node = tables.nodes.get(nodeKey);
  const placed = tables.floatingByService.get(nameKey(service.ID));
  if (node === undefined || service.ID === 'consul' || (placed && nameKey(placed.node) === nodeKey))
    return undefined;
  return { Node: node.node, Service: service, Checks: [...node.checks, ...checks] };
}

/** On an external node, a check's definition is part of its instance. @param after undefined for a removal */
export function captureCheck(
  change: Change,
  nodeKey: string,
  before: HealthCheck,
  after?: HealthCheck,
): void {
  const { tables } = change;
  if (undoState(tables) === undefined || before.ServiceID === '') return;
  const isSame =
    before.ServiceID === after?.ServiceID &&
    before.Name === after.Name &&
    isSameData(before.Definition, after.Definition);
  if (isSame || isMaintenanceCheck(before) || hasAgent(tables, nodeKey)) return;
  captureEntry(change, tables.instances.get(compoundKey(nodeKey, nameKey(before.ServiceID))), false);
}

/** An external node's address is part of its instances. */
export function* captureNodeAddress(change: Change, nodeKey: string): Steps<void> {
  const { tables } = change;
  if (undoState(tables) === undefined || hasAgent(tables, nodeKey)) return;
  yield* tables.instances.scanInSteps(keysUnder(nodeKey), (instance) =>
    captureEntry(change, instance, false),
  );
}

function hasAgent(tables: Tables, nodeKey: string): boolean {
  return tables.checks.get(compoundKey(nodeKey, 'serfhealth')) !== undefined;
}

/** A query that is bound to a session ends with it. @param after undefined for a deletion */
export function captureQuery(change: Change, query: PreparedQuery, after?: PreparedQuery): void {
  if (isRewrite(query, after)) return;
  addRevision(change, 'query', query.ID.toLowerCase(), query.Session === '' ? { query } : null, !after);
}

/** @param after undefined for a deletion */
export function captureNamed(change: Change, before: AclPolicy | AclRole, after?: AclPolicy | AclRole): void {
  if (isRewrite(before, after)) return;
  const id = before.ID.toLowerCase();
  if ('Rules' in before) addRevision(change, 'policy', id, { policy: before }, !after);
  else addRevision(change, 'role', id, { role: before }, !after);
}

function isRewrite(before: object, after: { readonly ModifyIndex: number } | undefined): boolean {
  return after !== undefined && isSameData({ ...before, ModifyIndex: after.ModifyIndex }, after);
}
