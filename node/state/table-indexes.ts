/** The last-change index per table, service and node, from which `X-Consul-Index` is derived. */

import { nameKey } from './collections/byte-text.ts';
import type { Tables } from './tables.ts';
import { type AclTable, type Topic, topic } from './topics.ts';

export type TableName =
  | AclTable
  | 'acl-bootstrap'
  | 'authority'
  | 'nodes'
  | 'services'
  | 'checks'
  | 'kvs'
  | 'kv-versions'
  | 'sessions'
  | 'coordinates'
  | 'prepared-queries'
  | 'config-entries'
  | 'migration'
  | 'undo'
  | 'floating';

/** When a service last lost its last instance. */
const EXTINCTION = 'extinction';

/** When a node was last removed. */
const NODE_REMOVAL = 'node-removal';

/** The highest index of any reaped tombstone. */
const REAPED = 'reaped';

/** The index of the last snapshot restore, or the cluster's first one. No response has a lower index. */
const RESTORED = 'restored';

/** Present once an agent has returned a lost cluster's floating service to this one. */
const SUCCESSOR = 'successor';

/** The offset of state indexes from log indexes, set for a new cluster and by restoring a snapshot with higher indexes. */
const OFFSET = 'offset';

/** The newest change of any of the tables, ≥ 1. */
export function tableIndex(tables: Tables, ...names: readonly TableName[]): number {
  let highest = 1;
  for (const name of names) highest = Math.max(highest, tables.indexes.get(name) ?? 0);
  return highest;
}

/** At least one of these topics is touched whenever `tableIndex` increases. */
export function tableTopics(...names: readonly TableName[]): Topic[] {
  return names.flatMap((name) => TOPICS[name] ?? name);
}

const TOPICS: Partial<Readonly<Record<TableName, readonly Topic[]>>> = {
  'acl-bootstrap': [topic.acl('acl-tokens')],
  checks: [topic.checksInState('any')],
  kvs: [topic.kvTree('')],
  'prepared-queries': [topic.queries],
  // Service results include node checks.
  services: [topic.services, topic.checksInState('any')],
};

export function raiseTable(tables: Tables, name: TableName, index: number): void {
  tables.indexes.set(name, index);
}

/** The newest change of a service; undefined while it has no instances. */
export function serviceIndex(tables: Tables, service: string): number | undefined {
  return tables.indexes.get(serviceEntry(service));
}

export function raiseService(tables: Tables, service: string, index: number): void {
  tables.indexes.set(serviceEntry(service), index);
}

export function markExtinct(tables: Tables, service: string, index: number): void {
  tables.indexes.delete(serviceEntry(service));
  tables.indexes.set(EXTINCTION, index);
}

/** The newest change of a node's record or its services; undefined when it is unknown. */
export function nodeIndex(tables: Tables, nodeKey: string): number | undefined {
  return tables.indexes.get(nodeEntry(nodeKey));
}

export function raiseNode(tables: Tables, nodeKey: string, index: number): void {
  tables.indexes.set(nodeEntry(nodeKey), index);
}

export function markRemoved(tables: Tables, nodeKey: string, index: number): void {
  tables.indexes.delete(nodeEntry(nodeKey));
  tables.indexes.delete(sharingEntry(nodeKey));
  tables.indexes.set(NODE_REMOVAL, index);
}

/** When another node last began to use the ID of a check that is placed on this one, ≥ 0. */
export function sharingIndex(tables: Tables, nodeKey: string): number {
  return tables.indexes.get(sharingEntry(nodeKey)) ?? 0;
}

export function raiseSharing(tables: Tables, nodeKey: string, index: number): void {
  tables.indexes.set(sharingEntry(nodeKey), index);
}

export function nodeRemovalIndex(tables: Tables): number {
  return tables.indexes.get(NODE_REMOVAL) ?? 1;
}

export function extinctionIndex(tables: Tables): number | undefined {
  return tables.indexes.get(EXTINCTION);
}

export function reapedIndex(tables: Tables): number {
  return tables.indexes.get(REAPED) ?? 0;
}

export function raiseReaped(tables: Tables, index: number): void {
  tables.indexes.set(REAPED, Math.max(index, reapedIndex(tables)));
}

/** The floor of all responses' indexes, ≥ 0. */
export function restoredIndex(tables: Tables): number {
  return tables.indexes.get(RESTORED) ?? 0;
}

/** The offset of state indexes from log indexes, ≥ 0. */
export function indexOffset(tables: Tables): number {
  return tables.indexes.get(OFFSET) ?? 0;
}

export function markRestored(tables: Tables, index: number, offset: number): void {
  tables.indexes.set(RESTORED, index);
  tables.indexes.set(OFFSET, offset);
}

export function isSuccessor(tables: Tables): boolean {
  return tables.indexes.get(SUCCESSOR) !== undefined;
}

export function setSuccessor(tables: Tables, isSet: boolean): void {
  if (isSet) tables.indexes.set(SUCCESSOR, 1);
  else tables.indexes.delete(SUCCESSOR);
}

/** Whether a floating service came from another cluster's snapshot, and has not been registered here since. */
export function isImported(tables: Tables, id: string): boolean {
  return tables.indexes.get(importEntry(id)) !== undefined;
}

export function setImported(tables: Tables, id: string, isSet: boolean): void {
  if (isSet) tables.indexes.set(importEntry(id), 1);
  else if (isImported(tables, id)) tables.indexes.delete(importEntry(id));
}

/** The highest index of any change that the tables know of, ≥ 0. */
export function highestIndex(tables: Tables): number {
  let highest = 0;
  for (const [name, index] of tables.indexes.entries())
    if (name !== OFFSET) highest = Math.max(highest, index);
  return highest;
}

/** Joined for the same reason as a `compoundKey`. */
function nodeEntry(nodeKey: string): string {
  return ['node', nodeKey].join('.');
}

function sharingEntry(nodeKey: string): string {
  return ['sharing', nodeKey].join('.');
}

function serviceEntry(service: string): string {
  return ['service', nameKey(service)].join('.');
}

function importEntry(id: string): string {
  return ['imported', nameKey(id)].join('.');
}
