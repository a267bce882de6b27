/** Health filtering and SRV weights for service instances. */

import type { CheckSummary, InstanceSummary } from '../catalog/instance-lists.ts';
import { appliesTo, isMaintenanceCheck } from '../model/instance-state.ts';

/** Considers only the checks of the node and of this instance. An instance without checks is healthy. */
export function isHealthy(entry: InstanceSummary, onlyPassing: boolean): boolean {
  return entry.Checks.every((check) => {
    if (!appliesTo(check, entry.Service.ID)) return true;
    return onlyPassing ? check.Status === 'passing' : check.Status !== 'critical';
  });
}

/** The SRV weight (0–65535), derived from the same checks. */
export function srvWeight(entry: InstanceSummary): number {
  const { ID, Weights } = entry.Service;
  const checks = entry.Checks.filter((check) => appliesTo(check, ID));
  switch (worstStatus(checks)) {
    case 'passing':
      return clampWeight(Weights.Passing);
    case 'warning':
      return clampWeight(Weights.Warning);
    case 'critical':
    case 'maintenance':
      return 0;
    case 'unknown':
      return 1;
  }
}

function worstStatus(
  checks: readonly CheckSummary[],
): 'passing' | 'warning' | 'critical' | 'maintenance' | 'unknown' {
  const seen = new Set<string>();
  for (const check of checks) {
    if (isMaintenanceCheck(check)) {
      seen.add('maintenance');
    } else if (check.Status === 'passing' || check.Status === 'warning' || check.Status === 'critical') {
      seen.add(check.Status);
    } else {
      return 'unknown';
    }
  }
  if (seen.has('maintenance')) return 'maintenance';
  if (seen.has('critical')) return 'critical';
  return seen.has('warning') ? 'warning' : 'passing';
}

function clampWeight(weight: number): number {
  return Math.min(65535, Math.max(0, Math.trunc(weight)));
}
