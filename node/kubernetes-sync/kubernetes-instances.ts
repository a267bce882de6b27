/** Derives catalog instances from Kubernetes objects, with the annotations, names and IDs of consul-k8s. */

import { hash } from 'node:crypto';
import { MAX_PAIRS, metadataProblem } from '../../shared/catalog/metadata.ts';
import { parseBool } from '../../shared/formats/parse-bool.ts';
import { READINESS_CHECK_TYPE } from '../../shared/health/unknown-health.ts';
import { OWNER_KEY } from '../../shared/instances/canonical-definition.ts';
import {
  BLANK_CHECK,
  BLANK_SERVICE,
  type HealthCheck,
  NO_INDEXES,
  type Service,
} from '../../shared/model/catalog.ts';
import {
  type DesiredSet,
  dnsProblem,
  type Instance,
  nameProblem,
  type Problem,
  parseTags,
  quotedName,
} from '../agent/sources/reconciler.ts';
import {
  ANNOTATION_PREFIX,
  type Endpoint,
  type EndpointSlice,
  type KubernetesNode,
  type KubernetesPort,
  type KubernetesService,
} from './kubernetes-objects.ts';

export const SOURCE_META = { 'external-source': 'kubernetes' } as const;
/** The most Meta pairs that the syncer sets itself. */
const OWN_META_PAIRS = 7;
const MAX_UINT16 = 65_535;

export interface CatalogInstance extends Instance {
  readonly service: Service;
  /** Undefined for an address that is not a pod's. */
  readonly check: HealthCheck | undefined;
}

export interface ClusterState {
  readonly services: Iterable<KubernetesService>;
  readonly slices: Iterable<EndpointSlice>;
  readonly nodes: Iterable<KubernetesNode>;
}

export interface SyncScope {
  /** The catalog node. */
  readonly node: string;
  readonly owner: string;
  /** Whether Services without the `sync` annotation are included. */
  readonly all: boolean;
}

/** The properties that all instances of one Service share. */
interface Template {
  readonly origin: string;
  readonly namespace: string;
  readonly service: Omit<Service, 'CreateIndex' | 'ModifyIndex'>;
  /** The default port's name, or its number. Undefined if the Service has no ports. */
  readonly defaultPort: string | number | undefined;
}

type Ports = Pick<Service, 'Port' | 'Ports'>;

interface ServiceSet extends DesiredSet<CatalogInstance> {
  /** Absent if the Service is not synced. */
  readonly claim?: NameClaim;
}

interface NameClaim {
  readonly origin: string;
  readonly name: string;
  readonly isAnnotated: boolean;
}

interface Derived extends ServiceSet {
  readonly slices: readonly EndpointSlice[];
}

/**
 * Returns a function that derives the instances. It reuses those of a Service whose objects are the same as in the
 * last call, so that a change costs little in a large cluster.
 */
export function createInstanceSource(scope: SyncScope): (state: ClusterState) => DesiredSet<CatalogInstance> {
  let derived = new WeakMap<KubernetesService, Derived>();
  let nodes = new Map<string, KubernetesNode>();
  return (state) => {
    const currentNodes = [...state.nodes];
    if (!hasSameItems(currentNodes, [...nodes.values()])) {
      nodes = new Map(currentNodes.map((node) => [node.name, node]));
      derived = new WeakMap();
    }
    const slicesOf = Map.groupBy(state.slices, ({ service }) => service);
    // The oldest Service keeps a contested name or ID, in whichever order the Services were seen.
    const services = [...state.services].sort((a, b) =>
      (a.createdAt === b.createdAt ? keyOf(a) < keyOf(b) : a.createdAt < b.createdAt) ? -1 : 1,
    );
    const sets = services.map((service) => {
      const slices = slicesOf.get(keyOf(service)) ?? [];
      const known = derived.get(service);
      if (known !== undefined && hasSameItems(known.slices, slices)) return known;
      const set = { ...instancesOf(service, slices, nodes, scope), slices };
      derived.set(service, set);
      return set;
    });
    return combined(sets);
  };
}

/**
 * An annotation may join a name on purpose. Equal default names, as of `a/x-b` and `b-a/x`, are an accident, and merging
 * them would send clients to the wrong application.
 *
 * @param sets oldest first
 */
function combined(sets: readonly ServiceSet[]): DesiredSet<CatalogInstance> {
  const holders = new Map<string, string>();
  const defaultHolders = new Map<string, string>();
  const settled = sets.map((set): DesiredSet<CatalogInstance> => {
    if (set.claim === undefined) return set;
    const { origin, name, isAnnotated } = set.claim;
    const key = name.toLowerCase();
    const rival = isAnnotated ? undefined : defaultHolders.get(key);
    if (rival !== undefined) {
      const error = `the name ${quotedName(name)} is in use by ${rival}: set ${ANNOTATION_PREFIX}name`;
      return { instances: [], problems: [{ origin, error }] };
    }
    if (!isAnnotated) defaultHolders.set(key, origin);
    const holder = holders.get(key);
    if (holder === undefined) {
      holders.set(key, origin);
      return set;
    }
    const error = `it shares the name ${quotedName(name)} with ${holder}`;
    return { ...set, problems: [...set.problems, { origin, error, isNotice: true }] };
  });
  return {
    instances: settled.flatMap(({ instances }) => instances),
    problems: settled.flatMap(({ problems }) => problems),
  };
}

const keyOf = ({ namespace, name }: KubernetesService) => `${namespace}/${name}`;

function hasSameItems<T>(a: readonly T[], b: readonly T[]): boolean {
  return a.length === b.length && a.every((item, at) => item === b[at]);
}

function instancesOf(
  service: KubernetesService,
  slices: readonly EndpointSlice[],
  nodes: ReadonlyMap<string, KubernetesNode>,
  scope: SyncScope,
): ServiceSet {
  const origin = `Service ${keyOf(service)}`;
  const problems: Problem[] = [];
  const report = (error: string) => void problems.push({ origin, error });
  const isRequested = syncAnnotation(service, report);
  if (!(isRequested ?? scope.all)) return { instances: [], problems };
  // `-all` covers many Services that are not meant to have instances.
  const reportEmpty = (error: string) =>
    void problems.push({ origin, error, ...(!isRequested && { isNotice: true }) });
  if (service.type === 'ExternalName') {
    reportEmpty('Services of type ExternalName are not supported');
    return { instances: [], problems };
  }
  const template = templateOf(service, origin, scope.owner, report);
  const { Service: name } = template.service;
  const claim = { origin, name, isAnnotated: name === service.annotations.name?.trim() };
  if (service.externalIps.length > 0 || service.type === 'LoadBalancer') {
    const addresses = new Set(service.externalIps.length > 0 ? service.externalIps : service.ingress);
    if (addresses.size === 0) reportEmpty('its load balancer has no address');
    const ports = portsOf(service.ports, template);
    const instances = [...addresses].map((Address) => instanceOf(template, Address, { ...ports, Address }));
    return { instances, problems, claim };
  }
  const populated = slices.filter(({ endpoints }) => endpoints.length > 0);
  if (populated.length === 0) reportEmpty('it has no endpoints');
  else reportMissingPorts(populated, service, template, report);
  const instances = [...mergedEndpoints(populated, service, template)].flatMap(({ endpoint, ports }) => {
    const node = nodes.get(endpoint.node);
    const Address = service.type === 'NodePort' ? node?.address : endpoint.address;
    if (Address) return podInstance(template, endpoint, node, { ...ports, Address }, scope.node);
    report(`the node of endpoint ${endpoint.address} has no known address`);
    return [];
  });
  return { instances, problems, claim };
}

type Report = (error: string) => void;

const ignored = (name: string, reason: string) =>
  `ignored the annotation ${ANNOTATION_PREFIX}${name}: ${reason}`;

function syncAnnotation({ annotations: { sync } }: KubernetesService, report: Report): boolean | undefined {
  const isRequested = sync === undefined ? undefined : parseBool(sync);
  if (sync !== undefined && isRequested === undefined) report(ignored('sync', 'it must be true or false'));
  return isRequested;
}

/** An invalid annotation is ignored, so that a typo neither removes the instances nor freezes their health. */
function templateOf(source: KubernetesService, origin: string, owner: string, report: Report): Template {
  const { annotations, namespace } = source;
  const { weight = '1', tags = '' } = annotations;
  if (!isUint16(weight)) report(ignored('weight', `it must be a number from 1 to ${MAX_UINT16}`));
  const service = {
    ...BLANK_SERVICE,
    Service: nameOf(source, report),
    Tags: [...new Set(['k8s', ...parseTags(tags)])],
    Meta: {
      ...declaredMeta(source, report),
      ...SOURCE_META,
      'external-k8s-ns': namespace,
      [OWNER_KEY]: owner,
    },
    Weights: { Passing: isUint16(weight) ? Number(weight) : 1, Warning: 1 },
  };
  return { origin, namespace, service, defaultPort: defaultPortOf(source, report) };
}

function nameOf({ annotations, name, namespace }: KubernetesService, report: Report): string {
  const declared = annotations.name?.trim() ?? '';
  const problem = nameProblem(declared);
  if (problem !== undefined) report(ignored('name', problem));
  const chosen = declared === '' || problem !== undefined ? `${name}-${namespace}` : declared;
  const unresolvable = dnsProblem(chosen);
  if (unresolvable !== undefined) report(unresolvable);
  return chosen;
}

function declaredMeta({ annotations, ports }: KubernetesService, report: Report): Record<string, string> {
  const pairs: [string, string][] = [];
  for (const [name, value] of Object.entries(annotations)) {
    if (!name.startsWith('meta-')) continue;
    const key = name.slice('meta-'.length);
    const isOwn = key in SOURCE_META || key === OWNER_KEY || key.startsWith('external-k8s-');
    const problem = isOwn ? 'the syncer sets this key' : metadataProblem({ [key]: value });
    if (problem === undefined) pairs.push([key, value]);
    else report(ignored(name, problem));
  }
  for (const { name, port } of ports)
    if (annotations[`meta-port-${name}`] === undefined) pairs.push([`port-${name}`, String(port)]);
  const dropped = pairs.splice(MAX_PAIRS - OWN_META_PAIRS).map(([key]) => key);
  if (dropped.length > 0) report(`Meta is limited to ${MAX_PAIRS} pairs, so it lacks ${dropped.join(', ')}`);
  return Object.fromEntries(pairs);
}

function defaultPortOf({ annotations, ports }: KubernetesService, report: Report): Template['defaultPort'] {
  const { port } = annotations;
  if (port === undefined) return ports[0]?.name;
  if (isUint16(port)) return Number(port);
  if (ports.some(({ name }) => name === port)) return port;
  report(ignored('port', 'it must be a port number or the name of a port'));
  return ports[0]?.name;
}

/** @returns undefined if the default port is not among `ports` */
function portsOf(ports: readonly KubernetesPort[], { defaultPort }: Template): Ports | undefined {
  if (defaultPort === undefined) return {};
  const found = ports.find(({ name, port }) => name === defaultPort || port === defaultPort);
  const main =
    found ?? (typeof defaultPort === 'number' ? { name: 'default', port: defaultPort } : undefined);
  if (main === undefined) return undefined;
  const others = ports.filter(({ name }) => name !== main.name).sort((a, b) => (a.name < b.name ? -1 : 1));
  return {
    Port: main.port,
    Ports: [main, ...others].map(({ name, port }, at) => ({
      Name: name || 'port1',
      Port: port,
      Default: at === 0,
    })),
  };
}

/** A slice lacks each port whose named `targetPort` its pods do not declare. */
const hasPort = ({ ports }: EndpointSlice, port: string) => ports.some(({ name }) => name === port);

/** The messages name no pod, so that they are not logged again when pods are replaced. */
function reportMissingPorts(
  slices: readonly EndpointSlice[],
  { ports }: KubernetesService,
  { defaultPort }: Template,
  report: Report,
): void {
  for (const { name, port } of ports) {
    const lacking = slices.filter((slice) => !hasPort(slice, name)).length;
    const target = `the target of ${name === defaultPort ? 'the default ' : ''}port ${name || port}`;
    if (name !== defaultPort) {
      if (lacking === slices.length) report(`no pod has ${target}`);
    } else if (lacking === slices.length) report(`no pod has ${target}, so none is registered`);
    else if (lacking > 0) report(`some pods lack ${target}, and are not registered`);
  }
}

/** An address can be in two slices while it moves, or when a new pod reuses it. The ready endpoint wins. */
function mergedEndpoints(
  slices: readonly EndpointSlice[],
  service: KubernetesService,
  template: Template,
): Iterable<{ endpoint: Endpoint; ports: Ports }> {
  const merged = new Map<string, { endpoint: Endpoint; ports: Ports }>();
  for (const slice of slices) {
    const reachable =
      service.type === 'NodePort'
        ? service.nodePorts.filter(({ name }) => hasPort(slice, name))
        : slice.ports;
    const ports = portsOf(reachable, template);
    if (ports === undefined) continue;
    for (const endpoint of slice.endpoints)
      if (merged.get(endpoint.address)?.endpoint.state !== 'ready')
        merged.set(endpoint.address, { endpoint, ports });
  }
  return merged.values();
}

function podInstance(
  template: Template,
  { address, state, refKind, refName, node: nodeName, zone }: Endpoint,
  node: KubernetesNode | undefined,
  fields: Partial<Service>,
  catalogNode: string,
): CatalogInstance {
  const Meta = {
    ...template.service.Meta,
    ...(refKind && { 'external-k8s-ref-kind': refKind }),
    ...(refName && { 'external-k8s-ref-name': refName }),
    ...(nodeName && { 'external-k8s-node-name': nodeName }),
    ...(zone && { 'external-k8s-topology-zone': zone }),
  };
  const Locality = { ...(node?.region && { Region: node.region }), ...(zone && { Zone: zone }) };
  const instance = instanceOf(template, address, { ...fields, Meta, Locality });
  const check: HealthCheck = {
    ...BLANK_CHECK,
    Node: catalogNode,
    CheckID: `${template.namespace}/${instance.id}`,
    Name: 'Kubernetes Readiness Check',
    Type: READINESS_CHECK_TYPE,
    Status: state === 'ready' ? 'passing' : 'critical',
    Output: `The endpoint is ${state}`,
    ServiceID: instance.id,
    ServiceName: template.service.Service,
    ...NO_INDEXES,
  };
  return { ...instance, check };
}

function instanceOf(
  { origin, service }: Template,
  address: string,
  fields: Partial<Service>,
): CatalogInstance {
  const id = `${service.Service}-${hash('sha1', `${service.Service}-${address}`).slice(0, 12)}`;
  return { id, origin, service: { ...service, ...NO_INDEXES, ...fields, ID: id }, check: undefined };
}

function isUint16(text: string): boolean {
  return /^[1-9]\d*$/.test(text) && Number(text) <= MAX_UINT16;
}
