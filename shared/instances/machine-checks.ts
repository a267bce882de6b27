/** Ties a floating service's checks of a container or systemd unit to the machine that has the service's address. */

import { ipText, parseIp } from '../formats/ip.ts';
import type { CheckDefinition } from '../model/definitions.ts';
import { reachOf } from './check-kinds.ts';
import { upgradedCheck } from './stored-definition.ts';

export function isMachineCheck(definition: CheckDefinition | null): boolean {
  return definition !== null && reachOf(upgradedCheck(definition)) === 'own-machine';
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
