/** Keeps a service's address and checks on the machine that its caller means, when it floats or is patched. Pure. */

import { defaultPort } from '../catalog/service-ports.ts';
import { badRequest, ConsulError } from '../errors.ts';
import { type CheckDefinition, checksOf, type ServiceDefinition } from '../model/definitions.ts';
import type { Mistake } from '../model/instance-definition.ts';
import type { ServicePatch } from '../model/service-patch.ts';
import { identifiedChecks } from './canonical-definition.ts';
import { endpointOf, movedCheck } from './check-targets.ts';
import { isLocalAddress } from './local-checks.ts';
import { examinesOwnMachine, homeBound, type Machine, machineAt, staysBehind } from './machine-checks.ts';
import { floatingMistakes, floatingRefusal } from './mistakes.ts';

/** The mistakes of a floating service that its stored definition does not have. */
export function newMistakes(
  definition: ServiceDefinition,
  stored: ServiceDefinition | undefined,
  machines: readonly Machine[],
): Mistake[] {
  // A stored sidecar's mistake does not excuse one of its service.
  const own = without(withoutSidecar(definition), stored && withoutSidecar(stored), machines);
  return own.length > 0 ? own : without(definition, stored, machines);
}

/** Completes a definition that has a port but no address. @param Address see `InstanceDefinition.ImpliedAddress` */
export function atImpliedAddress(
  definition: ServiceDefinition,
  Address: string | undefined,
): ServiceDefinition {
  if (Address === undefined || definition.Address) return definition;
  if (defaultPort(definition) > 0) return { ...definition, Address };
  const { Connect } = definition;
  const sidecar = Connect?.SidecarService;
  return sidecar && !sidecar.Address
    ? { ...definition, Connect: { ...Connect, SidecarService: { ...sidecar, Address } } }
    : definition;
}

/** Ties the checks of a floating service's own machine to the agent there, if there is one. */
export function withBoundChecks(
  definition: ServiceDefinition,
  machines: readonly Machine[],
): ServiceDefinition {
  const bound = <Part extends Pick<ServiceDefinition, 'Address' | 'Check' | 'Checks'>>(part: Part): Part => {
    const { Check, Checks } = part;
    const bind = (check: CheckDefinition) =>
      boundIfNeeded(check, part.Address || (definition.Address ?? ''), machines);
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

/** The check as it is added to a floating service at this address. @throws ConsulError 400 */
export function admittedCheck(
  Check: CheckDefinition,
  Address: string,
  stored: ServiceDefinition | undefined,
  machines: readonly Machine[],
): CheckDefinition {
  const mistakes = newMistakes({ Name: '', Address, Check }, stored, machines);
  if (mistakes.length > 0) throw badRequest(floatingRefusal(mistakes));
  return boundIfNeeded(Check, Address, machines);
}

export function movesInstance(patch: ServicePatch): boolean {
  return 'Address' in patch || 'Port' in patch;
}

/**
 * @param agentAddress stands in for an empty address
 * @param machines empty for an agent-local service
 * @throws ConsulError 409 if a check would stay behind, or 400 if a floating service would describe the wrong machine
 */
export function requireChecksToFollow(
  before: ServiceDefinition,
  patch: ServicePatch,
  agentAddress: string,
  machines: readonly Machine[],
): void {
  const from = endpointOf(before);
  const merged = { ...from, ...patch };
  const to = { Address: merged.Address ?? '', Port: merged.Port ?? 0 };
  const left = identifiedChecks(before).find((check) => staysBehind(check, from, to, agentAddress));
  if (left !== undefined) {
    const text = `Check ${JSON.stringify(left.CheckID)} would stay at the former address or port. Register the service in full with PUT /v1/agent/service/register.`;
    throw new ConsulError('conflict', 409, text);
  }
  const Checks = checksOf(before).map((check) => movedCheck(check, from, to) ?? check);
  const mistakes = without({ Name: before.Name, ...to, Checks }, before, machines);
  if (mistakes.length > 0) throw badRequest(floatingRefusal(mistakes));
}

function withoutSidecar({ Connect: _, ...own }: ServiceDefinition): ServiceDefinition {
  return own;
}

function without(
  definition: ServiceDefinition,
  stored: ServiceDefinition | undefined,
  machines: readonly Machine[],
): Mistake[] {
  const known = stored === undefined ? [] : floatingMistakes(stored, machines);
  return floatingMistakes(definition, machines).filter(
    ({ Rule }) => !known.some((each) => each.Rule === Rule),
  );
}

function boundIfNeeded(
  check: CheckDefinition,
  address: string,
  machines: readonly Machine[],
): CheckDefinition {
  if (!examinesOwnMachine(check, address) || isLocalAddress(address)) return check;
  return machines.some((machine) => machine.address === machineAt(address)) ? homeBound(check) : check;
}
