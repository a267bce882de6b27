/**
 * The services and checks that absent agents still have, and what has become of each. An agent brings back what it had when it
 * left, and drops what has been removed or replaced meanwhile. Below level 11, `level-10/` keeps the same facts.
 */

import type { DeregisterRequest, RegisterRequest } from '../../../shared/model/catalog.ts';
import { DEREGISTERED, type ItemKind, itemKey } from '../../../shared/model/final-removals.ts';
import { type Change, Refusal } from '../change.ts';
import { clusterLevel } from '../cluster-level.ts';
import { compoundKey, keysUnder, nameKey } from '../collections/byte-text.ts';
import type { AbsentItem, Departure } from '../records.ts';
import { raiseTable } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';
import { itemDigest, itemsIn } from './item-digest.ts';
import * as formerDepartures from './level-10/departures.ts';
import * as formerRemovals from './level-10/final-removals.ts';

const TABLE_LEVEL = 11;
/** Of each fate, so that a fleet that leaves cannot evict acknowledged removals. */
const MAX_ITEMS = 10_000;
/** Every write of the ID reads them all, and a whole fleet may use one ID. */
const MAX_DEPARTURES_PER_ID = 16;
const MAX_DEPARTURE_LENGTH = 2048;

type Left = Extract<AbsentItem, { fate: 'left' }>;

/** The departed agents' items with exactly this ID. A check goes with its service. */
export function departuresOf(tables: Tables, item: string): Departure[] {
  if (!hasTable(tables)) return formerDepartures.departuresOf(tables, item);
  return leftWith(tables, item)
    .map(({ departure }) => departure)
    .filter(({ ID, nodeId }) => !isRemovedAt(tables, nodeId, itemKey('service', ID)));
}

export function departureAt(tables: Tables, node: string, item: string): Departure | undefined {
  return departuresOf(tables, item).find(({ Node }) => nameKey(Node) === nameKey(node));
}

/** Whether the agent is to drop the item. */
export function isRemovedAt(tables: Tables, nodeId: string, item: string): boolean {
  return itemsWith(tables, item).some(
    (each) => each.fate === 'removed' && each.nodeId === nodeId.toLowerCase(),
  );
}

/** Everything that the agent with this ID and name has yet to account for. */
export function absentItemsOf(tables: Tables, nodeId: string, node: string): AbsentItem[] {
  if (tables.absentItems.size === 0) return [];
  return [nodeId.toLowerCase(), nameKey(node)].flatMap((key) =>
    tables.absentItemsByAgent.values(keysUnder(key)),
  );
}

/** The node's agent-local registrations. Call it before the node is removed, and `recordDepartures` afterwards. */
export function departuresFrom({ nowMs, tables }: Change, nodeKey: string): formerDepartures.Departures {
  const { ID: nodeId = '', Node = '', Address: own = '' } = tables.nodes.get(nodeKey)?.node ?? {};
  const found: [string, Departure][] = [];
  const add = (kind: ItemKind, id: string, serviceId: string): boolean => {
    const instance = tables.instances.get(compoundKey(nodeKey, nameKey(serviceId)));
    const { ID = '', Service = '', Address = '', Port = 0 } = instance?.service ?? {};
    const departure = {
      nodeId,
      Node,
      ID,
      Service,
      Address: Address || own,
      ...(Address === '' && { IsNodeAddress: true }),
      Port,
      LeftMs: Math.floor(nowMs),
      IsShared: false,
    };
    const isLeaders = id === (kind === 'service' ? 'consul' : 'serfHealth');
    const floats = nameKey(tables.floatingByService.get(nameKey(serviceId))?.node ?? '') === nodeKey;
    if (!isLeaders && !floats) found.push([itemKey(kind, id), departure]);
    return found.length < MAX_ITEMS;
  };
  if (nodeId === '') return found;
  tables.instances.scan(keysUnder(nodeKey), ({ service }) => add('service', service.ID, service.ID));
  tables.checks.scan(keysUnder(nodeKey), ({ CheckID, ServiceID }) => add('check', CheckID, ServiceID));
  return found;
}

export function recordDepartures(change: Change, departures: formerDepartures.Departures): void {
  const { index, tables } = change;
  if (!hasTable(tables)) {
    formerDepartures.recordDepartures(change, departures);
    return;
  }
  for (const [item, departure] of departures) {
    if (item.length + JSON.stringify(departure).length > MAX_DEPARTURE_LENGTH) continue;
    // The catalog still had it, so a removal that is recorded for it is outdated.
    forget(tables, departure.Node, departure.nodeId, item);
    const others = leftWith(tables, item).sort((a, b) => b.index - a.index);
    for (const oldest of others.slice(MAX_DEPARTURES_PER_ID - 1)) remove(tables, oldest);
    storeAbsentItem(tables, left(item, { ...departure, IsShared: others.length > 0 }, index));
  }
}

/** Call it when an agent's node enters the catalog. Another agent with the name ends the departures of the former. */
export function recordReturn(change: Change, node: string, nodeId: string): void {
  const { nowMs, tables } = change;
  if (!hasTable(tables)) {
    formerDepartures.recordReturn(change, node);
    return;
  }
  for (const each of absentItemsOf(tables, '', node)) {
    if (each.fate === 'removed') continue;
    if (each.nodeId !== nodeId.toLowerCase()) remove(tables, each);
    else
      storeAbsentItem(tables, { ...each, departure: { ReturnedMs: Math.floor(nowMs), ...each.departure } });
  }
}

/** Notes that another item with this ID was removed. Its owner may repeat the deregistration, which must not hit a departed one. */
export function shareDepartures(tables: Tables, item: string): void {
  if (!hasTable(tables)) {
    formerDepartures.shareDepartures(tables, item);
    return;
  }
  for (const each of leftWith(tables, item))
    storeAbsentItem(tables, { ...each, departure: { ...each.departure, IsShared: true } });
}

/** A removal is bound to the node's ID, so it outlives the node's entry and does not affect a successor with its name. */
export function recordFinalRemoval(
  change: Change,
  request: Pick<DeregisterRequest, 'CheckID' | 'Node' | 'ServiceID'>,
): void {
  const { index, tables, watches } = change;
  if (!hasTable(tables)) {
    formerRemovals.recordFinalRemoval(change, request);
    return;
  }
  const [kind, id]: [ItemKind, string] = request.ServiceID
    ? ['service', request.ServiceID]
    : ['check', request.CheckID];
  const item = itemKey(kind, id);
  const nodeId =
    departureAt(tables, request.Node, item)?.nodeId ?? tables.nodes.get(nameKey(request.Node))?.node.ID;
  if (!nodeId) return;
  storeAbsentItem(tables, { fate: 'removed', digest: itemDigest(item), nodeId: nodeId.toLowerCase(), index });
  // The holders of the ID have changed, even if the catalog does not.
  raiseTable(tables, 'services', index);
  watches.touch(topic.services);
  // A live agent accepts heartbeats until it has dropped the item.
  watches.touch(topic.heartbeatRoutes);
}

/**
 * Forgets the removal or departure of each item that is registered anew.
 *
 * @throws Refusal if the request only repeats the registration of a removed item
 */
export function admitRegistration(tables: Tables, request: RegisterRequest): void {
  if (!hasTable(tables)) {
    formerRemovals.admitRegistration(tables, request);
    return;
  }
  if (tables.absentItems.size === 0) return;
  const nodeId = request.ID || (tables.nodes.get(nameKey(request.Node))?.node.ID ?? '');
  for (const item of itemsIn(request)) {
    if (request.Repeats?.includes(item) && isRemovedAt(tables, nodeId, item))
      throw new Refusal(DEREGISTERED + item);
    forget(tables, request.Node, nodeId, item);
  }
}

/** An agent has dropped the removed items with these digests, and has synced the others that it had at `index`. */
export function endAbsence(
  tables: Tables,
  {
    dropped,
    index,
    node,
    nodeId,
  }: { node: string; nodeId: string; index: number; dropped: readonly string[] },
): void {
  const digests = new Set(dropped);
  for (const each of absentItemsOf(tables, nodeId, node))
    if (each.index <= index && (each.fate === 'left' || digests.has(each.digest))) remove(tables, each);
}

/** A snapshot's removals may precede a newer registration, which its agent would then delete. */
export function keepFinalRemovals(tables: Tables, restored: Tables): void {
  formerRemovals.keepFinalRemovals(tables, restored);
  for (const each of restored.absentItemsByAge.values(keysUnder('removed'))) remove(restored, each);
  adoptFormerItems(restored);
  for (const each of tables.absentItemsByAge.values(keysUnder('removed'))) storeAbsentItem(restored, each);
}

/** Moves what earlier levels have recorded into the table, once the level has it. */
export function adoptFormerItems(tables: Tables): void {
  if (!hasTable(tables)) return;
  for (const { departure, index, item } of formerDepartures.takeDepartures(tables))
    storeAbsentItem(tables, left(item, departure, index));
  for (const removal of formerRemovals.takeRemovals(tables))
    storeAbsentItem(tables, { fate: 'removed', ...removal });
}

/** Replaces the agent's entry for that item, and evicts the oldest of its fate if there are too many. */
export function storeAbsentItem(tables: Tables, item: AbsentItem): void {
  const before = tables.absentItems.get(keysOf(item).own);
  if (before !== undefined) remove(tables, before);
  const { byAge, byAgent, own } = keysOf(item);
  tables.absentItems.set(own, item);
  tables.absentItemsByAgent.set(byAgent, item);
  tables.absentItemsByAge.set(byAge, item);
  const count = (tables.absentItemCounts.get(item.fate) ?? 0) + 1;
  tables.absentItemCounts.set(item.fate, count);
  if (count <= MAX_ITEMS) return;
  let oldest = item;
  tables.absentItemsByAge.scan(keysUnder(item.fate), (each) => {
    oldest = each;
    return false;
  });
  remove(tables, oldest);
}

function remove(tables: Tables, item: AbsentItem): void {
  const { byAge, byAgent, own } = keysOf(item);
  tables.absentItems.delete(own);
  tables.absentItemsByAgent.delete(byAgent);
  tables.absentItemsByAge.delete(byAge);
  const count = (tables.absentItemCounts.get(item.fate) ?? 0) - 1;
  if (count > 0) tables.absentItemCounts.set(item.fate, count);
  else tables.absentItemCounts.delete(item.fate);
}

function forget(tables: Tables, node: string, nodeId: string, item: string): void {
  for (const each of itemsWith(tables, item)) {
    const hasName = each.fate === 'left' && nameKey(each.departure.Node) === nameKey(node);
    if (hasName || each.nodeId === nodeId.toLowerCase()) remove(tables, each);
  }
}

function itemsWith({ absentItems }: Tables, item: string): AbsentItem[] {
  return absentItems.size === 0 ? [] : absentItems.values(keysUnder(itemDigest(item)));
}

function leftWith(tables: Tables, item: string): Left[] {
  return itemsWith(tables, item).filter((each): each is Left => each.fate === 'left' && each.item === item);
}

function left(item: string, departure: Departure, index: number): Left {
  return {
    fate: 'left',
    digest: itemDigest(item),
    nodeId: departure.nodeId.toLowerCase(),
    index,
    item,
    departure,
  };
}

function keysOf(item: AbsentItem): { own: string; byAgent: string; byAge: string } {
  const own = compoundKey(item.digest, item.nodeId);
  return {
    own,
    byAgent: compoundKey(item.fate === 'left' ? nameKey(item.departure.Node) : item.nodeId, own),
    byAge: compoundKey(item.fate, `${item.index}`.padStart(16, '0'), own),
  };
}

function hasTable(tables: Tables): boolean {
  return clusterLevel(tables) >= TABLE_LEVEL;
}
