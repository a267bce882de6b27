/** Finds the host and port that a network check probes, and moves them with its instance. */

import { defaultPort } from '../catalog/service-ports.ts';
import { type CheckDefinition, checksOf, type ServiceDefinition } from '../model/definitions.ts';

export const NETWORK_TARGETS = ['HTTP', 'TCP', 'UDP', 'GRPC', 'H2PING'] as const;

/** An instance's address and port. Empty and 0 if it has none. */
export interface Endpoint {
  readonly Address: string;
  readonly Port?: number | undefined;
}

/** The scheme with any credentials, the host, the port, and a path or gRPC service. */
const TARGET = /^(https?:\/\/(?:[^/?#]*@)?)?(\[[^\]]*\]|[^:/?#@]*)(?::(\d+))?([/?#].*)?$/is;

/**
 * A target at the former address gets the new one, and also the new port if it had the former. Servers apply this
 * rule to log entries, so a change to it needs a protocol level.
 *
 * @param target a URL, `host:port` or `host:port/service`
 */
export function movedTarget(target: string, from: Endpoint, to: Endpoint): string {
  if (!isAt(target, from.Address) || to.Address === '') return target;
  const [, scheme = '', host = '', written, rest = ''] = TARGET.exec(target) ?? [];
  const isPortMoved = portOf(target) === from.Port && to.Port && to.Port !== from.Port;
  const port = isPortMoved ? to.Port : written;
  return `${scheme}${isAt(target, to.Address) ? host : hostOf(to.Address)}${port ? `:${port}` : ''}${rest}`;
}

/** @returns undefined if the check stays as it is */
export function movedCheck(
  check: CheckDefinition,
  from: Endpoint,
  to: Endpoint,
): CheckDefinition | undefined {
  const changes = NETWORK_TARGETS.flatMap((field) => {
    const target = check[field] && movedTarget(check[field], from, to);
    return target === check[field] ? [] : [[field, target]];
  });
  return changes.length === 0 ? undefined : { ...check, ...Object.fromEntries(changes) };
}

export function endpointOf(definition: ServiceDefinition): Endpoint {
  return { Address: definition.Address ?? '', Port: defaultPort(definition) };
}

/** Moves the checks of an instance, and of a sidecar that shares its address. Its own address and port stay. */
export function withMovedChecks(definition: ServiceDefinition, to: Endpoint): ServiceDefinition {
  const from = endpointOf(definition);
  const moved = <Part extends Pick<ServiceDefinition, 'Check' | 'Checks'>>(part: Part): Part => {
    const { Check: _, ...rest } = part;
    return { ...rest, Checks: checksOf(part).map((check) => movedCheck(check, from, to) ?? check) } as Part;
  };
  const { Connect } = definition;
  const sidecar = Connect?.SidecarService;
  return {
    ...moved(definition),
    ...(sidecar && !sidecar.Address && { Connect: { ...Connect, SidecarService: moved(sidecar) } }),
  };
}

/** Undefined unless it is a network check. */
export function targetOf(check: CheckDefinition): string | undefined {
  return NETWORK_TARGETS.map((field) => check[field]).find(Boolean);
}

export function isAt(target: string, address: string): boolean {
  return address !== '' && TARGET.exec(target)?.[2]?.toLowerCase() === hostOf(address).toLowerCase();
}

/** `host:port`, without the parts that may hold secrets. */
export function authorityOf(target: string): string {
  const [, , host = '', port] = TARGET.exec(target) ?? [];
  return port === undefined ? host : `${host}:${port}`;
}

/** A URL without a port has that of its scheme. */
export function portOf(target: string): number | undefined {
  const [, scheme, , port] = TARGET.exec(target) ?? [];
  if (port !== undefined) return Number(port);
  return scheme === undefined ? undefined : /^https/i.test(scheme) ? 443 : 80;
}

function hostOf(address: string): string {
  return address.includes(':') && !address.startsWith('[') ? `[${address}]` : address;
}
