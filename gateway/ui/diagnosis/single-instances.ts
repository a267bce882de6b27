/** Finds the label that separates failed hosts from healthy ones, where each host has service names of its own. */

import { byName } from '../format.ts';
import { logProbability, pValue } from './exact-test.ts';
import { isZone, type Label, type LabelledInstance, splitLabel } from './labels.ts';
import {
  byLabel,
  type Evidence,
  isHost,
  MAX_TESTED,
  MIN_FAILING_SHARE,
  MIN_RISK_RATIO,
  type Separation,
  SIGNIFICANCE,
} from './separation.ts';

/** Two hosts share some label by chance. */
const MIN_HOSTS = 3;

/**
 * A service with one instance has no healthy one to compare with, so the others on its port stand in. The test counts
 * hosts, because the instances of one host fail together.
 *
 * @param failing instances with one error, and `healthy`, each the only one of its service
 */
export function separateSingleInstances(
  failing: readonly LabelledInstance[],
  healthy: readonly LabelledInstance[],
  { established, healthyWith }: Evidence,
): Separation | undefined {
  const candidates = [...byLabel(failing)]
    .filter(([label, own]) => {
      const [failed, alive] = [hostsIn(own), hostsIn(healthyWith.get(label) ?? [])];
      if (isHost(label)) return false;
      // Hosts that still pass another check have not failed with their rack.
      if (established.has(label)) return own.some(({ host }) => !healthyWith.has(`host ${host}`));
      return failed >= MIN_HOSTS && failed / (failed + alive) >= MIN_FAILING_SHARE;
    })
    .sort(([, a], [, b]) => b.length - a.length)
    .slice(0, 2 * MAX_TESTED)
    .flatMap(([label, own]) => candidateOf(label, own, failing, healthy, established.has(label)) ?? [])
    .sort(
      (a, b) =>
        Number(established.has(b.label)) - Number(established.has(a.label)) ||
        b.score - a.score ||
        Number(isPlace(b.label)) - Number(isPlace(a.label)) ||
        byName(a.label, b.label),
    );
  const [best, ...others] = candidates;
  if (best === undefined) return undefined;
  const equals = others.filter(
    ({ label, score }) => score === best.score && best.failing.every(({ labels }) => labels.includes(label)),
  );
  return { ...best, equals: equals.map(({ label }) => label) };
}

/** @returns undefined unless the label is significant */
function candidateOf(
  label: Label,
  own: readonly LabelledInstance[],
  failing: readonly LabelledInstance[],
  healthy: readonly LabelledInstance[],
  isEstablished: boolean,
): (Separation & { readonly score: number }) | undefined {
  const ports = new Set(own.map(({ port }) => port));
  const hasSameKey = (other: Label) => splitLabel(other)[0] === splitLabel(label)[0];
  // A host without the key could be in the same rack.
  const all = [...failing, ...healthy].filter(
    ({ labels, port }) => ports.has(port) && labels.some(hasSameKey),
  );
  const failed = all.filter(({ isHealthy }) => !isHealthy);
  const carriers = byLabel(all);
  const inside = carriers.get(label) ?? [];
  const hosts = {
    all: hostsIn(all),
    failing: hostsIn(failed),
    inside: hostsIn(inside),
    failingInside: hostsIn(own),
  };
  if (hosts.all === hosts.inside) return undefined;
  const shareElsewhere = (hosts.failing - hosts.failingInside) / (hosts.all - hosts.inside);
  if (hosts.failingInside / hosts.inside < MIN_RISK_RATIO * shareElsewhere) return undefined;
  // Bonferroni's correction, for the labels that could have matched instead.
  const rivals = [...carriers].filter(
    ([other, { length }]) => length > inside.length / 2 && (!isPlace(label) || isPlace(other)),
  );
  if (!isEstablished && pValue([hosts]) * rivals.length > SIGNIFICANCE[isPlace(label) ? 'usual' : 'other'])
    return undefined;
  return {
    label,
    failing: own,
    inside: inside.length,
    failingElsewhere: failed.length - own.length,
    elsewhere: all.length - inside.length,
    score: -logProbability(hosts),
  };
}

function isPlace(label: Label): boolean {
  return isZone(label) || /(?:^|[ _-])rack/i.test(splitLabel(label)[0]);
}

function hostsIn(instances: readonly LabelledInstance[]): number {
  return new Set(instances.map(({ host }) => host)).size;
}
