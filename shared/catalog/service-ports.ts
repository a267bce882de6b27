/** Validation and defaults for services with multiple ports. */

import { badRequest } from '../errors.ts';
import type { ServicePort } from '../model/catalog.ts';

export const MAX_PORT = 65_535;

interface WithPorts {
  readonly Port?: number;
  readonly Ports?: readonly ServicePort[];
}

/** The port to use if no port name is requested, or 0 if the service has no port. */
export function defaultPort({ Port = 0, Ports = [] }: WithPorts): number {
  return Ports.find((port) => port.Default)?.Port ?? Port;
}

/** 0 means none. Stored instances, like Consul's, can have any other number. */
export function isPortInRange(port = 0): boolean {
  return port >= 0 && port <= MAX_PORT;
}

/** @returns an error message, or undefined if the ports are valid */
export function portsProblem(service: WithPorts): string | undefined {
  const { Port = 0, Ports = [] } = service;
  if (Ports.length === 0) return undefined;
  const names = new Set<string>();
  for (const { Name, Port: port } of Ports) {
    if (Name.trim() === '') return 'Ports.Name cannot be empty';
    if (port === 0) return 'Ports.Port must be non-zero';
    if (port < 0 || port > MAX_PORT) return `Ports.Port must be between 1 and ${MAX_PORT}`;
    if (names.has(Name)) return `Ports.Name ${JSON.stringify(Name)} has to be unique`;
    names.add(Name);
  }
  const defaults = Ports.filter((port) => port.Default).length;
  if (defaults > 1) return 'only one port can be marked as default';
  if (defaults === 0) return 'one of the Ports must be marked as Default';
  // Responses contain both fields, and clients must be able to write them back.
  if (Port !== 0 && Port !== defaultPort(service)) return 'Port and Ports cannot both be set';
  return undefined;
}

export function invalidPort(port: number | undefined): Error {
  return badRequest(`Invalid Port: ${port} is not a port from 1 to ${MAX_PORT}. Put other numbers into Meta`);
}
