/** Stores and removes service instances, maintains their indexes and notifies watchers. */

import type { Service } from '../../../shared/model/catalog.ts';
import type { Change } from '../change.ts';
import { compoundKey, exactKey, keysUnder, nameKey } from '../collections/byte-text.ts';
import type { InstanceRecord } from '../records.ts';
import { markExtinct, raiseNode, raiseTable } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';
import { connectName } from './catalog-records.ts';
import { raiseInstance } from './instance-changes.ts';

const CONNECT_KINDS = [
  'connect-native',
  'api-gateway',
  'connect-proxy',
  'ingress-gateway',
  'mesh-gateway',
  'terminating-gateway',
];

/** Replaces an instance's record, including its checks, without raising an index or waking watchers. */
export function replaceInstance(tables: Tables, instance: InstanceRecord): void {
  const { nodeKey, service } = instance;
  const id = nameKey(service.ID);
  const previous = tables.instances.set(compoundKey(nodeKey, id), instance);
  if (previous === undefined) tables.nodesByServiceId.set(compoundKey(id, nodeKey), nodeKey);
  tables.instancesByName.set(compoundKey(nameKey(service.Service), nodeKey, id), instance);
  const connect = connectName(service);
  if (connect !== undefined) {
    tables.instancesByConnect.set(compoundKey(nameKey(connect), nodeKey, id), instance);
  }
}

/** Adds or changes an instance: `existing` is the record that it replaces. */
export function storeInstance(
  change: Change,
  instance: InstanceRecord,
  existing: InstanceRecord | undefined,
  nodeName: string,
): void {
  const { tables, index } = change;
  if (existing !== undefined) unindex(tables, existing);
  replaceInstance(tables, instance);
  countTags(tables, instance.service, 1);
  raiseTable(tables, 'services', index);
  raiseInstance(change, instance);
  if (existing !== undefined && isRenamed(existing.service, instance.service)) leaveName(change, existing);
  if (existing !== undefined) touchInstance(change, existing.service);
  touchInstance(change, instance.service);
  touchServices(change, nodeName);
}

export function removeInstance(change: Change, instance: InstanceRecord, nodeName: string): void {
  const { tables, index } = change;
  unindex(tables, instance);
  const id = nameKey(instance.service.ID);
  tables.instances.delete(compoundKey(instance.nodeKey, id));
  tables.nodesByServiceId.delete(compoundKey(id, instance.nodeKey));
  raiseTable(tables, 'services', index);
  leaveName(change, instance);
  touchInstance(change, instance.service);
  touchServices(change, nodeName);
}

/** Notifies watchers that an instance or its node has changed. */
export function touchInstance(change: Change, service: Service): void {
  change.watches.touch(topic.service(service.Service));
  touchHealth(change, service);
}

/** Notifies watchers that a check affecting the instance has changed. */
export function touchHealth(change: Change, service: Service): void {
  change.watches.touch(topic.serviceHealth(service.Service));
  const connect = connectName(service);
  if (connect !== undefined) change.watches.touch(topic.connect(connect));
}

/** All instances on a node, ordered by service ID. */
export function instancesOn(tables: Tables, nodeKey: string): InstanceRecord[] {
  return tables.instances.values(keysUnder(nodeKey));
}

function touchServices(change: Change, nodeName: string): void {
  raiseNode(change.tables, nameKey(nodeName), change.index);
  change.watches.touch(topic.services);
  change.watches.touch(topic.node(nodeName));
}

/** Updates a service's index after it loses an instance, and marks it extinct if that was the last. */
function leaveName(change: Change, instance: InstanceRecord): void {
  const { tables, index } = change;
  const name = instance.service.Service;
  raiseInstance(change, instance);
  if (!hasInstances(tables, name)) markExtinct(tables, name, index);
}

function hasInstances(tables: Tables, serviceName: string): boolean {
  let hasAny = false;
  tables.instancesByName.scan(keysUnder(nameKey(serviceName)), () => {
    hasAny = true;
    return false;
  });
  return hasAny;
}

function unindex(tables: Tables, { nodeKey, service }: InstanceRecord): void {
  const id = nameKey(service.ID);
  tables.instancesByName.delete(compoundKey(nameKey(service.Service), nodeKey, id));
  const connect = connectName(service);
  if (connect !== undefined) tables.instancesByConnect.delete(compoundKey(nameKey(connect), nodeKey, id));
  countTags(tables, service, -1);
}

/** Case-sensitive, like the keys under which watchers know an instance. */
function isRenamed(a: Service, b: Service): boolean {
  return a.Service !== b.Service || a.ID !== b.ID;
}

/** Maintains the instance count per service name, tag and kind. */
export function countTags(tables: Tables, service: Service, by: 1 | -1): void {
  const name = service.Service;
  count(tables, exactKey(name), name, undefined, by);
  for (const tag of new Set(service.Tags)) {
    count(tables, compoundKey(exactKey(name), exactKey(tag)), name, tag, by);
  }
  if (service.Kind) countKind(tables, service.Kind, by);
  else if (name !== 'consul') countKind(tables, 'billable', by);
  if (service.Connect.Native === true) countKind(tables, 'connect-native', by);
}

function countKind({ instanceCounts }: Tables, kind: string, by: 1 | -1): void {
  const total = (instanceCounts.get(exactKey(kind)) ?? 0) + by;
  if (total > 0) instanceCounts.set(exactKey(kind), total);
  else instanceCounts.delete(exactKey(kind));
}

/** Counts instances as `/v1/operator/usage` does, without reading them. */
export function usageCounts({ instanceCounts }: Tables) {
  const countOf = (kind: string) => instanceCounts.get(exactKey(kind)) ?? 0;
  return {
    ConnectServiceInstances: Object.fromEntries(CONNECT_KINDS.map((kind) => [kind, countOf(kind)])),
    BillableServiceInstances: countOf('billable'),
  };
}

function count(tables: Tables, key: string, name: string, tag: string | undefined, by: 1 | -1): void {
  const total = (tables.serviceTags.get(key)?.count ?? 0) + by;
  if (total > 0) tables.serviceTags.set(key, { name, tag, count: total });
  else tables.serviceTags.delete(key);
}
