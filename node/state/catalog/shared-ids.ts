/** Tells which IDs of a floating service other hosts use too. Its agent needs that while no server responds. */

import { type ItemKind, itemKey } from '../../../shared/model/final-removals.ts';
import { clusterLevel } from '../cluster-level.ts';
import { compoundKey, keysUnder, nameKey } from '../collections/byte-text.ts';
import type { FloatingRecord } from '../records.ts';
import type { Tables } from '../tables.ts';
import { departuresOf } from './absent-items.ts';

export function sharesServiceId(record: FloatingRecord): boolean {
  return sharedIdsOf(record, 'service').length > 0;
}

export function sharedChecksOf(tables: Tables, record: FloatingRecord): string[] {
  const local = ttlIdsOf(record).filter((id) => isAlsoLocal(tables, record.node, id));
  return [...new Set([...sharedIdsOf(record, 'check'), ...local])];
}

/** The floating service whose check ID becomes shared when this node registers a TTL check with it. */
export function newlySharing(tables: Tables, node: string, checkId: string): FloatingRecord | undefined {
  const record = tables.floatingByCheck.get(nameKey(checkId));
  if (record === undefined || nameKey(record.node) === nameKey(node) || clusterLevel(tables) < 11)
    return undefined;
  return ttlIdsOf(record).includes(checkId) && !isAlsoLocal(tables, record.node, checkId)
    ? record
    : undefined;
}

function sharedIdsOf({ origin }: FloatingRecord, kind: ItemKind): string[] {
  const prefix = itemKey(kind, '');
  return (
    origin?.sharedIds?.flatMap((item) => (item.startsWith(prefix) ? item.slice(prefix.length) : [])) ?? []
  );
}

function ttlIdsOf({ parts }: FloatingRecord): string[] {
  return parts.flatMap(({ checks }) =>
    checks.flatMap(({ check }) => (check.Type === 'ttl' ? check.CheckID : [])),
  );
}

/** Whether another agent than the assigned one has a TTL check with this ID, or has left with any check that has it. */
function isAlsoLocal(tables: Tables, assigned: string, checkId: string): boolean {
  if (clusterLevel(tables) < 11) return false;
  let isFound = departuresOf(tables, itemKey('check', checkId)).length > 0;
  tables.nodesByCheckId.scan(keysUnder(nameKey(checkId)), (node) => {
    isFound ||=
      node !== nameKey(assigned) && tables.checks.get(compoundKey(node, nameKey(checkId)))?.Type === 'ttl';
    return !isFound;
  });
  return isFound;
}
