/** Ranks the agents that can run a floating service: as a witness, after a failure, and for balance. Pure. */

import { byRendezvous, firstByRendezvous } from '../../../../shared/floating/rendezvous.ts';
import { isLoopbackHost } from '../../../../shared/http/cross-origin.ts';
import { probesLocalhost } from '../../../../shared/instances/local-checks.ts';
import { isMachineCheck, machineAt } from '../../../../shared/instances/machine-checks.ts';
import type { CheckDefinition } from '../../../../shared/model/definitions.ts';
import type { GossipMember } from '../../../gossip/types.ts';
import { hasHttpApi, ISOLATED_TAG, SCRIPTS_TAG, takesNoFloating } from '../../../rpc/server-members.ts';
import { passes } from '../../../state/catalog/checks.ts';
import { nameKey } from '../../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import type { Tables } from '../../../state/tables.ts';
import { type HostRestriction, mayHost } from '../../floating-hosts.ts';
import { localAliasOf, type Pin } from './pins.ts';

/** Hashing costs time per agent, so a large pool offers only this many witnesses per attempt. */
const MAX_WITNESS_POOL = 64;

/** A live agent that gateways can discover. */
export interface Host {
  readonly name: string;
  readonly key: string;
  readonly address: string;
  readonly isServer: boolean;
  /** It has opted out of floating services, is not in `floating_hosts`, is in maintenance mode, or is too old. */
  readonly isDraining: boolean;
  /** It is about to stop. Unlike a drain, that moves no pinned service. */
  readonly isStopping: boolean;
  /** All its node checks pass. They count towards the health of every instance on it. */
  readonly isHealthy: boolean;
  /** It reports that it cannot reach the leader. */
  readonly isIsolated: boolean;
  readonly runsScripts: boolean;
}

/** A member that advertises no API address is not a Proconsul agent, or is unreachable for gateways. */
export function isHost(member: GossipMember, datacenter: string): boolean {
  return member.status === 'alive' && member.tags.dc === datacenter && hasHttpApi(member);
}

export function hostsOf(
  members: readonly GossipMember[],
  settings: HostRestriction & { readonly datacenter: string },
  tables: Tables,
): Host[] {
  return members
    .filter((member) => isHost(member, settings.datacenter))
    .map((member) => ({
      name: member.name,
      key: nameKey(member.name),
      address: member.address,
      isServer: member.tags.role === 'consul',
      isDraining: takesNoFloating(member) || !mayHost(settings, member.name),
      isStopping: false,
      isHealthy: tables.nodes.get(nameKey(member.name))?.checks.every(passes) ?? false,
      isIsolated: ISOLATED_TAG in member.tags,
      runsScripts: SCRIPTS_TAG in member.tags,
    }));
}

/** Where a failed agent's service may go, best first. Any willing agent is better than none. */
export function successors(record: FloatingRecord, hosts: readonly Host[]): Host[] {
  const { preferences, willing } = succession(record, hosts);
  return preferences.reduceRight(
    (order, isPreferred) => preferring(isPreferred, order),
    ranked(record, willing),
  );
}

/** The first of `successors`, without ranking the others. */
export function firstSuccessor(record: FloatingRecord, hosts: readonly Host[]): Host | undefined {
  const { preferences, willing } = succession(record, hosts);
  const best = [...preferences, isClient].reduce((left, isPreferred) => {
    const preferred = left.filter(isPreferred);
    return preferred.length > 0 ? preferred : left;
  }, willing);
  return firstByRendezvous(hashedId(record), best, nameOf);
}

/** The strongest preference comes first. */
function succession(record: FloatingRecord, hosts: readonly Host[]) {
  const willing = othersThan(record, hosts).filter(({ isDraining }) => !isDraining);
  const homes = homesOf(record, willing);
  return { willing, preferences: [(host: Host) => homes.includes(host), fitFor(record)] };
}

/** The address of the machine to which a check ties the service, if it has such a check. */
export function machineOf({ parts }: FloatingRecord): string | undefined {
  const part = parts.find(({ checks }) => checks.some(({ definition }) => isMachineCheck(definition)));
  return part && machineAt(part.service.Address);
}

/** The agents on that machine that can run the service, and have it or would take it. While there is one, no other gets it. */
export function homesOf(record: FloatingRecord, hosts: readonly Host[]): Host[] {
  const machine = machineOf(record);
  if (machine === undefined) return [];
  const [own, needsScripts] = [nameKey(record.node), hasScript(record)];
  return hosts.filter(
    ({ address, isDraining, key, runsScripts }) =>
      address === machine && (runsScripts || !needsScripts) && (!isDraining || key === own),
  );
}

export function isAwayFromHome(record: FloatingRecord, hosts: readonly Host[]): boolean {
  const homes = homesOf(record, hosts);
  return homes.length > 0 && !homes.some(({ key }) => key === nameKey(record.node));
}

/**
 * The agents to ask about a failure, best first. Each attempt starts with the next one, so that an instance that few
 * agents can reach is found by one of them.
 */
export function witnesses(
  record: FloatingRecord,
  definition: CheckDefinition,
  attempt: number,
  hosts: readonly Host[],
): Host[] {
  const isScript = Boolean(definition.ScriptArgs?.length);
  const homes = isMachineCheck(definition) ? homesOf(record, hosts) : [];
  const able = othersThan(record, homes.length > 0 ? homes : hosts)
    .filter(probesSameTargets(record, [definition], hosts))
    .filter(({ isDraining, runsScripts }) => !isDraining && (runsScripts || !isScript));
  const pool =
    able.length > MAX_WITNESS_POOL
      ? rotated(able, attempt - (attempt % MAX_WITNESS_POOL)).slice(0, MAX_WITNESS_POOL)
      : able;
  return rotated(ranked(record, pool), attempt);
}

/** The agents that suit a service better than its current one, best first. Empty if it should stay. */
export function betterHosts(record: FloatingRecord, pin: Pin, hosts: readonly Host[]): Host[] {
  const current = hosts.find(({ key }) => key === nameKey(record.node));
  if (current === undefined) return [];
  const order = destinations(record, pin, hosts);
  if (isAwayFromHome(record, hosts) || !fitFor(record)(current)) return order;
  return order.slice(0, order.indexOf(current));
}

/**
 * The agents on which a service would be the same and as healthy, best first. Only a drain may change the service,
 * or a move to the machine that it checks. Only a drain may end a session.
 */
export function destinations(record: FloatingRecord, pin: Pin, hosts: readonly Host[]): Host[] {
  const current = hosts.find(({ key }) => key === nameKey(record.node));
  if (current === undefined || (pin === 'session' && !current.isDraining)) return [];
  const homes = homesOf(record, hosts);
  if (homes.length === 0) return equivalents(record, pin, current, hosts, hosts);
  if (homes.includes(current)) return equivalents(record, pin, current, homes, hosts);
  if (fitFor(record)(current)) return ranked(record, homes);
  // Its home may refuse it, for example because it has another service with that ID.
  const others = hosts.filter((host) => !homes.includes(host));
  return [...ranked(record, homes), ...equivalents(record, pin, current, others, hosts)];
}

function equivalents(
  record: FloatingRecord,
  pin: Pin,
  current: Host,
  candidates: readonly Host[],
  hosts: readonly Host[],
): Host[] {
  if (pin !== 'none' && !current.isDraining) return [];
  const isFit = fitFor(record);
  const definitions = record.parts.flatMap(({ checks }) =>
    checks.flatMap(({ definition }) => definition ?? []),
  );
  const isSameTarget = probesSameTargets(record, definitions, hosts);
  // A service without an address resolves to its node's.
  const hasAddress = record.parts.every(({ service }) => service.Address !== '');
  const isSameService = (host: Host) =>
    (hasAddress || host.address === current.address) && isSameTarget(host);
  return ranked(
    record,
    candidates.filter((host) => isFit(host) && (current.isDraining || isSameService(host))),
  );
}

/** Whether an agent can take the service without changing its health. */
export function fitFor(record: FloatingRecord): (host: Host) => boolean {
  const needsScripts = hasScript(record);
  return ({ isDraining, isHealthy, isIsolated, isStopping, runsScripts }) =>
    !isDraining && isHealthy && !isIsolated && !isStopping && (runsScripts || !needsScripts);
}

function hasScript({ parts }: FloatingRecord): boolean {
  return parts.some(({ checks }) => checks.some(({ definition }) => definition?.ScriptArgs?.length));
}

/** On another machine, a check of `localhost` would judge the service by some other process. */
function probesSameTargets(
  { node, parts }: FloatingRecord,
  definitions: readonly CheckDefinition[],
  hosts: readonly Host[],
): (host: Host) => boolean {
  if (!definitions.some(probesLocalhost)) return () => true;
  const own = nameKey(node);
  const machines = [hosts.find(({ key }) => key === own)?.address, parts[0]?.service.Address];
  return ({ address }) => machines.includes(address) || isLoopbackHost(address);
}

/** A stable partition. */
export function preferring<T>(isPreferred: (item: T) => boolean, items: readonly T[]): T[] {
  return [...items.filter(isPreferred), ...items.filter((item) => !isPreferred(item))];
}

/** Client agents first, each group by rendezvous hash. */
function ranked(record: FloatingRecord, hosts: readonly Host[]): Host[] {
  return preferring(isClient, byRendezvous(hashedId(record), hosts, nameOf));
}

const isClient = ({ isServer }: Host): boolean => !isServer;
const nameOf = ({ name }: Host): string => name;

/** A service follows the target of its alias check. */
function hashedId(record: FloatingRecord): string {
  return localAliasOf(record) ?? record.id;
}

function othersThan({ node }: FloatingRecord, hosts: readonly Host[]): Host[] {
  const own = nameKey(node);
  return hosts.filter(({ key }) => key !== own);
}

function rotated<T>(items: readonly T[], by: number): T[] {
  const at = by % Math.max(1, items.length);
  return [...items.slice(at), ...items.slice(0, at)];
}
