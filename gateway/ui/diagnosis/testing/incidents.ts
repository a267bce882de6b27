/** Generates incidents with planted causes among stray failures, harmless rollouts, key writes and flapping. */

import { SeededRandom } from '../../../../shared/testing/simulated-env.ts';
import { GeneratedFleet, type Host, isFailing, type Member } from './fleet.ts';

export interface Planted {
  readonly kind: 'zone' | 'version' | 'host' | 'dependency';
  /** The zone, the version, the host's address or the service. */
  readonly value: string;
  /** The instances that have this value. Not all need fail. */
  readonly members: readonly Member[];
  /** Naming it is correct, but not required. */
  readonly isOptional?: boolean;
}

const [TIMEOUT, REFUSED, NO_ROUTE] = [
  'i/o timeout',
  'connect: connection refused',
  'connect: no route to host',
];
const FAULTS = [plantVersion, plantDependency, plantHost, plantZone];

/** Consecutive seeds cycle through the four faults, two at once, and none. */
export function generateIncident(seed: number) {
  const fleet = new GeneratedFleet(new SeededRandom(seed));
  const first = fleet.pick(FAULTS);
  const pair = [first, fleet.pick(FAULTS.filter((fault) => fault !== first))];
  const faults = FAULTS.filter((fault, at) => (seed % 6 === 4 ? pair.includes(fault) : seed % 6 === at));
  const planted = faults.map((plant, at) => plant(fleet, fleet.between(400, 700) - 300 * at));
  if (planted.length === 0) overload(fleet);
  return { fleet, planted, flapping: addNoise(fleet, planted) };
}

/** Consecutive seeds cycle through a rack, a zone, hosts that fail by chance, and one kind of exporter. */
export function generateExporterIncident(seed: number) {
  const fleet = new GeneratedFleet(new SeededRandom(seed), true);
  const place = (['rack', 'zone'] as const)[seed % 4];
  const planted = place === undefined ? [] : [plantZone(fleet, 500, place)];
  const share = seed % 4 === 2 ? fleet.pick([0.05, 0.15, 0.3, 0.6]) : 0;
  for (const [host, members] of Map.groupBy(fleet.members, (member) => member.host)) {
    if (!fleet.chance(share)) continue;
    for (const member of members) fleet.report(member, 500, NO_ROUTE);
    planted.push({ kind: 'host', value: host.address, members, isOptional: true });
  }
  if (seed % 4 === 3)
    for (const member of fleet.members)
      if (member.team === 'db') fleet.report(member, 500, '500 access denied');
  return { fleet, planted, flapping: addNoise(fleet, planted) };
}

/** A rollout that stopped at a canary, halfway or not at all. The last instances may not have failed yet. */
function plantVersion(fleet: GeneratedFleet, secondsAgo: number): Planted {
  const error = fleet.pick(['500 column "vat_rate" does not exist', '503 not ready', REFUSED, TIMEOUT]);
  const rollout = rollOut(fleet, fleet.pick(fleet.services), secondsAgo + 300, (member, ago, at) => {
    if (at < 3 || fleet.chance(0.9)) fleet.report(member, ago - fleet.between(2, 60), error);
  });
  return { kind: 'version', ...rollout };
}

function rollOut(
  fleet: GeneratedFleet,
  all: readonly Member[],
  secondsAgo: number,
  onDeploy?: (member: Member, secondsAgo: number, at: number) => void,
) {
  const value = `2.${Number(all[0]?.version.split('.')[1]) + 1}.0`;
  const order = fleet.chance(0.25) ? all.toSorted((a, b) => a.host.zone.localeCompare(b.host.zone)) : all;
  const members = order.slice(0, Math.ceil(all.length * fleet.pick([0.1, 0.25, 0.5, 0.5, 0.75, 1])));
  const stepSeconds = fleet.between(1, Math.floor(240 / members.length));
  for (const [at, member] of members.entries()) {
    fleet.deploy(member, secondsAgo - at * stepSeconds, value);
    onDeploy?.(member, secondsAgo - at * stepSeconds, at);
  }
  return { value, members };
}

/** A service dies, and some or all instances of its callers fail or hang. */
function plantDependency(fleet: GeneratedFleet, secondsAgo: number): Planted {
  const healthy = () => fleet.pick(fleet.services.filter((all) => !all.some(isFailing)));
  const members = healthy();
  const value = members[0]?.service ?? '';
  const error = fleet.pick([REFUSED, '503 disk full']);
  for (const member of members) fleet.report(member, secondsAgo, error);
  for (let callers = fleet.between(1, 4); callers > 0; callers--) {
    const [share, symptom] = [
      fleet.pick([0.4, 0.7, 1]),
      fleet.chance(0.8) ? `503 ${value} is unavailable` : TIMEOUT,
    ];
    for (const member of healthy())
      if (fleet.chance(share)) fleet.report(member, secondsAgo - fleet.between(2, 60), symptom);
  }
  return { kind: 'dependency', value, members };
}

/** The host has several services, since a lone instance's failure says nothing about its host. */
function plantHost(fleet: GeneratedFleet, secondsAgo: number): Planted {
  const on = (host: Host) => fleet.members.filter((member) => member.host === host);
  const shared = fleet.hosts.filter((host) => new Set(on(host).map(({ service }) => service)).size > 1);
  const host = shared.length > 0 ? fleet.pick(shared) : fleet.pick(fleet.members).host;
  const error = fleet.pick([TIMEOUT, REFUSED, NO_ROUTE, '500 read-only file system']);
  host.isAgentDown = fleet.hasAgents && !error.startsWith('500');
  if (!host.isAgentDown) for (const member of on(host)) fleet.report(member, secondsAgo, error);
  return { kind: 'host', value: host.address, members: on(host) };
}

/** A blackout, or packet loss that spares some instances. Routers report some hosts as unreachable. */
function plantZone(fleet: GeneratedFleet, secondsAgo: number, place: 'zone' | 'rack' = 'zone'): Planted {
  const zone = fleet.pick(fleet.members).host[place];
  const [share, isMixed] = [fleet.pick([1, 1, 1, 0.9, 0.7]), fleet.chance(0.3)];
  const members = fleet.members.filter(({ host }) => host[place] === zone);
  for (const [host, all] of Map.groupBy(members, (member) => member.host)) {
    const error = isMixed && fleet.chance(0.3) ? NO_ROUTE : TIMEOUT;
    host.isAgentDown ||= fleet.hasAgents && share === 1;
    for (const member of host.isAgentDown ? [] : all)
      if (fleet.chance(share)) fleet.report(member, secondsAgo - fleet.between(0, 20), error);
  }
  return { kind: 'zone', value: zone, members };
}

/** Failures that have nothing in common but their error. */
function overload(fleet: GeneratedFleet): void {
  const error = fleet.pick([TIMEOUT, '503 too many requests']);
  for (let services = fleet.between(1, 5); services > 0; services--) {
    const share = fleet.pick([0.15, 0.3, 0.5, 0.8]);
    for (const member of fleet.pick(fleet.services))
      if (fleet.chance(share)) fleet.report(member, fleet.between(10, 400), error);
  }
}

/** @returns the flapping instances */
function addNoise(fleet: GeneratedFleet, planted: readonly Planted[]): Member[] {
  const rolled = planted.find(({ kind }) => kind === 'version')?.members[0]?.service;
  for (const all of fleet.services)
    if (all[0]?.service !== rolled && fleet.chance(0.15)) rollOut(fleet, all, fleet.between(250, 3000));
  for (let ago = 0; ago < 1800; ago += 60) fleet.record(ago, { Kind: 'key', Key: 'jobs/last-run' });
  for (let n = 0; n < 4; n++) fleet.record(fleet.between(0, 3000), { Kind: 'key', Key: `flags/${n}` });
  const someHealthy = (most: number) =>
    [...new Set(Array.from({ length: fleet.between(0, most) }, () => fleet.pick(fleet.members)))].filter(
      (member) => !isFailing(member),
    );
  for (const member of someHealthy(4))
    fleet.report(member, fleet.between(10, 9000), fleet.pick([TIMEOUT, REFUSED, '500 out of memory']));
  const flapping = someHealthy(3);
  for (const member of flapping)
    for (let ago = fleet.between(400, 1200); ago > 0; ago -= fleet.between(10, 60))
      fleet.report(member, ago, member.output ? '' : TIMEOUT);
  return flapping;
}
