/** Finds the label that separates instances with one error from the healthy instances of the same services. */

import { byName } from '../format.ts';
import { logProbability, pValue, type Stratum, sum } from './exact-test.ts';
import { isVersion, isZone, type Label, type LabelledInstance, splitLabel } from './labels.ts';

/** Instances that fail for another reason count on neither side. */
export interface Separation {
  /** Also `host NAME`. */
  readonly label: Label;
  /** The other labels that separate the same instances equally well. */
  readonly equals?: readonly Label[];
  /** The failing instances that have the label. */
  readonly failing: readonly LabelledInstance[];
  readonly inside: number;
  readonly failingElsewhere: number;
  readonly elsewhere: number;
}

export interface Evidence {
  /** By service. */
  readonly healthy: ReadonlyMap<string, readonly LabelledInstance[]>;
  /** The healthy instances of all services, by label. */
  readonly healthyWith: ReadonlyMap<Label, readonly LabelledInstance[]>;
  /** The labels that already explain another error. */
  readonly established: ReadonlySet<Label>;
  readonly failedAfterDeploy: (instance: LabelledInstance) => boolean;
}

interface Candidate extends Separation {
  readonly strata: readonly Stratum[];
  /** How unlikely its counts are by chance. */
  readonly score: number;
  /** A version whose instances failed soon after they got it. */
  readonly isBadDeploy: boolean;
}

export const MIN_FAILING_SHARE = 0.5;
/** How many times more often instances must fail with the label than without. */
export const MIN_RISK_RATIO = 3;
/** The accepted probability of a coincidence, for the usual suspects and for all other labels together. */
export const SIGNIFICANCE = { usual: 0.01, other: 0.002 };
/** Bounds the exact tests. */
export const MAX_TESTED = 10;

/** Returns undefined if no label stands out. */
export function findSeparation(
  failing: readonly LabelledInstance[],
  evidence: Evidence,
): Separation | undefined {
  const byService = Map.groupBy(failing, ({ service }) => service);
  const healthy = byLabel([...byService.keys()].flatMap((service) => evidence.healthy.get(service) ?? []));
  const carriers = byLabel(failing);
  const labels = [...new Set([...healthy.keys(), ...carriers.keys()])];
  const sizeOf = (label: Label) => (healthy.get(label)?.length ?? 0) + (carriers.get(label)?.length ?? 0);
  const survivors = ({ label }: Candidate) => evidence.healthyWith.get(label)?.length ?? 0;
  const isSignificant = (candidate: Candidate): boolean => {
    const { isBadDeploy, label, strata } = candidate;
    if (isBadDeploy) return true;
    if (evidence.established.has(label) && (candidate.failingElsewhere === 0 || survivors(candidate) === 0))
      return true;
    if (candidate.failing.length < 2 || isDueToFewHosts(candidate, evidence)) return false;
    const isWholeHost = isHost(label) && survivors(candidate) === 0;
    if (isWholeHost && candidate.failingElsewhere === 0 && strata.length > 1) return true;
    const isUsual = isVersion(label) || isZone(label) || isWholeHost;
    // Bonferroni's correction, for the labels that could have matched instead.
    const rivals = labels.filter(
      (other) =>
        sizeOf(other) > sizeOf(label) / 2 && (!isUsual || splitLabel(other)[0] === splitLabel(label)[0]),
    );
    return pValue(strata) * rivals.length <= SIGNIFICANCE[isUsual ? 'usual' : 'other'];
  };
  const candidates = [...carriers]
    .flatMap(([label, own]) => candidateOf(label, own, healthy.get(label) ?? [], byService, evidence) ?? [])
    .sort(
      (a, b) =>
        Number(evidence.established.has(b.label)) - Number(evidence.established.has(a.label)) ||
        b.score - a.score ||
        Number(b.isBadDeploy) - Number(a.isBadDeploy) ||
        survivors(a) - survivors(b) ||
        rankOf(a.label) - rankOf(b.label) ||
        byName(a.label, b.label),
    );
  const best = candidates.filter(({ isBadDeploy }, at) => isBadDeploy || at < MAX_TESTED).find(isSignificant);
  if (best === undefined) return undefined;
  const inside = new Set(best.failing);
  const isEqual = (other: Candidate) =>
    other !== best &&
    other.score === best.score &&
    other.failing.length === inside.size &&
    other.failing.every((each) => inside.has(each));
  return { ...best, equals: candidates.filter(isEqual).map(({ label }) => label) };
}

/** The host competes with the labels, so that its failure is not blamed on its rack or zone. */
export function byLabel(instances: readonly LabelledInstance[]): Map<Label, LabelledInstance[]> {
  const groups = new Map<Label, LabelledInstance[]>();
  for (const instance of instances)
    for (const label of [...instance.labels, ...(instance.host ? [`host ${instance.host}`] : [])]) {
      const group = groups.get(label) ?? [];
      group.push(instance);
      groups.set(label, group);
    }
  return groups;
}

export function isHost(label: Label): boolean {
  return label.startsWith('host ');
}

/** Returns undefined if the label makes too little difference. */
function candidateOf(
  label: Label,
  failingWith: readonly LabelledInstance[],
  healthyWith: readonly LabelledInstance[],
  failingByService: ReadonlyMap<string, readonly LabelledInstance[]>,
  evidence: Evidence,
): Candidate | undefined {
  const strata = [...Map.groupBy([...failingWith, ...healthyWith], ({ service }) => service)]
    .map(([service, inside]) => {
      const failing = failingByService.get(service)?.length ?? 0;
      const own = inside.filter(({ isHealthy }) => !isHealthy);
      const all = failing + (evidence.healthy.get(service)?.length ?? 0);
      return { own, inside: inside.length, failingInside: own.length, all, failing };
    })
    // A service that fails everywhere has a cause of its own.
    .filter(({ all, failing, inside }) => failing < all || inside === all)
    // Another service may happen to have the same version number.
    .filter(({ all, failing, inside }) => inside < all || failing === all || !isVersion(label));
  const affected = strata.filter(({ failingInside }) => failingInside > 0);
  const failing = affected.flatMap(({ own }) => own);
  const inside = sum(affected, (each) => each.inside);
  const elsewhere = sum(affected, ({ all }) => all) - inside;
  const failingElsewhere = sum(affected, (each) => each.failing) - failing.length;
  const share = failing.length / inside;
  if (elsewhere === 0 || share < MIN_FAILING_SHARE || share < (MIN_RISK_RATIO * failingElsewhere) / elsewhere)
    return undefined;
  const isBadDeploy =
    isVersion(label) &&
    failingElsewhere <= failing.length / 2 &&
    share >= 0.75 &&
    failing.every(evidence.failedAfterDeploy);
  // Rounding makes labels with equal counts tie.
  const score = Math.round(-1e6 * sum(affected, logProbability));
  return { label, failing, inside, failingElsewhere, elsewhere, strata, score, isBadDeploy };
}

/** Instances on one host fail together, so a few failed hosts say nothing about a label that other hosts survive. */
function isDueToFewHosts({ failing, label }: Candidate, { healthyWith }: Evidence): boolean {
  if (isHost(label)) return false;
  const onFailedHosts = failing.filter(({ host }) => host !== '' && !healthyWith.has(`host ${host}`));
  const hostsOf = (instances: readonly LabelledInstance[] = []) =>
    new Set(instances.map(({ host }) => host)).size;
  const [failed, alive] = [hostsOf(onFailedHosts), hostsOf(healthyWith.get(label))];
  const isClustered = onFailedHosts.length > Math.max(failed, failing.length / 2);
  return isClustered && hostsOf(failing) <= 3 && alive > 0;
}

/** Orders labels that describe the same instances. */
function rankOf(label: Label): number {
  return [isZone(label), /^version=/i.test(label), isVersion(label), isHost(label), true].indexOf(true);
}
