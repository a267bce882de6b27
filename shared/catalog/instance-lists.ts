/** Immutable, sorted lists of a service's instances, whose versions share their unchanged entries. */

import { isSameData } from '../collections/same-data.ts';
import type { HealthCheck, InstanceName, Node, Service } from '../model/catalog.ts';
import type { StateCheck } from '../model/instance-state.ts';

/** The fields of a `HealthEntry` that DNS, Prometheus discovery and the health metrics use. */
export interface InstanceSummary {
  readonly Node: NodeSummary;
  readonly Service: ServiceSummary;
  readonly Checks: readonly CheckSummary[];
  readonly HasNoAddress?: boolean | undefined;
}

export type NodeSummary = Pick<Node, 'Node' | 'Address' | 'Datacenter' | 'TaggedAddresses' | 'Meta'> & {
  readonly Locality?: Node['Locality'] | undefined;
  /** Set by Consul for a node that it has imported. */
  readonly PeerName?: string | undefined;
};

export type ServiceSummary = Pick<Service, 'ID' | 'Service' | 'Tags' | 'Address' | 'Meta' | 'Weights'> & {
  readonly [Field in 'Port' | 'Ports' | 'TaggedAddresses' | 'Locality']?: Service[Field] | undefined;
};

/** Only the first character of `Output` is kept. */
export type CheckSummary = StateCheck & Pick<HealthCheck, 'Node' | 'Name' | 'ServiceName'>;

export interface Difference<Item> {
  readonly removed: readonly Item[];
  readonly added: readonly Item[];
}

type Instances = readonly InstanceSummary[];

/** @param neighbour lends its equal values, which most instances of a service have in common */
export function summaryOf(entry: InstanceSummary, neighbour: InstanceSummary | undefined): InstanceSummary {
  const { Node: node, Service: service } = entry;
  const other = neighbour?.Service;
  return {
    Node: {
      Node: shared(node.Node, neighbour?.Node.Node),
      Address: shared(node.Address, neighbour?.Node.Address),
      Datacenter: node.Datacenter,
      TaggedAddresses: shared(node.TaggedAddresses, neighbour?.Node.TaggedAddresses),
      Meta: shared(node.Meta, neighbour?.Node.Meta),
      Locality: shared(node.Locality, neighbour?.Node.Locality),
      PeerName: node.PeerName,
    },
    Service: {
      ID: shared(service.ID, other?.ID),
      Service: shared(service.Service, other?.Service),
      Tags: shared(service.Tags, other?.Tags),
      Address: service.Address,
      Meta: shared(service.Meta, other?.Meta),
      Weights: shared(service.Weights, other?.Weights),
      Port: service.Port,
      Ports: shared(service.Ports, other?.Ports),
      TaggedAddresses: service.TaggedAddresses,
      Locality: shared(service.Locality, other?.Locality),
    },
    Checks: checkSummaries(entry.Checks, neighbour?.Checks),
    ...(entry.HasNoAddress && { HasNoAddress: true }),
  };
}

/** @param checks null from Consul, for a prepared query's instance that has none */
export function checkSummaries(
  checks: readonly CheckSummary[] | null,
  neighbours: readonly CheckSummary[] = [],
): CheckSummary[] {
  return (checks ?? []).map((check, at) => ({
    Node: shared(check.Node, neighbours[at]?.Node),
    CheckID: shared(check.CheckID, neighbours[at]?.CheckID),
    Name: shared(check.Name, neighbours[at]?.Name),
    Status: check.Status,
    Output: check.Output.slice(0, 1),
    ServiceID: shared(check.ServiceID, neighbours[at]?.ServiceID),
    ServiceName: shared(check.ServiceName, neighbours[at]?.ServiceName),
    Type: check.Type,
    Interval: check.Interval ?? '',
  }));
}

/**
 * Returns a function that replaces an entry by an equal one from these lists. Lists of one service, for several tags or
 * tokens, then take little more memory than one.
 */
export function entryInterner(lists: readonly Instances[]): (entry: InstanceSummary) => InstanceSummary {
  const cursors = lists.map((list) => ({ list, at: 0 }));
  return (entry) => {
    for (const cursor of cursors) {
      const { list } = cursor;
      // Entries arrive in about the same order.
      const next = list[cursor.at];
      const isNext = next !== undefined && compareInstances(next, entry) === 0;
      const at = isNext ? cursor.at : positionOf(list, entry.Node.Node, entry.Service.ID);
      cursor.at = at + 1;
      const known = list[at];
      if (known !== undefined && isSameData(known, entry)) return known;
    }
    return entry;
  };
}

/** Orders by node and service ID. The catalog compares both without regard to case. */
export function compareInstances(a: InstanceSummary, b: InstanceSummary): number {
  return compareTo(a, b.Node.Node, b.Service.ID);
}

/** Removes the `changed` instances from a sorted list, and inserts `added`. */
export function withChanges<Entry extends InstanceSummary>(
  list: readonly Entry[],
  changed: readonly InstanceName[],
  added: readonly Entry[],
): Difference<Entry> & { readonly items: readonly Entry[] } {
  if (changed.length + added.length === 0) return { items: list, removed: [], added };
  const items = list.slice();
  const removed: Entry[] = [];
  const replace = (node: string, id: string, ...entries: Entry[]) => {
    const at = positionOf(items, node, id);
    const found = items[at];
    removed.push(...items.splice(at, found && compareTo(found, node, id) === 0 ? 1 : 0, ...entries));
  };
  for (const { Node: node, ServiceID: id } of changed) replace(node, id);
  for (const entry of added) replace(entry.Node.Node, entry.Service.ID, entry);
  return { items, removed, added };
}

/** Compares two sorted lists. A shared entry costs only a comparison of references. */
export function differenceOf(before: Instances, after: Instances): Difference<InstanceSummary> {
  const removed: InstanceSummary[] = [];
  const added: InstanceSummary[] = [];
  let [i, j] = [0, 0];
  while (i < before.length && j < after.length) {
    const was = before[i] as InstanceSummary;
    const now = after[j] as InstanceSummary;
    const order = was === now ? 0 : compareInstances(was, now);
    if (was !== now && order <= 0) removed.push(was);
    if (was !== now && order >= 0) added.push(now);
    if (order <= 0) i++;
    if (order >= 0) j++;
  }
  return { removed: removed.concat(before.slice(i)), added: added.concat(after.slice(j)) };
}

function shared<T>(value: T, other: T | undefined): T {
  return other !== undefined && isSameData(value, other) ? other : value;
}

/** The position of the first entry that is not before this instance. */
function positionOf(list: Instances, node: string, id: string): number {
  let [low, high] = [0, list.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareTo(list[middle] as InstanceSummary, node, id) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

function compareTo(entry: InstanceSummary, node: string, id: string): number {
  return compareNames(entry.Node.Node, node) || compareNames(entry.Service.ID, id);
}

function compareNames(a: string, b: string): number {
  if (a === b) return 0;
  const first = a.toLowerCase();
  const second = b.toLowerCase();
  return Number(first > second) - Number(first < second);
}
