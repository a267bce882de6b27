/** Authorizes everything that a registration at this agent writes. */

import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import { authorizationError, type Caller, replacingService, writing } from '../../acl/caller.ts';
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
  const owners = [
    ...services.flatMap(({ ID }) => state.servicesLike(ID).map((old) => old.Service)),
    ...checks.flatMap(({ CheckID }) => state.checksLike(CheckID).map((old) => old.ServiceName)),
    ...(services.some(({ ID }) => ID.toLowerCase() === SERVER_SERVICE) ? [SERVER_SERVICE] : []),
  ];
  const refusal = authorizationError(caller, [
    ...services.flatMap(instancePermissions),
    ...checks.flatMap(({ CheckID, ServiceID }) => checkIdPermissions(nodeName, CheckID, ServiceID)),
    ...owners.map((name) => (name === '' ? writing('node', nodeName) : replacingService(caller, name))),
  ]);
  if (refusal !== undefined) throw refusal;
}
