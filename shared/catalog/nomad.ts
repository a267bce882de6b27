/** Protects the services and checks that Nomad clients register at their own agents from callers of the gateway. */

import { type ConsulError, notFound } from '../errors.ts';

/** A Nomad client deregisters every ID with this prefix that its agent lists and that it does not know. */
export function isNomadId(id: string): boolean {
  return id.startsWith('_nomad-');
}

export function unknownNomadId(kind: 'service' | 'check', id: string): ConsulError {
  return notFound(
    `Unknown ${kind} ID ${JSON.stringify(id)}. If Nomad registered it at an agent, deregister it there or name the agent in X-Proconsul-Node.`,
  );
}
