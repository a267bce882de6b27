/** The removals of `absent-items.ts` as protocol level 10 stores them, for its logs and snapshots. */

import type { DeregisterRequest, RegisterRequest } from '../../../../shared/model/catalog.ts';
import { DEREGISTERED, itemKey } from '../../../../shared/model/final-removals.ts';
import { type Change, Refusal } from '../../change.ts';
import { nameKey } from '../../collections/byte-text.ts';
import { raiseTable } from '../../table-indexes.ts';
import type { Tables } from '../../tables.ts';
import { topic } from '../../topics.ts';
import { itemDigest, itemsIn } from '../item-digest.ts';
import { departureAt, forgetDeparture } from './departures.ts';

/** In `indexes`. Entries are keyed by node ID, so they outlive the node's entry and do not affect a successor with its name. */
const PREFIX = 'deregistered.';
const MAX_REMOVALS = 10_000;
const DIGEST_LENGTH = 43;

export function recordFinalRemoval(
  { index, tables, watches }: Change,
  { CheckID, Node, ServiceID }: Pick<DeregisterRequest, 'CheckID' | 'Node' | 'ServiceID'>,
): void {
  const item = ServiceID ? itemKey('service', ServiceID) : itemKey('check', CheckID);
  // A successor with the node's name ends the departure when it registers the item.
  const nodeId = departureAt(tables, Node, item)?.nodeId ?? tables.nodes.get(nameKey(Node))?.node.ID;
  if (!nodeId) return;
  forgetDeparture(tables, Node, item);
  // The holders of the ID have changed, even if the catalog does not.
  raiseTable(tables, 'services', index);
  watches.touch(topic.services);
  tables.indexes.set(entryOf(nodeId, item), index);
  const all = removalsIn(tables);
  if (all.length > MAX_REMOVALS) tables.indexes.delete(all.reduce((a, b) => (b.index < a.index ? b : a)).key);
}

/**
 * Forgets the removal or departure of each item that is registered anew.
 *
 * @throws Refusal if the request only repeats the registration of a removed item
 */
export function admitRegistration(tables: Tables, request: RegisterRequest): void {
  const items = itemsIn(request);
  for (const item of items) forgetDeparture(tables, request.Node, item);
  const nodeId = request.ID || tables.nodes.get(nameKey(request.Node))?.node.ID;
  if (!nodeId || !hasRemovals(tables, nodeId)) return;
  const removed = items.filter((item) => tables.indexes.get(entryOf(nodeId, item)) !== undefined);
  const repeated = removed.find((item) => request.Repeats?.includes(item));
  if (repeated !== undefined) throw new Refusal(DEREGISTERED + repeated);
  for (const item of removed) tables.indexes.delete(entryOf(nodeId, item));
}

/** A snapshot's removals may precede a newer registration, which its agent would then delete. */
export function keepFinalRemovals(tables: Tables, restored: Tables): void {
  for (const { key } of removalsIn(restored)) restored.indexes.delete(key);
  for (const { index, key } of removalsIn(tables)) restored.indexes.set(key, index);
}

/** Removes and returns them all. */
export function takeRemovals(tables: Tables): { nodeId: string; digest: string; index: number }[] {
  return removalsIn(tables).map(({ index, key }) => {
    tables.indexes.delete(key);
    return { nodeId: key.slice(PREFIX.length, -DIGEST_LENGTH), digest: key.slice(-DIGEST_LENGTH), index };
  });
}

function removalsIn({ indexes }: Tables): { key: string; index: number }[] {
  const found: { key: string; index: number }[] = [];
  indexes.scanPrefix(PREFIX, (index, key) => void found.push({ key, index }));
  return found;
}

function hasRemovals({ indexes }: Tables, nodeId: string): boolean {
  let isFound = false;
  indexes.scanPrefix(PREFIX + nodeId.toLowerCase(), () => {
    isFound = true;
    return false;
  });
  return isFound;
}

function entryOf(nodeId: string, item: string): string {
  return [PREFIX, nodeId.toLowerCase(), itemDigest(item)].join('');
}
