/** Applies the shared model of an instance's state to the UI's checks. */

import {
  type AgentProduct,
  compareStates,
  type InstanceState,
  instanceHealth,
} from '../../../shared/model/instance-state.ts';
import type { Check } from '../model.ts';
import { useScope } from '../scope.ts';

export interface AssessedCheck extends Check {
  readonly state: InstanceState;
}

export interface Health {
  readonly state: InstanceState;
  /** Also true if a failure outranks the maintenance. */
  readonly isInMaintenance: boolean;
  /** False on an external node. */
  readonly hasAgent: boolean;
  /** Worst first. */
  readonly checks: readonly AssessedCheck[];
}

/** @param checks those of an instance and its node */
export function healthOf(checks: readonly Check[], product: AgentProduct): Health {
  const Checks = checks.map((check) => {
    const { id: CheckID, output: Output, serviceId: ServiceID, status: Status, type: Type } = check;
    return { CheckID, Output, ServiceID, Status, Type, Interval: check.interval, check };
  });
  const { failing, maintenance, state } = instanceHealth({ Checks }, product);
  const stateOf = (each: (typeof Checks)[number]): InstanceState => {
    if (maintenance.includes(each)) return 'maintenance';
    if (failing.includes(each)) return each.Status === 'critical' ? 'critical' : 'warning';
    return each.Status === 'passing' ? 'passing' : 'pending';
  };
  return {
    state,
    isInMaintenance: maintenance.length > 0,
    hasAgent: checks.some(({ id }) => id === 'serfHealth'),
    checks: Checks.map((each) => ({ ...each.check, state: stateOf(each) })).sort(worstFirst),
  };
}

/** @param checks the node's own, which count as a check here, unlike for its instances */
export function nodeHealthOf(checks: readonly Check[], product: AgentProduct): Health {
  const health = healthOf(checks, product);
  return health.state === 'unchecked' && checks.length > 0 ? { ...health, state: 'passing' } : health;
}

/** Whether the check tests the instance itself. */
export function isOwnCheck({ serviceId, state }: AssessedCheck): boolean {
  return serviceId !== '' && state !== 'maintenance';
}

export function worstFirst(
  a: { readonly state: InstanceState },
  b: { readonly state: InstanceState },
): number {
  return compareStates(a.state, b.state);
}

/** Like `worstFirst`, but leaves unchecked and passing items in their order. */
export function byUrgency(
  a: { readonly state: InstanceState },
  b: { readonly state: InstanceState },
): number {
  const rank = (state: InstanceState) => (state === 'unchecked' ? 'passing' : state);
  return compareStates(rank(a.state), rank(b.state));
}

/** Consul's checks have no pending state. */
export function useProduct(): AgentProduct {
  return useScope().backend.product === 'consul' ? 'consul' : 'proconsul';
}
