/** Regroups causes by the labels that separate their instances from healthy ones. */

import { isUnreachable } from '../../../shared/health/output-summary.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import type { Check, ServiceRow } from '../model.ts';
import {
  type Cause,
  causeOf,
  causesOf,
  errorOf,
  instanceIdOf,
  instanceKeyOf,
  isDown,
  worstCauseFirst,
} from './causes.ts';
import { sum } from './exact-test.ts';
import type { Flapping } from './flapping.ts';
import { isZone, type Label, type LabelledInstance } from './labels.ts';
import { isDeployEntry } from './rollouts.ts';
import { byLabel, type Evidence, findSeparation, isHost, type Separation } from './separation.ts';
import { separateSingleInstances } from './single-instances.ts';

export interface Context {
  readonly services: readonly ServiceRow[];
  readonly labelled: readonly LabelledInstance[];
  /** Of the kinds `health` and `service`, newest first. */
  readonly history: readonly HistoryEntry[];
  readonly flapping: readonly Flapping[];
  /** The failures that `withoutFlapping` has dropped. They count only as part of a failed zone. */
  readonly noise?: readonly Check[];
}

/** These bound the work. Further causes stay as they are. */
const MAX_ERRORS = 30;
const MAX_LABELS_PER_ERROR = 4;

type InstancesOf = (check: Pick<Check, 'node' | 'serviceId'>) => readonly LabelledInstance[];

/** The hosts, nodes and errors of one zone become one cause, and one error with two origins becomes two. */
export function explainCauses(causes: readonly Cause[], context: Context): Cause[] {
  const { flapping, history, labelled, noise = [], services } = context;
  // The checks are more recent than the health in `labelled`.
  const suspects = labelled.map((instance) => ({ ...instance, isHealthy: false }));
  const instancesOf = instanceFinder(suspects);
  const keyOf = ({ id, node }: LabelledInstance) => instanceKeyOf({ node, serviceId: id });
  const unhealthy = new Set(
    [...causes.flatMap(({ checks }) => checks), ...flapping].flatMap(instancesOf).map(keyOf),
  );
  const healthy = labelled.filter((instance) => instance.isHealthy && !unhealthy.has(keyOf(instance)));
  const deployed = failuresAfterDeploy(history, instancesOf);
  const { size: hosts } = new Set(labelled.map(({ host }) => host));
  const established = new Set<Label>();
  const evidence: Evidence = {
    healthy: Map.groupBy(healthy, ({ service }) => service),
    healthyWith: byLabel(healthy),
    established,
    failedAfterDeploy: (instance) => deployed.has(instance),
  };
  const byService = Map.groupBy(labelled, ({ service }) => service);
  const isSingle = ({ host, service }: LabelledInstance) =>
    host !== '' && byService.get(service)?.length === 1;
  const healthySingles = healthy.filter(isSingle);
  // Some hosts of a failed rack time out, and others have no route. Each error alone may be too rare.
  const silent = causes
    .flatMap(({ checks }) => checks)
    .filter(({ output }) => isUnreachable(output))
    .flatMap(instancesOf);
  const place = separateSingleInstances([...new Set(silent)].filter(isSingle), healthySingles, evidence);
  if (place !== undefined) established.add(place.label);
  const separate = (failing: readonly LabelledInstance[]) =>
    findSeparation(failing, evidence) ??
    separateSingleInstances(failing.filter(isSingle), healthySingles, evidence);
  const byError = (some: readonly Cause[]): Cause[] => {
    const pools = Map.groupBy(some, ({ example, kind, status }) =>
      [kind === 'node', status, errorOf(example)].join(),
    );
    return [...pools.values()]
      .map((pool) => ({ pool, failing: new Set(pool.flatMap(({ checks }) => checks).flatMap(instancesOf)) }))
      .sort((a, b) => b.failing.size - a.failing.size)
      .flatMap(({ failing, pool }, at) => {
        const explained: Cause[] = [];
        let rest = pool;
        while (at < MAX_ERRORS && explained.length < MAX_LABELS_PER_ERROR) {
          const separation = separate([...failing]);
          if (separation === undefined) break;
          if (new Set(separation.failing.map(({ service }) => service)).size > 1)
            established.add(separation.label);
          for (const instance of separation.failing) failing.delete(instance);
          const [cause, ...others] = splitOff(rest, separation, instancesOf, services);
          explained.push(cause);
          rest = others;
        }
        return [...explained, ...withoutChanceHosts(rest, hosts, labelled.length)];
      });
  };
  const explained = byError(causes);
  const isCritical = ({ status }: Pick<Check, 'status'>) => status === 'critical';
  const critical = [...causes.flatMap(({ checks }) => checks), ...noise].filter(isCritical);
  const failing = new Set(critical.flatMap(instancesOf));
  const found = [...explained.filter(isCritical).map(({ separation }) => separation), separate([...failing])];
  const zones = Map.groupBy(
    found.flatMap((each) => (each && isZone(each.label) ? each : [])),
    ({ label }) => label,
  );
  const pool = [...causes.filter(isCritical), ...causesOf(noise.filter(isCritical), services, new Set())];
  const taken = new Set<LabelledInstance>();
  const ofZones = [...zones.values()].flatMap((parts) => {
    const zone = wholeZone(parts, suspects, failing, evidence);
    const isWhole = ({ instances, separation }: Cause) =>
      separation?.label === zone.label && instances >= zone.failing.length;
    // A region may have taken the instances of its zones.
    if (explained.some(isWhole) || zone.failing.some((instance) => taken.has(instance))) return [];
    for (const instance of zone.failing) taken.add(instance);
    return { ...splitOff(pool, zone, instancesOf, services)[0], name: zone.label };
  });
  if (ofZones.length === 0) return explained.sort(worstCauseFirst);
  const rest = causes.flatMap((cause) => (isCritical(cause) ? remainder(cause, taken, instancesOf) : cause));
  return [...ofZones, ...byError(rest)].sort(worstCauseFirst);
}

/**
 * Counts a zone's failures whatever their errors: those of the services that stand out in it, or all if nothing in it
 * is healthy. A service that also fails everywhere else has a cause of its own.
 *
 * @param parts the separations with its label
 */
function wholeZone(
  parts: readonly Separation[],
  all: readonly LabelledInstance[],
  failing: ReadonlySet<LabelledInstance>,
  { healthy, healthyWith }: Evidence,
): Separation {
  const [{ label }] = parts as [Separation];
  const isInside = ({ labels }: LabelledInstance) => labels.includes(label);
  const servicesOf = (instances: readonly LabelledInstance[]) =>
    new Set(instances.map(({ service }) => service));
  const standingOut = servicesOf(parts.flatMap((part) => part.failing));
  const spread = servicesOf(all.filter((instance) => !isInside(instance)));
  const counts = (service: string) =>
    standingOut.has(service) || (!healthyWith.has(label) && (healthy.has(service) || !spread.has(service)));
  const inside = all.filter((instance) => isInside(instance) && counts(instance.service));
  const peers = [...servicesOf(inside)].flatMap((service) => healthy.get(service) ?? []);
  const most = (count: (part: Separation) => number) => Math.max(...parts.map(count));
  const failingElsewhere = most((part) => part.failingElsewhere);
  const healthyElsewhere = peers.filter((instance) => !isInside(instance)).length;
  return {
    label,
    failing: inside.filter((instance) => failing.has(instance)),
    inside: inside.length,
    failingElsewhere,
    // Services with one instance each have no peers.
    elsewhere: Math.max(
      healthyElsewhere + failingElsewhere,
      most((part) => part.elsewhere),
    ),
  };
}

/** A node's check stands for all instances on it. */
export function instanceFinder(labelled: readonly LabelledInstance[]): InstancesOf {
  const byNode = Map.groupBy(labelled, ({ node }) => node);
  const byId = Map.groupBy(labelled, ({ id, node }) => `${node}\n${id}`);
  return ({ node, serviceId }) => {
    const id = instanceIdOf(serviceId);
    return (id === '' ? byNode.get(node) : (byId.get(`${node}\n${id}`) ?? byId.get(`\n${id}`))) ?? [];
  };
}

/** @returns the cause of the separated instances, and then the remainders of the others */
function splitOff(
  pool: readonly Cause[],
  separation: Separation,
  instancesOf: InstancesOf,
  services: readonly ServiceRow[],
): [Cause, ...Cause[]] {
  const inside = new Set(separation.failing);
  const isInside = (check: Check) => instancesOf(check).some((instance) => inside.has(instance));
  const [first, second] = pool.filter(({ checks }) => checks.some(isInside)) as [Cause, ...Cause[]];
  if (second === undefined && first.kind !== 'error' && isHost(separation.label))
    return [first, ...pool.filter((cause) => cause !== first)];
  const checks = pool.flatMap((cause) => cause.checks.filter(isInside));
  const names = new Set(separation.failing.map(({ service }) => service));
  const affected = services.filter(({ name }) => names.has(name));
  const name = `${errorOf(first.example)} ${separation.label}`;
  return [
    { ...causeOf('label', name, checks, affected), instances: inside.size, separation },
    ...pool.flatMap((cause) => remainder(cause, inside, instancesOf)),
  ];
}

/** The cause without the checks of these instances, if any are left. */
function remainder(cause: Cause, inside: ReadonlySet<LabelledInstance>, instancesOf: InstancesOf): Cause[] {
  const isCovered = (instances: readonly LabelledInstance[]) =>
    instances.length > 0 && instances.every((each) => inside.has(each));
  const left = cause.checks.filter((check) => !isCovered(instancesOf(check)));
  if (left.length === cause.checks.length) return [cause];
  return left.length === 0 ? [] : [causeOf(cause.kind, cause.name, left, cause.services)];
}

const MAX_CHANCE_HOSTS = 0.05;

/**
 * If services fail all over the fleet, some small host fails completely by chance. Its failures join the others.
 *
 * @param pool the causes with one error
 */
function withoutChanceHosts(pool: readonly Cause[], hosts: number, fleetSize: number): readonly Cause[] {
  const spread = pool.find(({ kind }) => kind === 'error');
  if (spread === undefined || fleetSize === 0) return pool;
  const failures = Map.groupBy(spread.checks, ({ service }) => service);
  const countOf = ({ name }: ServiceRow) => failures.get(name)?.length ?? 0;
  const baseRate = sum(spread.services, (row) => (isDown(row) ? 0 : countOf(row))) / fleetSize;
  const expectedHosts = ({ services }: Cause) =>
    services.reduce((product, row) => product * Math.max(baseRate, countOf(row) / row.instances), hosts);
  const merged = pool.filter(
    (cause) => cause === spread || cause.services.length < 2 || expectedHosts(cause) > MAX_CHANCE_HOSTS,
  );
  const services = [...new Set(merged.flatMap((cause) => cause.services))];
  return [
    causeOf(
      'error',
      spread.name,
      merged.flatMap(({ checks }) => checks),
      services,
    ),
    ...pool.filter((cause) => !merged.includes(cause)),
  ];
}

const SOON_AFTER_DEPLOY_MS = 2 * 60_000;

/** The instances whose last health change closely followed their registration, or a change of their labels. */
function failuresAfterDeploy(
  history: readonly HistoryEntry[],
  instancesOf: InstancesOf,
): Set<LabelledInstance> {
  const entries = Map.groupBy(history, ({ Node = '', ServiceID }) =>
    ServiceID ? instancesOf({ node: Node, serviceId: ServiceID })[0] : undefined,
  );
  return new Set(
    [...entries].flatMap(([instance, own]) => {
      const [failure, deploy] = [own.find(({ Kind }) => Kind === 'health'), own.find(isDeployEntry)];
      const delayMs = Date.parse(failure?.Time ?? '') - Date.parse(deploy?.Time ?? '');
      return instance !== undefined && delayMs >= 0 && delayMs <= SOON_AFTER_DEPLOY_MS ? instance : [];
    }),
  );
}
