/** Authorizes everything that a registration at this agent writes. */

import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import { authorizationError, type Caller, has, reading, takingId, writing } from '../../acl/caller.ts';
import { checkIdPermissions, instancePermissions } from '../../acl/registration-permissions.ts';
import type { LocalState } from './local-state.ts';

/** The ID and name of the instance that the leader registers for each server. No agent has it in its local state. */
const SERVER_SERVICE = 'consul';

/**
 * Requires write access to the services and to whatever has one of the IDs. The servers cannot be left to
 * refuse: the local state changes first, and the agent syncs removals and check results with its own token.
 *
 * @throws ConsulError 403
 */
export function authorizeRegistration(
  caller: Caller,
  nodeName: string,
  state: LocalState,
  services: readonly Service[],
  checks: readonly HealthCheck[],
): void {
  const taking = (kind: 'service' | 'check', name: string) => {
    if (name === '') return writing('node', nodeName);
    // As in Consul, the denial names a service that the caller may read.
    return has(caller, reading('service', name)) ? writing('service', name) : takingId(kind, name);
  };
  const replaced = [
    ...services.flatMap(({ ID }) => state.servicesLike(ID).map((old) => taking('service', old.Service))),
    ...checks.flatMap(({ CheckID }) =>
      state.checksLike(CheckID).map((old) => taking('check', old.ServiceName)),
    ),
    ...(services.some(({ ID }) => ID.toLowerCase() === SERVER_SERVICE)
      ? [taking('service', SERVER_SERVICE)]
      : []),
  ];
  const refusal = authorizationError(caller, [
    ...services.flatMap(instancePermissions),
    ...checks.flatMap(({ CheckID, ServiceID }) => checkIdPermissions(nodeName, CheckID, ServiceID)),
    ...replaced,
  ]);
  if (refusal !== undefined) throw refusal;
}
