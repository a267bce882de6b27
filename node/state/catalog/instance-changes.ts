/**
 * The recent changes to the instances of large services, so that a watcher need not read all instances again. They are
 * not part of snapshots, so servers may remember different amounts.
 */

import { isSameData } from '../../../shared/collections/same-data.ts';
import type { InstanceName } from '../../../shared/model/catalog.ts';
import type { Change } from '../change.ts';
import { compoundKey, exactKey, nameKey } from '../collections/byte-text.ts';
import { OrderedMap } from '../collections/ordered-map.ts';
import type { InstanceChangesRecord, InstanceRecord } from '../records.ts';
import { raiseService, restoredIndex, serviceIndex } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';

/** A smaller service is cheap to read in full. */
export const MIN_INSTANCES = 64;
export const MAX_CHANGES = 512;

/** Raises the index of an instance's service, because the instance, its node or one of their checks has changed. */
export function raiseInstance({ tables, index }: Change, { nodeKey, service }: InstanceRecord): void {
  const { ID: ServiceID, Service: ServiceName } = service;
  const isLarge = (tables.serviceTags.get(exactKey(ServiceName))?.count ?? 0) >= MIN_INSTANCES;
  const node = isLarge ? tables.nodes.get(nodeKey) : undefined;
  if (node === undefined) tables.instanceChanges.delete(nameKey(ServiceName));
  else noteChange(tables, index, { Node: node.node.Node, ServiceID, ServiceName });
  raiseService(tables, ServiceName, index);
}

/**
 * Lists the instances that were added, changed or removed after an index of the service.
 *
 * @returns undefined if that is unknown, which includes any index that the service never had
 */
export function changedInstances(tables: Tables, service: string, index: number): InstanceName[] | undefined {
  if (serviceIndex(tables, service) === undefined) return undefined;
  const { sinceIndex, changes } = tables.instanceChanges.get(nameKey(service)) ?? unchanged(tables, service);
  if (index !== sinceIndex && !changes.some((change) => change.index === index)) return undefined;
  const names = changes.flatMap((change) => (change.index > index ? [change.name] : []));
  return [...new Map(names.map((name) => [JSON.stringify(name), name])).values()];
}

/** Returns tables in which a query by service name finds only these instances. */
export function withOnlyInstances(tables: Tables, names: readonly InstanceName[]): Tables {
  const instancesByName = new OrderedMap<InstanceRecord>();
  for (const { Node, ServiceID, ServiceName } of names) {
    const key = compoundKey(nameKey(ServiceName), nameKey(Node), nameKey(ServiceID));
    const instance = tables.instancesByName.get(key);
    if (instance !== undefined) instancesByName.set(key, instance);
  }
  return { ...tables, instancesByName };
}

function noteChange(tables: Tables, index: number, name: InstanceName): void {
  const key = nameKey(name.ServiceName);
  const { sinceIndex, changes } = tables.instanceChanges.get(key) ?? unchanged(tables, name.ServiceName);
  const last = changes.at(-1);
  // A registration changes the instance, and then each of its checks.
  if (last?.index === index && isSameData(last.name, name)) return;
  const dropped = changes.length < MAX_CHANGES ? undefined : changes[0];
  const kept = changes.slice(dropped === undefined ? 0 : 1);
  kept.push({ index, name });
  tables.instanceChanges.set(key, { sinceIndex: dropped?.index ?? sinceIndex, changes: kept });
}

/** Starts at the index that a read of the service reports now. */
function unchanged(tables: Tables, service: string): InstanceChangesRecord {
  return { sinceIndex: Math.max(serviceIndex(tables, service) ?? 1, restoredIndex(tables)), changes: [] };
}
