/** Converts registrations to stored records: deep copies with all fields present, in wire order. */

import { defaultPort } from '../../../shared/catalog/service-ports.ts';
import { isSameData } from '../../../shared/collections/same-data.ts';
import { isEmptyJson } from '../../../shared/formats/json.ts';
import type {
  HealthCheck,
  HealthCheckDefinition,
  Node,
  RegisterRequest,
  Service,
  Weights,
} from '../../../shared/model/catalog.ts';
import { EMPTY_PROXY, Locality, ServicePort, ServiceProxy } from '../../../shared/model/catalog.ts';
import { isMaintenanceCheck } from '../../../shared/model/instance-state.ts';
import { listOf } from '../../../shared/model/schema.ts';
import { intern, internBySchema, internDeep, internMap, internStrings } from '../collections/interning.ts';

export type ServiceRegistration = NonNullable<RegisterRequest['Service']>;
export type CheckRegistration = NonNullable<RegisterRequest['Check']>;

const DEFAULT_WEIGHTS: Weights = { Passing: 1, Warning: 1 };
const NO_TAGS: string[] = [];
const NOT_CONNECTED = {};
const NATIVE = { Native: true };
const NO_DEFINITION: HealthCheckDefinition = {};
const ServicePorts = listOf(ServicePort);

export interface Indexes {
  readonly CreateIndex: number;
  readonly ModifyIndex: number;
}

/**
 * Fields preserved even if empty: a missing `Meta` means null rather than `{}`, and 0.2 servers require the
 * others.
 */
const NEEDED: ReadonlySet<string> = new Set(['Definition', 'ID', 'Meta']);

/**
 * Omits the empty fields of a service or check, which halves its size in the log and snapshots. The record
 * builders in this file restore them.
 */
export function withoutEmptyFields<T extends object>(registration: T): T {
  const compact: Partial<T> = {};
  for (const name in registration) {
    const value = registration[name];
    if (isNonEmpty(value) || NEEDED.has(name)) compact[name] = value;
  }
  return compact as T;
}

function isNonEmpty(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return Boolean(value);
  if (Array.isArray(value)) return value.length > 0;
  for (const item of Object.values(value)) if (item !== '' && !isEmptyJson(item)) return true;
  return false;
}

export function nodeRecord(request: RegisterRequest, indexes: Indexes): Node {
  return {
    ID: intern(request.ID ?? ''),
    Node: intern(request.Node),
    Address: intern(request.Address ?? ''),
    Datacenter: intern(request.Datacenter ?? ''),
    TaggedAddresses: internMap(request.TaggedAddresses),
    Meta: internMap(request.NodeMeta),
    ...localityOf(request),
    ...indexes,
  };
}

export function serviceRecord(service: ServiceRegistration, indexes: Indexes): Service {
  const taggedAddresses = internMap(service.TaggedAddresses);
  const hasTaggedAddresses = taggedAddresses !== null && Object.keys(taggedAddresses).length > 0;
  const port = defaultPort(service);
  return {
    ...(isFilled(service.Kind) && { Kind: intern(service.Kind) }),
    ID: intern(service.ID),
    Service: intern(service.Service),
    Tags: isFilled(service.Tags) ? internStrings(service.Tags) : NO_TAGS,
    Address: intern(service.Address ?? ''),
    ...(hasTaggedAddresses && { TaggedAddresses: taggedAddresses }),
    Meta: internMap(service.Meta),
    ...(port !== 0 && { Port: port }),
    ...(isFilled(service.Ports) && { Ports: internBySchema(ServicePorts, service.Ports) }),
    ...(isFilled(service.SocketPath) && { SocketPath: intern(service.SocketPath) }),
    Weights: weightsRecord(service.Weights),
    EnableTagOverride: service.EnableTagOverride ?? false,
    ...localityOf(service),
    Proxy: proxyRecord(service.Proxy),
    Connect: service.Connect?.Native === true ? NATIVE : NOT_CONNECTED,
    PeerName: '',
    CreateIndex: indexes.CreateIndex,
    ModifyIndex: indexes.ModifyIndex,
  };
}

export function checkRecord(
  check: CheckRegistration,
  service: Pick<Service, 'ID' | 'Service' | 'Tags'> | undefined,
  nodeName: string,
  indexes: Indexes,
): HealthCheck {
  const definition = check.Definition ?? NO_DEFINITION;
  const record: HealthCheck = {
    Node: nodeName,
    CheckID: intern(check.CheckID),
    Name: intern(check.Name ?? ''),
    Status: intern(isFilled(check.Status) ? check.Status : 'critical'),
    Notes: intern(check.Notes ?? ''),
    Output: intern(check.Output ?? ''),
    ServiceID: service === undefined ? '' : service.ID,
    ServiceName: service === undefined ? '' : service.Service,
    ServiceTags: service === undefined ? NO_TAGS : (service.Tags ?? NO_TAGS),
    Type: intern(check.Type ?? ''),
    Interval: intern(check.Interval ?? ''),
    Timeout: intern(check.Timeout ?? ''),
    ExposedPort: check.ExposedPort ?? 0,
    Definition: Object.keys(definition).length === 0 ? NO_DEFINITION : internDeep(definition),
    // With a spread, V8 would store these properties out of line, which uses 25% more memory.
    CreateIndex: indexes.CreateIndex,
    ModifyIndex: indexes.ModifyIndex,
  };
  const { MaintenanceEnd: end } = check;
  return end && isMaintenanceCheck(record) ? { ...record, MaintenanceEnd: intern(end) } : record;
}

/** Silently replaces invalid weights with the defaults, as Consul does. */
function weightsRecord(weights: Weights | null | undefined): Weights {
  if (weights === null || weights === undefined) return DEFAULT_WEIGHTS;
  const passing = weights.Passing ?? 0;
  const warning = weights.Warning ?? 0;
  const isValid = passing >= 1 && passing <= 65535 && warning >= 0 && warning <= 65535;
  if (!isValid || (passing === 1 && warning === 1)) return DEFAULT_WEIGHTS;
  return { Passing: passing, Warning: warning };
}

function proxyRecord(proxy: ServiceProxy | null | undefined): ServiceProxy {
  if (proxy === null || proxy === undefined || isSameData(proxy, EMPTY_PROXY)) return EMPTY_PROXY;
  const record = internBySchema(ServiceProxy, proxy);
  return isSameData(record, EMPTY_PROXY) ? EMPTY_PROXY : record;
}

function localityOf({ Locality: given }: { readonly Locality?: Locality }): { Locality?: Locality } {
  const locality = given && internBySchema(Locality, given);
  return locality === undefined || Object.keys(locality).length === 0 ? {} : { Locality: locality };
}

/** Present and not empty. */
function isFilled<T extends { readonly length: number }>(value: T | null | undefined): value is T {
  return value !== null && value !== undefined && value.length > 0;
}

/** The service for which an instance accepts mesh traffic, if any. */
export function connectName(service: Service): string | undefined {
  if (service.Kind === 'connect-proxy') return service.Proxy.DestinationServiceName;
  return service.Connect.Native === true ? service.Service : undefined;
}

/** A node read back from a snapshot. */
export function restoredNode(node: Node): Node {
  return nodeRecord(
    { ...node, NodeMeta: node.Meta, Service: null, Check: null, Checks: null, SkipNodeUpdate: false },
    indexesOf(node),
  );
}

export function restoredService(service: Service): Service {
  return serviceRecord(service, indexesOf(service));
}

/** @param near the check's node and service, whose strings are shared unless they were renamed since */
export function restoredCheck(
  check: HealthCheck,
  near: { readonly node: Node; readonly service: Service | undefined },
): HealthCheck {
  const once = (text: string, known: string | undefined) => (text === known ? known : intern(text));
  const service = isFilled(check.ServiceID) && {
    ID: once(check.ServiceID, near.service?.ID),
    Service: once(check.ServiceName, near.service?.Service),
    Tags: isFilled(check.ServiceTags) ? internStrings(check.ServiceTags) : NO_TAGS,
  };
  return checkRecord(check, service || undefined, once(check.Node, near.node.Node), indexesOf(check));
}

function indexesOf({ CreateIndex, ModifyIndex }: Indexes): Indexes {
  return { CreateIndex, ModifyIndex };
}
