/** Reads of the catalog: nodes, service names, instances. Results are in Consul's wire form and order. */

import type { Node, Service, ServiceNode } from '../../../shared/model/catalog.ts';
import { mapInChunks, type Steps } from '../../lib/steps.ts';
import { keysUnder, nameKey } from '../collections/byte-text.ts';
import { ALL } from '../collections/ordered-map.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { InstanceRecord, NodeRecord } from '../records.ts';
import { extinctionIndex, nodeIndex, nodeRemovalIndex, serviceIndex, tableIndex } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { type Topic, topic } from '../topics.ts';
import { instancesOn } from './instances.ts';

export type NodeMeta = Readonly<Record<string, string>>;

/** 'connect': proxies and native instances for the service. */
export type ServiceKind = 'service' | 'connect';

/** Lists the nodes matching `nodeMeta`, ordered by name. */
export function* listNodes(tables: Tables, nodeMeta: NodeMeta): Steps<QueryResult<Node[]>> {
  const value: Node[] = [];
  yield* tables.nodes.scanInSteps(ALL, ({ node }) => {
    if (hasMeta(node, nodeMeta)) value.push(node);
  });
  return resultFrom(['nodes', 'services'], [topic.nodes], value, 8 * value.length);
}

/**
 * Lists service names with the union of their instances' tags.
 *
 * @param nodeMeta includes only instances on matching nodes
 * @param matches includes only instances that satisfy this predicate
 */
export function* listServices(
  tables: Tables,
  nodeMeta: NodeMeta,
  select?: SelectInstances,
  canReadNode: (node: string) => boolean = () => true,
): Steps<QueryResult<Record<string, string[]>>> {
  if (Object.keys(nodeMeta).length === 0 && select === undefined) {
    const names = allNames(tables);
    return resultFrom(['services'], [topic.services], Object.fromEntries(names), 200 * names.size);
  }
  const names = Object.fromEntries(yield* namesOnNodes(tables, nodeMeta, canReadNode, select));
  return resultFrom(['nodes', 'services'], [topic.nodes, topic.services], names);
}

function allNames(tables: Tables): Map<string, string[]> {
  const names = new Map<string, string[]>();
  for (const { name, tag } of tables.serviceTags.values()) {
    if (tag === undefined) names.set(name, []);
    else names.get(name)?.push(tag);
  }
  return names;
}

type Row = readonly [Node, Service];
type SelectInstances = (rows: readonly Row[], entryOf: (row: Row) => ServiceNode) => Steps<Row[]>;

/** Its services are still listed, because their names need no `node:read`. */
const HIDDEN_NODE = { ID: '', Node: '', Address: '', TaggedAddresses: null, Meta: null };

function* namesOnNodes(
  tables: Tables,
  nodeMeta: NodeMeta,
  canReadNode: (node: string) => boolean,
  select: SelectInstances | undefined,
): Steps<Map<string, string[]>> {
  const rows: Row[] = [];
  for (const { key, node } of yield* tables.nodes.valuesInSteps(ALL)) {
    const visible = canReadNode(node.Node) ? node : { ...node, ...HIDDEN_NODE };
    if (!hasMeta(visible, nodeMeta)) continue;
    yield* tables.instances.scanInSteps(keysUnder(key), ({ service }) => rows.push([visible, service]));
  }
  const names = new Map<string, Set<string>>();
  const matching = select ? yield* select(rows, ([node, service]) => flatService(node, service)) : rows;
  yield* mapInChunks(matching, (chunk) => {
    for (const [, { Service, Tags }] of chunk) {
      const tags = names.get(Service) ?? new Set();
      for (const tag of Tags ?? []) tags.add(tag);
      names.set(Service, tags);
    }
    return [];
  });
  return new Map([...names].map(([name, tags]) => [name, [...tags]]));
}

/**
 * Lists a service's instances that have all the tags, flattened with their nodes and ordered by node and
 * service ID.
 */
export function* serviceNodes(
  tables: Tables,
  service: string,
  kind: ServiceKind,
  tags: readonly string[],
  nodeMeta: NodeMeta,
): Steps<QueryResult<ServiceNode[]>> {
  const value = yield* instancesOf(tables, service, kind, tags, nodeMeta, ({ node }, instance) =>
    flatService(node, instance.service),
  );
  return {
    value,
    indexOf: instancesIndex(service, kind, 'catalog'),
    topics: [kind === 'service' ? topic.service(service) : instancesTopic(service, kind)],
    weightBytes: 320 * value.length,
  };
}

/**
 * Maps the instances matching a service query, ordered by node and service ID. Connect queries ignore tags.
 */
export function* instancesOf<T>(
  tables: Tables,
  service: string,
  kind: ServiceKind,
  tags: readonly string[],
  nodeMeta: NodeMeta,
  make: (node: NodeRecord, instance: InstanceRecord) => T,
): Steps<T[]> {
  const table = kind === 'connect' ? tables.instancesByConnect : tables.instancesByName;
  const wanted = kind === 'service' ? [...new Set(tags.map((tag) => tag.toLowerCase()))] : [];
  const made: T[] = [];
  yield* table.scanInSteps(keysUnder(nameKey(service)), (instance) => {
    if (wanted.length > 0 && !hasTags(instance.service, wanted)) return;
    const node = nodeOf(tables, instance.nodeKey);
    if (hasMeta(node.node, nodeMeta)) made.push(make(node, instance));
  });
  return made;
}

export function nodeOf(tables: Tables, nodeKey: string): NodeRecord {
  const node = tables.nodes.get(nodeKey);
  if (node === undefined) throw new Error('state: an instance without its node');
  return node;
}

/** The topic for changes to the result of `instancesOf`, including checks. */
export function instancesTopic(service: string, kind: ServiceKind): Topic {
  return kind === 'service' ? topic.serviceHealth(service) : topic.connect(service);
}

/**
 * The index of a service query: the service's own index, or without instances the last extinction index of
 * any service, or failing that the index of the queried tables.
 */
export function instancesIndex(
  service: string,
  kind: ServiceKind,
  view: 'catalog' | 'health',
): (tables: Tables) => number {
  // A Connect query can span several services. The table indexes are an upper bound for all of them.
  if (kind !== 'service') return (now) => tableIndex(now, 'nodes', 'services', 'checks');
  return (now) =>
    serviceIndex(now, service) ??
    extinctionIndex(now) ??
    (view === 'catalog'
      ? tableIndex(now, 'nodes', 'services')
      : tableIndex(now, 'nodes', 'services', 'checks'));
}

/** A node with its services; null when it is unknown. */
export function nodeServices(tables: Tables, nameOrId: string): QueryResult<NodeWithServices | null> {
  const record = nodeByNameOrIdPrefix(tables, nameOrId);
  const value =
    record === undefined
      ? null
      : { Node: record.node, Services: instancesOn(tables, record.key).map(({ service }) => service) };
  return {
    value,
    indexOf: (now) => {
      // An ID prefix may later match an older node, so a per-node index could go backwards.
      const isByName = record === undefined ? !isIdPrefix(nameOrId) : record.key === nameKey(nameOrId);
      const own = record === undefined ? nodeRemovalIndex(now) : nodeIndex(now, record.key);
      return (isByName ? own : undefined) ?? tableIndex(now, 'nodes', 'services');
    },
    topics: nodeTopics(nameOrId, record),
  };
}

export interface NodeWithServices {
  readonly Node: Node;
  readonly Services: Service[];
}

/** Finds a node by name, or else by unique ID prefix. */
export function nodeByNameOrIdPrefix(tables: Tables, nameOrId: string): NodeRecord | undefined {
  const byName = tables.nodes.get(nameKey(nameOrId));
  if (byName !== undefined || !isIdPrefix(nameOrId)) return byName;
  const found: NodeRecord[] = [];
  tables.nodesById.scanPrefix(nameOrId.toLowerCase(), (record) => {
    found.push(record);
    return found.length < 2;
  });
  return found.length === 1 ? found[0] : undefined;
}

/** A lookup by ID prefix watches all nodes, since any of them can change the match. */
function nodeTopics(nameOrId: string, record: NodeRecord | undefined): Topic[] {
  const isByName = record !== undefined && record.key === nameKey(nameOrId);
  const topics = [topic.node(record?.node.Node ?? nameOrId)];
  if (record !== undefined && !isByName) topics.push(topic.node(nameOrId));
  if (!isByName && isIdPrefix(nameOrId)) topics.push(topic.nodes);
  return topics;
}

function isIdPrefix(text: string): boolean {
  return text.length >= 2 && text.length <= 36 && /^[0-9a-fA-F-]+$/.test(text);
}

let lastWanted: { readonly meta: NodeMeta; readonly keys: readonly string[] } = { meta: {}, keys: [] };

/** A scan asks this of every node, and listing the wanted keys costs more than finding one that differs. */
export function hasMeta(node: Pick<Node, 'Meta'>, wanted: NodeMeta): boolean {
  if (lastWanted.meta !== wanted) lastWanted = { meta: wanted, keys: Object.keys(wanted) };
  for (const key of lastWanted.keys) {
    if (node.Meta === null || !Object.hasOwn(node.Meta, key) || node.Meta[key] !== wanted[key]) return false;
  }
  return true;
}

function hasTags(service: Service, wantedLowerCase: readonly string[]): boolean {
  const tags = new Set(service.Tags?.map((tag) => tag.toLowerCase()));
  return wantedLowerCase.every((tag) => tags.has(tag));
}

/** Assigns the fields that follow an optional one, because a spread in the middle of a literal is ten times slower. */
export function flatService(node: Node, service: Service): ServiceNode {
  const flat: { -readonly [Field in keyof ServiceNode]?: ServiceNode[Field] } = {
    ID: node.ID,
    Node: node.Node,
    Address: node.Address,
    Datacenter: node.Datacenter,
    TaggedAddresses: node.TaggedAddresses,
    NodeMeta: node.Meta,
    ServiceKind: service.Kind ?? '',
    ServiceID: service.ID,
    ServiceName: service.Service,
    ServiceTags: service.Tags ?? [],
    ServiceAddress: service.Address,
  };
  if (service.TaggedAddresses !== undefined) flat.ServiceTaggedAddresses = service.TaggedAddresses;
  flat.ServiceWeights = service.Weights;
  flat.ServiceMeta = service.Meta ?? {};
  flat.ServicePort = service.Port ?? 0;
  if (service.Ports !== undefined) flat.ServicePorts = service.Ports;
  flat.ServiceSocketPath = service.SocketPath ?? '';
  flat.ServiceEnableTagOverride = service.EnableTagOverride;
  flat.ServiceProxy = service.Proxy;
  flat.ServiceConnect = service.Connect;
  flat.ServiceLocality = service.Locality ?? null;
  flat.CreateIndex = service.CreateIndex;
  flat.ModifyIndex = service.ModifyIndex;
  return flat as ServiceNode;
}
