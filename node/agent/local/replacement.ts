/** Authorizes the side effects of registering under an ID that is already in use. */

import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import { authorizationError, replacingService, writing } from '../../acl/caller.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import type { LocalState } from './local-state.ts';

/**
 * Requires write access to whatever a registration replaces under another name.
 *
 * @throws ConsulError 403
 */
export function authorizeReplacement(
  caller: AgentCaller,
  nodeName: string,
  state: LocalState,
  services: readonly Service[],
  checks: readonly HealthCheck[],
): void {
  const owners = [
    ...services.flatMap(({ ID, Service: name }) =>
      state.servicesLike(ID).flatMap((old) => (old.Service === name ? [] : old.Service)),
    ),
    ...checks.flatMap(({ CheckID, ServiceName: name }) =>
      state.checksLike(CheckID).flatMap((old) => (old.ServiceName === name ? [] : old.ServiceName)),
    ),
  ];
  const node = writing('node', nodeName);
  const refusal = authorizationError(
    caller,
    owners.map((name) => (name === '' ? node : replacingService(caller, name))),
  );
  if (refusal !== undefined) throw refusal;
}

/**
 * An edit rewrites the sidecar too, so its author needs write access to both.
 *
 * @throws ConsulError 403
 */
export function authorizeEdit(caller: AgentCaller, services: readonly Service[]): void {
  const refusal = authorizationError(
    caller,
    services.map(({ Service: name }) => writing('service', name)),
  );
  if (refusal !== undefined) throw refusal;
}
