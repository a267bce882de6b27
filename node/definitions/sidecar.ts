/** Expands a service's `connect.sidecar_service` into a separate service definition. */

import { badRequest } from '../../shared/errors.ts';
import { isEmptyJson } from '../../shared/formats/json.ts';
import { defaultSidecarChecks } from '../../shared/instances/canonical-definition.ts';
import { EMPTY_PROXY, type Service, type ServiceProxy } from '../../shared/model/catalog.ts';
import { checksOf, type ServiceDefinition } from '../../shared/model/definitions.ts';
import { serviceIdOf } from './registration.ts';

export interface SidecarPorts {
  readonly min: number;
  /** A value below 1 disables automatic port assignment. */
  readonly max: number;
}

export function sidecarIdOf(serviceId: string): string {
  return `${serviceId}-sidecar-proxy`;
}

/**
 * @param services local services, whose ports are unavailable unless this sidecar already has the port
 * @returns undefined if the service defines no sidecar
 * @throws ConsulError 400 `Bad request: Invalid SidecarService: …` if no port is free
 */
export function sidecarDefinition(
  parent: ServiceDefinition,
  services: ReadonlyMap<string, Service>,
  ports: SidecarPorts,
): ServiceDefinition | undefined {
  const wanted = parent.Connect?.SidecarService;
  if (wanted === undefined) return undefined;
  const parentId = serviceIdOf(parent);
  const id = sidecarIdOf(parentId);
  const { Port = freePort(id, services, ports), Connect, ...rest } = wanted;
  const { Tags, Meta, Token } = parent;
  const Address = wanted.Address || parent.Address;
  return {
    Kind: 'connect-proxy',
    ...(Token !== undefined && { Token }),
    ...rest,
    ...(Tags !== undefined && isEmptyJson(rest.Tags ?? []) && { Tags }),
    ...(Meta !== undefined && isEmptyJson(rest.Meta ?? {}) && { Meta }),
    ID: id,
    ...(Address && { Address }),
    Name: wanted.Name || `${parent.Name}-sidecar-proxy`,
    Port,
    ...(Connect?.Native === true && { Connect: { Native: true } }),
    Proxy: sidecarProxy(wanted.Proxy ?? EMPTY_PROXY, parent, parentId),
    ...(checksOf(wanted).length === 0 && { Checks: defaultSidecarChecks(parent, wanted, Port) }),
  };
}

function sidecarProxy(given: ServiceProxy, parent: ServiceDefinition, parentId: string): ServiceProxy {
  return {
    DestinationServiceName: parent.Name,
    DestinationServiceID: parentId,
    LocalServiceAddress: '127.0.0.1',
    ...(parent.Port !== undefined && { LocalServicePort: parent.Port }),
    ...given,
  };
}

function freePort(sidecarId: string, services: ReadonlyMap<string, Service>, ports: SidecarPorts): number {
  const start = 'Bad request: Invalid SidecarService: no port provided for sidecar_service and';
  if (ports.min < 1 || ports.max < 1) throw badRequest(`${start} auto-assignment disabled in config`);
  const inRange = (port: number) => port >= ports.min && port <= ports.max;
  const own = services.get(sidecarId)?.Port ?? 0;
  if (inRange(own)) return own;
  const used = new Set([...services.values()].map((service) => service.Port));
  for (let port = ports.min; port <= ports.max; port++) if (!used.has(port)) return port;
  throw badRequest(`${start} none left in the configured range [${ports.min}, ${ports.max}]`);
}
