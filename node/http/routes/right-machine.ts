/** Keeps a service's address and checks on the machine that its caller means, when it floats or is patched. */

import { badRequest, ConsulError } from '../../../shared/errors.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import { identifiedChecks, idOf } from '../../../shared/instances/canonical-definition.ts';
import { endpointOf, movedCheck } from '../../../shared/instances/check-targets.ts';
import { isLocalAddress } from '../../../shared/instances/local-checks.ts';
import {
  examinesOwnMachine,
  homeBound,
  type Machine,
  machineAt,
  staysBehind,
} from '../../../shared/instances/machine-checks.ts';
import { floatingMistakes, floatingRefusal, mayReferToMachine } from '../../../shared/instances/mistakes.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import { type CheckDefinition, checksOf, type ServiceDefinition } from '../../../shared/model/definitions.ts';
import { mayReturn } from '../../../shared/model/floating.ts';
import type { Mistake } from '../../../shared/model/instance-definition.ts';
import type { ServicePatch } from '../../../shared/model/service-patch.ts';
import type { ReadOptions } from '../../rpc/backend.ts';
import { catalogDefinitions, catalogHolders } from '../../rpc/endpoints.ts';
import { SCRIPTS_TAG } from '../../rpc/server-members.ts';
import type { HttpRequest } from '../request.ts';
import { agentOf } from './parts.ts';

/** The mistakes of a floating service that its stored definition does not have. */
export async function newMistakes(request: HttpRequest, definition: ServiceDefinition): Promise<Mistake[]> {
  // Listing a large cluster's members would cost more than the registration.
  if (!mayReferToMachine(definition)) return [];
  const machines = machinesOf(request);
  const mistakes = floatingMistakes(definition, machines);
  if (mistakes.length === 0) return [];
  const stored = await storedFloating(request, idOf(definition));
  // A stored sidecar's mistake does not excuse one of its service.
  const own = without(
    floatingMistakes(withoutSidecar(definition), machines),
    stored && withoutSidecar(stored),
    machines,
  );
  return own.length > 0 ? own : without(mistakes, stored, machines);
}

/** 400, or 503 if the registration may be an update of a restarting agent's own service, which is valid once that agent is back. */
export async function registrationRefusal(
  request: HttpRequest,
  definition: ServiceDefinition,
  mistakes: readonly Mistake[],
): Promise<ConsulError> {
  const refusal = floatingRefusal(mistakes);
  if (!(await mayHaveLeftWithAgent(request, definition))) return badRequest(refusal);
  const text = `An agent that has left may have this ID. If so, retry when it is back. ${NOTHING_CHANGED} Otherwise, correct the registration. ${refusal}`;
  return new ConsulError('refused', 503, text, { applied: 'no' });
}

/** Ties the checks of a floating service's own machine to the agent there, if there is one. */
export function withBoundChecks(request: HttpRequest, definition: ServiceDefinition): ServiceDefinition {
  const bound = <Part extends Pick<ServiceDefinition, 'Address' | 'Check' | 'Checks'>>(part: Part): Part => {
    const { Check, Checks } = part;
    const bind = (check: CheckDefinition) =>
      boundIfNeeded(request, check, part.Address || (definition.Address ?? ''));
    return { ...part, ...(Check && { Check: bind(Check) }), ...(Checks && { Checks: Checks.map(bind) }) };
  };
  const { Connect } = definition;
  return {
    ...bound(definition),
    ...(Connect?.SidecarService && {
      Connect: { ...Connect, SidecarService: bound(Connect.SidecarService) },
    }),
  };
}

/** The check as it is added to a floating service. @throws ConsulError 400 */
export async function admittedCheck(
  request: HttpRequest,
  { Address, ID }: Service,
  Check: CheckDefinition,
): Promise<CheckDefinition> {
  const mistakes = await newMistakes(request, { Name: ID, Address, Check });
  if (mistakes.length > 0) throw badRequest(floatingRefusal(mistakes));
  return boundIfNeeded(request, Check, Address);
}

/** @throws ConsulError 409 if a check would stay behind, or 400 if a floating service would describe the wrong machine */
export async function requireChecksToFollow(
  request: HttpRequest,
  id: string,
  patch: ServicePatch,
): Promise<void> {
  if (!('Address' in patch || 'Port' in patch)) return;
  const agent = agentOf(request);
  const floats = agent.isFloating(id) || !agent.services().has(id);
  const before = floats ? await storedFloating(request, id) : agent.ownDefinition(id)?.Definition;
  if (before === undefined) return;
  const from = endpointOf(before);
  const merged = { ...from, ...patch };
  const to = { Address: merged.Address ?? '', Port: merged.Port ?? 0 };
  const left = identifiedChecks(before).find((check) => staysBehind(check, from, to, agent.address()));
  if (left !== undefined) {
    const text = `Check ${JSON.stringify(left.CheckID)} would stay at the former address or port. Register the service in full with PUT /v1/agent/service/register.`;
    throw new ConsulError('conflict', 409, text);
  }
  const Checks = checksOf(before).map((check) => movedCheck(check, from, to) ?? check);
  const machines = floats ? machinesOf(request) : [];
  const mistakes = without(floatingMistakes({ Name: id, ...to, Checks }, machines), before, machines);
  if (mistakes.length > 0) throw badRequest(floatingRefusal(mistakes));
}

function withoutSidecar({ Connect: _, ...own }: ServiceDefinition): ServiceDefinition {
  return own;
}

function without(
  mistakes: readonly Mistake[],
  stored: ServiceDefinition | undefined,
  machines: readonly Machine[],
): Mistake[] {
  const known = stored === undefined ? [] : floatingMistakes(stored, machines);
  return mistakes.filter(({ Rule }) => !known.some((each) => each.Rule === Rule));
}

function boundIfNeeded(request: HttpRequest, check: CheckDefinition, address: string): CheckDefinition {
  if (!examinesOwnMachine(check, address) || isLocalAddress(address)) return check;
  const members = agentOf(request).lanMembers();
  const hasHome = members.some((member) => member.address === machineAt(address));
  return hasHome ? homeBound(check) : check;
}

/** Includes failed and departed agents, so that a restart changes nothing. */
function machinesOf(request: HttpRequest): Machine[] {
  return agentOf(request)
    .lanMembers()
    .map(({ address, tags }) => ({ address, runsScripts: SCRIPTS_TAG in tags }));
}

/** Gossip forgets an agent that does not return. */
async function mayHaveLeftWithAgent(request: HttpRequest, definition: ServiceDefinition): Promise<boolean> {
  const { backend, env } = request.context.dependencies;
  const query = { kind: 'service', id: idOf(definition) } as const;
  const { Departed = [] } = (await backend.read(catalogHolders, query, leaderRead(request))).value;
  const members = agentOf(request).lanMembers();
  return Departed.some(
    (each) => mayReturn(each, env.clock.nowMs()) && members.some(({ name }) => name === each.Node),
  );
}

export async function storedFloating(
  request: HttpRequest,
  id: string,
): Promise<ServiceDefinition | undefined> {
  const { backend } = request.context.dependencies;
  const { value } = await backend.read(catalogDefinitions, { id, name: '' }, leaderRead(request));
  return value.find(({ Source }) => Source === 'floating')?.Definition;
}

function leaderRead(request: HttpRequest): ReadOptions {
  return { datacenter: request.context.config.datacenter, token: request.token(), consistency: 'default' };
}
