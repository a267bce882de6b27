/** Ties a floating service's checks of its own machine to the agent that has the service's address. */

import { ipText, parseIp } from '../formats/ip.ts';
import type { CheckDefinition } from '../model/definitions.ts';
import { reachOf } from './check-kinds.ts';
import { type Endpoint, movedCheck, portOf, targetOf } from './check-targets.ts';
import { isLocalAddress, probesLocalhost } from './local-checks.ts';
import { upgradedCheck } from './stored-definition.ts';

/** An agent of the cluster, whether it is alive or not. */
export interface Machine {
  readonly address: string;
  readonly runsScripts: boolean;
}

/** Then every agent describes the same machine. */
export function isOneMachine(machines: readonly Pick<Machine, 'address'>[]): boolean {
  const [first] = machines;
  return (
    machines.every(({ address }) => address === first?.address) ||
    machines.every(({ address }) => isLocalAddress(address))
  );
}

/** Whether the check examines the machine that runs it. A script that names the service's address examines that instead. */
export function examinesOwnMachine(
  check: CheckDefinition,
  address: string,
  isLocal = probesLocalhost,
): boolean {
  const reach = reachOf(check);
  return reach === 'unknown' ? !namesAddress(check, address) : reach === 'own-machine' || isLocal(check);
}

/** Matches whole words, because `10.0.0.50` contains `10.0.0.5`. */
export function namesAddress({ ScriptArgs = [] }: CheckDefinition, address: string): boolean {
  const separators = address.includes(':') ? /[^\w.:-]+/ : /[^\w.-]+/;
  return (
    address !== '' &&
    ScriptArgs.some((arg) => arg.toLowerCase().split(separators).includes(address.toLowerCase()))
  );
}

/**
 * Marks a floating check that may run only at the service's address. Servers store the mark with the definition.
 * Without it, a check of `localhost` or a script runs wherever its service is.
 */
export function homeBound(check: CheckDefinition): CheckDefinition & { readonly IsHomeBound: true } {
  return { ...check, IsHomeBound: true };
}

export function isHomeBound(definition: CheckDefinition | null): boolean {
  return definition !== null && 'IsHomeBound' in definition;
}

/** Whether a stored check ties its service to the agent at the service's address. */
export function isMachineCheck(definition: CheckDefinition | null): boolean {
  return (
    definition !== null && (isHomeBound(definition) || reachOf(upgradedCheck(definition)) === 'own-machine')
  );
}

/** The address as an agent would advertise it. Undefined for a host name, which therefore matches no agent. */
export function machineAt(address: string): string | undefined {
  const bytes = parseIp(address);
  return bytes && ipText(bytes);
}

/**
 * The output of such a check while its machine has no agent. The leader writes it. 0.10.0 lacks `awaitsMachine`, and
 * recognizes the text instead.
 */
export function absentMachineOutput(address: string): string {
  return `Only the agent at ${address} can run this check, and it has failed, left or stopped hosting floating services.`;
}

/** Whether the check is aimed at the instance, and `movedCheck` cannot take it along. @param own stands in for an empty address */
export function staysBehind(check: CheckDefinition, from: Endpoint, to: Endpoint, own: string): boolean {
  if (movedCheck(check, from, to) !== undefined) return false;
  const target = targetOf(check);
  if (target === undefined)
    return namesAddress(check, from.Address) && !namesAddress(check, to.Address || own);
  if (probesLocalhost(check) && portOf(target) === from.Port && to.Port && to.Port !== from.Port) return true;
  const resolved = ({ Address, Port }: Endpoint) => ({ Address: Address || own, Port });
  return movedCheck(check, resolved(from), resolved(to)) !== undefined;
}
