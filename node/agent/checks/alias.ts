/** Computes an alias check's result from the checks of its target. */

import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { appliesTo } from '../../../shared/model/instance-state.ts';
import { type CheckResult, critical, passing } from './types.ts';

export interface AliasTarget {
  /** The target node, used in the output. */
  readonly node: string;
  /** If empty, only node checks are considered. */
  readonly serviceId: string;
  /** The alias check's own ID, which is excluded from the result. */
  readonly ownCheckId: string;
}

/**
 * Returns the worst status of the node's and the service's checks, or critical if the service does not exist.
 *
 * @param checks all checks of the target node, in any order
 */
export function aliasResult(
  target: AliasTarget,
  checks: Iterable<HealthCheck>,
  serviceExists: boolean,
): CheckResult {
  if (target.serviceId !== '' && !serviceExists)
    return critical(`Service ${target.serviceId} could not be found on node ${target.node}`);
  let result = passing('No checks found.');
  for (const check of checks) {
    if (!appliesTo(check, target.serviceId)) continue;
    if (check.CheckID === target.ownCheckId) continue;
    if (check.Status === 'critical') return critical(failingText(check));
    if (check.Status === 'warning') result = { status: 'warning', output: failingText(check) };
    else if (result.status === 'passing') result = passing('All checks passing.');
  }
  return result;
}

function failingText(check: HealthCheck): string {
  return `Aliased check ${JSON.stringify(check.Name)} failing: ${check.Output}`;
}
