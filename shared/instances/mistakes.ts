/**
 * The rules for registrations that the API accepts, as Consul does, but that cannot be what was meant. Response headers,
 * the web UI, `doctor` and `apply` all use them.
 */

import { MAX_PORT } from '../catalog/service-ports.ts';
import { NS_PER_MS } from '../formats/durations.ts';
import { type CheckDefinition, checksOf, type ServiceDefinition } from '../model/definitions.ts';
import type { Mistake } from '../model/instance-definition.ts';
import { EXPECTED_ADDRESS, isHost } from './address.ts';
import { reachOf } from './check-kinds.ts';
import { isLocalAddress, probesLocalhost } from './local-checks.ts';
import { machineAt } from './machine-checks.ts';
import { quoted } from './passwords.ts';

/** @param former the address that the ID had before, if it is known */
type Rule = (definition: ServiceDefinition, former: string) => string | undefined;

export const RULES = {
  replaced: ({ Address = '' }, former) =>
    isOtherHost(former, Address)
      ? `${quoted(Address)} replaced ${quoted(former)} under the same ID; if these are two hosts, give each its own ID`
      : undefined,
  erased: ({ Address = '' }, former) =>
    Address === '' && former !== ''
      ? `the address ${quoted(former)} was removed, because a registration replaces every field; to change only some, use PATCH /v1/agent/service/ID`
      : undefined,
  address: ({ Address = '' }) =>
    Address === '' || Address.startsWith('unix://') || isHost(Address)
      ? undefined
      : `the address ${quoted(Address)} is not ${EXPECTED_ADDRESS}`,
  port: ({ Port = 0 }) =>
    Port < 0 || Port > MAX_PORT ? `${Port} is not a port from 1 to ${MAX_PORT}` : undefined,
  duration: (definition) => checksOf(definition).flatMap(checkMistakes)[0],
} satisfies Record<string, Rule>;

const ENTRIES = Object.entries<Rule>(RULES);
const DURATIONS = ['Interval', 'Timeout', 'TTL', 'DeregisterCriticalServiceAfter'] as const;

export function mistakesOf(definition: ServiceDefinition, formerAddress = ''): Mistake[] {
  return ENTRIES.flatMap(([Rule, find]) => {
    const Text = find(definition, formerAddress);
    return Text === undefined ? [] : { Rule, Text };
  });
}

/**
 * The mistakes of a floating service that refers to its agent's machine, which the caller has not chosen.
 *
 * @param agentAddress a loopback address means that the whole cluster is on the caller's machine
 */
export function floatingMistakes(definition: ServiceDefinition, agentAddress: string): Mistake[] {
  const local = [
    ...localCheckMistakes(definition, agentAddress),
    ...machineCheckMistakes(definition, agentAddress),
  ];
  if (definition.Address || isLocalAddress(agentAddress)) return local;
  return [
    {
      Rule: 'no-address',
      Text: 'no address, so it resolves to whichever agent it is assigned to; set Address',
    },
    ...local,
  ];
}

export function localCheckMistakes(
  service: Pick<ServiceDefinition, 'Address' | 'Check' | 'Checks'>,
  agentAddress: string,
): Mistake[] {
  if (
    isLocalAddress(agentAddress) ||
    service.Address === agentAddress ||
    !checksOf(service).some(probesLocalhost)
  )
    return [];
  const Text =
    "a check of localhost probes whichever agent it is assigned to; use the service's address, or host.docker.internal for the Docker host";
  return [{ Rule: 'localhost', Text }];
}

/** Only response headers report these, because a script that examines another machine looks the same. */
export function machineCheckMistakes(
  service: Pick<ServiceDefinition, 'Address' | 'Check' | 'Checks'>,
  agentAddress: string,
): Mistake[] {
  const reaches = checksOf(service).map(reachOf);
  const isHome = machineAt(service.Address ?? '') === (machineAt(agentAddress) ?? '');
  const isMisplaced = reaches.includes('unknown') || (reaches.includes('own-machine') && !isHome);
  if (!isMisplaced || isLocalAddress(agentAddress)) return [];
  const Text =
    "a script, Docker or systemd check runs on whichever agent it is assigned to; to check the instance's own machine, register it directly with the agent on that machine";
  return [{ Rule: 'machine-check', Text }];
}

export function checkMistakes(check: CheckDefinition): string[] {
  return DURATIONS.flatMap((field) => {
    const ns = check[field] ?? 0;
    return ns > 0 && ns < NS_PER_MS
      ? `a check's ${field} is ${ns} nanoseconds; write it with a unit, such as "5s"`
      : [];
  });
}

/** Correcting a malformed address replaces no host. */
export function isOtherHost(former: string, address: string): boolean {
  const normal = (host: string) => machineAt(host) ?? host.toLowerCase();
  return former !== '' && normal(former) !== normal(address) && isHost(former) && isHost(address);
}
