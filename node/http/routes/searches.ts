/** Keeps a gateway's search for an ID, which no server has resolved, away from other hosts' instances. */

import { notFound } from '../../../shared/errors.ts';
import { GUESSED_ID, SEARCH_HEADER, subjectOf } from '../../../shared/http/virtual-agent.ts';
import { isLocalAddress } from '../../../shared/instances/local-checks.ts';
import { machineAt } from '../../../shared/instances/machine-checks.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import type { ItemKind } from '../../../shared/model/final-removals.ts';
import { VIA } from '../../../shared/model/history.ts';
import type { HttpRequest } from '../request.ts';
import { agentOf } from './parts.ts';

/**
 * Refuses a search that has found an instance whose ID hosts share, unless the caller is at its address.
 *
 * @throws ConsulError 404, on which the gateway tries the next agent
 */
export function refuseOtherHosts(request: HttpRequest, kind: ItemKind, id: string): void {
  const mark = request.header(SEARCH_HEADER);
  if (mark === undefined) return;
  const instance = agentOf(request).sharingInstance(kind, id);
  if (instance === undefined || isAtCaller(request, instance)) return;
  if (mark !== GUESSED_ID && isDerived(id, instance)) return;
  throw notFound(`Several hosts have the ${subjectOf({ kind, id })}, and this one may not be the caller's.`);
}

/**
 * A derived ID identifies one instance for every caller. It has the `@ADDRESS` of the instance's own ID, or ends in `@ID` for a
 * check of the first host. The service's name may contain an `@` too.
 */
function isDerived(id: string, { ID, Service: name }: Service): boolean {
  const at = ID.indexOf('@', ID.startsWith(name) ? name.length : 0);
  return (at >= 0 && id.includes(ID.slice(at))) || id.endsWith(`@${ID}`);
}

/** A loopback address fits every host. */
function isAtCaller({ callerAddress }: HttpRequest, { Address }: Service): boolean {
  const machine = isLocalAddress(Address) ? undefined : machineAt(Address);
  return machine !== undefined && machine === machineAt(callerAddress.split(VIA)[0] ?? '');
}
