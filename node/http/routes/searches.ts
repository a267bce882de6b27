/** Keeps a gateway's request for an ID that no server has just resolved away from other hosts' instances. */

import { type ConsulError, notFound } from '../../../shared/errors.ts';
import {
  GENERATION_HEADER,
  GUESSED_ID,
  SEARCH_HEADER,
  subjectOf,
} from '../../../shared/http/virtual-agent.ts';
import { callingHost } from '../../../shared/instances/calling-host.ts';
import { isLocalAddress } from '../../../shared/instances/local-checks.ts';
import { machineAt } from '../../../shared/instances/machine-checks.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import type { ItemKind } from '../../../shared/model/final-removals.ts';
import { VIA } from '../../../shared/model/history.ts';
import type { HttpRequest } from '../request.ts';
import { agentOf } from './parts.ts';

/** Heartbeats from so many other addresses have no fixed one, as from a serverless platform. */
const CHANGING_ADDRESSES = 3;

/**
 * Refuses a search that has found an instance whose ID hosts share, unless the caller is at its address.
 *
 * @throws ConsulError 404, on which the gateway tries the next agent
 */
export function refuseOtherHosts(request: HttpRequest, kind: ItemKind, id: string): void {
  const mark = request.header(SEARCH_HEADER);
  if (mark === undefined) return;
  const instance = agentOf(request).sharingInstance(kind, id);
  if (instance === undefined || isAt(callerOf(request), instance.Address)) return;
  if (mark !== GUESSED_ID && isDerived(id, instance)) return;
  throw mayBeOthers(kind, id);
}

/**
 * Refuses a predecessor's heartbeat, also on a remembered route, and a search for an agent-local or shared check that is
 * not known to be the caller's.
 *
 * @throws ConsulError 404, on which the gateway asks the servers or tries the next agent
 */
export function refuseOthersHeartbeat(request: HttpRequest, id: string): void {
  const mark = request.header(SEARCH_HEADER);
  const generation = request.header(GENERATION_HEADER);
  if (mark === undefined && generation === undefined) return;
  const agent = agentOf(request);
  const predecessors = agent.predecessors(id, Number(generation ?? 0));
  if (predecessors.length > 0 && predecessors.includes(callerOf(request))) throw mayBeOthers('check', id);
  const check = mark === undefined ? undefined : agent.checks().get(id);
  if (check === undefined) return;
  if (mark !== GUESSED_ID && agent.recentCallers(id).includes(callingHost(request.callerAddress))) return;
  if (agent.isFloating(check.ServiceID)) refuseOtherHosts(request, 'check', id);
  else if (!fitsOwnCheck(request, id, agent.services().get(check.ServiceID)?.Address))
    throw mayBeOthers('check', id);
}

/** An agent does not know which IDs of its own checks other hosts have too. */
function fitsOwnCheck(request: HttpRequest, id: string, given = ''): boolean {
  const agent = agentOf(request);
  const address = given === '' || isLocalAddress(given) ? agent.address() : given;
  const isOwn = (caller: string) => isLocalAddress(caller) || isAt(caller, address);
  if (isOwn(callingHost(request.callerAddress)) || id.endsWith(`@${address}`)) return true;
  return agent.recentCallers(id).filter((each) => !isOwn(each)).length >= CHANGING_ADDRESSES;
}

/**
 * A derived ID identifies one instance for every caller. It has the `@ADDRESS` of the instance's own ID, or ends in `@ID` for a
 * check of the first host. The service's name may contain an `@` too.
 */
function isDerived(id: string, { ID, Service: name }: Service): boolean {
  const at = ID.indexOf('@', ID.startsWith(name) ? name.length : 0);
  return (at >= 0 && id.includes(ID.slice(at))) || id.endsWith(`@${ID}`);
}

/** The first hop, by which the leader knows a caller. Unlike `callingHost`, it may be a loopback address behind a gateway. */
function callerOf({ callerAddress }: HttpRequest): string {
  return callerAddress.split(VIA)[0] ?? '';
}

/** A loopback address fits every host. */
function isAt(caller: string, address: string): boolean {
  const machine = isLocalAddress(address) ? undefined : machineAt(address);
  return machine !== undefined && machine === machineAt(caller);
}

function mayBeOthers(kind: ItemKind, id: string): ConsulError {
  return notFound(`The ${subjectOf({ kind, id })} of this agent may be another host's.`);
}
