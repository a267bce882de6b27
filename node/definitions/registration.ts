/** Turns definitions into the objects that the agent and the catalog hold, with every default filled in. */

import { createHash } from 'node:crypto';
import { isIPv4, isIPv6 } from 'node:net';
import { defaultPort } from '../../shared/catalog/service-ports.ts';
import { formatDurationNs } from '../../shared/formats/durations.ts';
import { checkKind } from '../../shared/instances/check-kinds.ts';
import {
  BLANK_CHECK,
  EMPTY_PROXY,
  type HealthCheck,
  NO_INDEXES,
  type Service,
  type ServiceAddress,
  type ServiceProxy,
} from '../../shared/model/catalog.ts';
import { type CheckDefinition, checksOf, type ServiceDefinition } from '../../shared/model/definitions.ts';

const NEW_CHECK: HealthCheck = { ...BLANK_CHECK, ...NO_INDEXES };

/** The definition's ID, which defaults to the name. */
export function serviceIdOf({ ID, Name }: ServiceDefinition): string {
  return ID ?? Name;
}

/** The service in catalog form, indexes 0, keys in the declared order. */
export function toService(definition: ServiceDefinition): Service {
  const { Kind, Tags, Address = '', Meta, Ports, SocketPath, Weights, Locality } = definition;
  const port = defaultPort(definition);
  const tagged = taggedAddresses(definition);
  return {
    ...(Kind !== undefined && { Kind }),
    ID: serviceIdOf(definition),
    Service: definition.Name,
    Tags: Tags === undefined ? null : [...Tags],
    Address,
    ...(Object.keys(tagged).length > 0 && { TaggedAddresses: tagged }),
    Meta: Meta === undefined ? null : sortedByKey(Meta),
    ...(port !== 0 && { Port: port }),
    ...(Ports !== undefined && { Ports }),
    ...(SocketPath !== undefined && { SocketPath }),
    Weights: Weights ?? { Passing: 1, Warning: 1 },
    EnableTagOverride: definition.EnableTagOverride ?? false,
    ...(Locality !== undefined && { Locality }),
    Proxy: definition.Proxy === undefined ? EMPTY_PROXY : withUpstreamTypes(definition.Proxy),
    Connect: definition.Connect?.Native === true ? { Native: true } : {},
    PeerName: '',
    ...NO_INDEXES,
  };
}

function withUpstreamTypes(proxy: ServiceProxy): ServiceProxy {
  const { Upstreams } = proxy;
  if (Upstreams === undefined) return proxy;
  const typed = Upstreams.map((each) => ({ ...each, DestinationType: each.DestinationType || 'service' }));
  return { ...proxy, Upstreams: typed };
}

export interface BuiltCheck {
  readonly check: HealthCheck;
  readonly definition: CheckDefinition;
}

/** The checks of a service definition with their default IDs, names and status. */
export function toServiceChecks(
  definition: ServiceDefinition,
  service: Service,
  nodeName: string,
): BuiltCheck[] {
  const checks = checksOf(definition);
  return checks.map((check, at) => {
    const withDefaults: CheckDefinition = {
      CheckID: `service:${service.ID}${checks.length > 1 ? `:${at + 1}` : ''}`,
      Name: `Service '${service.Service}' check`,
      ...(definition.Token !== undefined && { Token: definition.Token }),
      ...check,
      ServiceID: service.ID,
    };
    const built = toCheck(withDefaults, nodeName, service);
    // For checks embedded in a service, Consul leaves an unset interval or timeout empty.
    const times = {
      Interval: check.Interval ? built.Interval : '',
      Timeout: check.Timeout ? built.Timeout : '',
    };
    return { check: { ...built, ...times }, definition: withDefaults };
  });
}

/** Builds a standalone check, whose ID defaults to its name. */
export function toOwnCheck(
  definition: CheckDefinition,
  nodeName: string,
  service: Service | undefined,
): BuiltCheck {
  const withDefaults = { ...definition, CheckID: definition.CheckID ?? definition.Name ?? '' };
  return { check: toCheck(withDefaults, nodeName, service), definition: withDefaults };
}

/** File name of a persisted item. */
export function fileNameOf(id: string): string {
  return createHash('sha256').update(id).digest('hex');
}

function toCheck(definition: CheckDefinition, nodeName: string, service: Service | undefined): HealthCheck {
  return {
    ...NEW_CHECK,
    Node: nodeName,
    CheckID: definition.CheckID ?? '',
    Name: definition.Name ?? '',
    Status:
      definition.Status === 'passing' || definition.Status === 'warning' ? definition.Status : 'critical',
    Notes: definition.Notes ?? '',
    ServiceID: service?.ID ?? '',
    ServiceName: service?.Service ?? '',
    ServiceTags: service?.Tags ?? null,
    Type: checkKind(definition) ?? '',
    Interval: formatDurationNs(definition.Interval ?? 0),
    Timeout: formatDurationNs(definition.Timeout ?? 0),
  };
}

const IMPLIED_TAGS = { ipv4: ['lan_ipv4', 'wan_ipv4'], ipv6: ['lan_ipv6', 'wan_ipv6'] };

/** The explicit tagged addresses, plus defaults if the service address is an IP address. */
function taggedAddresses(definition: ServiceDefinition): Record<string, ServiceAddress> {
  const { Address = '', TaggedAddresses } = definition;
  const Port = defaultPort(definition);
  const implied: Record<string, ServiceAddress> = {};
  const family = isIPv4(Address) ? 'ipv4' : isIPv6(Address) ? 'ipv6' : undefined;
  if (family !== undefined) for (const tag of IMPLIED_TAGS[family]) implied[tag] = { Address, Port };
  return TaggedAddresses === undefined ? implied : sortedByKey({ ...implied, ...TaggedAddresses });
}

/** Consul prints maps in the order of their keys. */
function sortedByKey<Value>(map: Readonly<Record<string, Value>>): Record<string, Value> {
  return Object.fromEntries(Object.entries(map).sort(([a], [b]) => (a < b ? -1 : 1)));
}
