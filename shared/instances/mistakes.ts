/**
 * The rules for registrations that Consul accepts, but that cannot be what was meant. Refusals, response headers,
 * the web UI, `doctor` and `apply` all use them.
 */

import { defaultPort, MAX_PORT } from '../catalog/service-ports.ts';
import { NS_PER_MS } from '../formats/durations.ts';
import { type CheckDefinition, checksOf, type ServiceDefinition } from '../model/definitions.ts';
import type { Mistake } from '../model/instance-definition.ts';
import type { ServicePatch } from '../model/service-patch.ts';
import { EXPECTED_ADDRESS, isHost } from './address.ts';
import { checkKind, isScript } from './check-kinds.ts';
import { isLocalAddress, probesLocalhost } from './local-checks.ts';
import { examinesOwnMachine, isOneMachine, type Machine, machineAt } from './machine-checks.ts';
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

export function patchWarnings({ Address }: Pick<ServicePatch, 'Address'>): string[] {
  return mistakesOf({ Name: '', Address: Address ?? '' }).map(({ Text }) => Text);
}

/** Such a name is valid for the HTTP API, so only forms warn about it. */
export function dnsNameWarning(name: string): string | undefined {
  return name.includes('.')
    ? `DNS will not find ${quoted(name)}, because it reads the part before a dot as a tag`
    : undefined;
}

/** The ways in which a floating service would describe the machine of its agent, which the caller has not chosen. */
export function floatingMistakes(definition: ServiceDefinition, machines: readonly Machine[]): Mistake[] {
  return isOneMachine(machines) ? [] : mistakesAmong(definition, machines);
}

/** False if the service has no such mistake in any cluster. */
export function mayReferToMachine(definition: ServiceDefinition): boolean {
  return mistakesAmong(definition, []).length > 0;
}

function mistakesAmong(definition: ServiceDefinition, machines: readonly Machine[]): Mistake[] {
  const sidecar = definition.Connect?.SidecarService;
  // A sidecar always gets a port, and by default its service's address.
  const parts = sidecar
    ? [
        definition,
        {
          ...sidecar,
          Name: '',
          Address: sidecar.Address || (definition.Address ?? ''),
          Port: sidecar.Port || 1,
        },
      ]
    : [definition];
  const all = parts.flatMap((part) => ownMistakes(part, machines));
  return all.filter(({ Rule }, at) => all.findIndex((each) => each.Rule === Rule) === at);
}

function ownMistakes(definition: ServiceDefinition, machines: readonly Machine[]): Mistake[] {
  const { Address = '' } = definition;
  const bound = checksOf(definition).filter((check) => examinesOwnMachine(check, Address));
  if (Address !== '' && bound.length === 0) return [];
  const machine = machineAt(Address);
  const homes = machines.filter(({ address }) => address === machine);
  const homeless = homes.length === 0 ? bound : [];
  const noAgent = Address === '' ? 'it has no address' : `no agent has the address ${quoted(Address)}`;
  const found = {
    'no-address':
      Address === '' &&
      defaultPort(definition) > 0 &&
      'a port without an address would resolve to whichever agent has the service; set Address, or register it at the agent on its machine',
    localhost:
      homeless.some(probesLocalhost) &&
      `a check of localhost would probe whichever agent has the service, because ${noAgent}; probe the service's address instead (host.docker.internal for the Docker host)`,
    'machine-check':
      homeless.some((check) => !probesLocalhost(check)) &&
      `a script, Docker or systemd check would examine whichever agent has the service, because ${noAgent}; register the service at the agent on its machine`,
    'no-scripts':
      homes.length > 0 &&
      bound.some(isScript) &&
      !homes.some(({ runsScripts }) => runsScripts) &&
      `only the agent at ${quoted(Address)} may run the script or Docker check; give that agent enable_script_checks`,
  };
  return Object.entries(found).flatMap(([Rule, Text]) => (Text ? { Rule, Text } : []));
}

export function floatingRefusal(mistakes: readonly Mistake[]): string {
  return `The service would describe the wrong machine: ${mistakes.map(({ Text }) => Text).join('. Also, ')}.`;
}

/** Explains why a stored floating service fails. */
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

export function checkMistakes(check: CheckDefinition): string[] {
  return DURATIONS.flatMap((field) => {
    const ns = check[field] ?? 0;
    return ns > 0 && ns < NS_PER_MS
      ? `a check's ${field} is ${ns} nanoseconds; write it with a unit, such as "5s"`
      : [];
  });
}

/**
 * Why a registration through a gateway is refused, or undefined: a check with a `Timeout` or `TTL` below 1 ms can never
 * pass. Stored definitions are not held to this rule.
 */
export function durationRefusal(
  definition: Pick<ServiceDefinition, 'Check' | 'Checks' | 'Connect'>,
): string | undefined {
  for (const check of [definition, definition.Connect?.SidecarService ?? {}].flatMap(checksOf)) {
    const kind = checkKind(check);
    // TTL and alias checks ignore their `Timeout`.
    const field = kind === 'ttl' || kind === 'alias' ? 'TTL' : 'Timeout';
    const ns = check[field] ?? 0;
    if (ns > 0 && ns < NS_PER_MS)
      return `A check's ${field} is ${ns} nanoseconds, so it could never pass. Write it with a unit, such as "${field}": "${ns}${ns < 1000 ? 's' : 'ms'}".`;
  }
  return undefined;
}

/** Correcting a malformed address replaces no host. */
export function isOtherHost(former: string, address: string): boolean {
  const normal = (host: string) => machineAt(host) ?? host.toLowerCase();
  return former !== '' && normal(former) !== normal(address) && isHost(former) && isHost(address);
}
