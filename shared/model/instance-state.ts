/** The state of a service instance, as the web UI and the health metrics report it. */

import type { HealthCheck } from './catalog.ts';

/** Worst first. Consul's API reports `maintenance` and `pending` as critical, and `unchecked` as passing. */
export const INSTANCE_STATES = [
  'critical',
  'warning',
  'maintenance',
  'pending',
  'unchecked',
  'passing',
] as const;
export type InstanceState = (typeof INSTANCE_STATES)[number];

/** The program that runs the agents. Only Proconsul's agents let a reader recognize a pending check. */
export type AgentProduct = 'proconsul' | 'consul';

export type StateCheck = Pick<HealthCheck, 'CheckID' | 'ServiceID' | 'Status' | 'Output' | 'Type'> &
  Partial<Pick<HealthCheck, 'Interval'>>;

export interface InstanceHealth<Check extends StateCheck = HealthCheck> {
  /** The state to display: a critical check of the instance or its node outranks maintenance. */
  readonly state: InstanceState;
  /** The state to alert on: maintenance outranks everything, because planned work makes checks fail. */
  readonly alertState: InstanceState;
  /** The checks that ran and did not pass: critical before warning, then the node's before the instance's. */
  readonly failing: readonly Check[];
  /** The maintenance checks of the node and the instance. `Notes` holds the reason. */
  readonly maintenance: readonly Check[];
}

export const NODE_MAINTENANCE_ID = '_node_maintenance';
export const SERVICE_MAINTENANCE_PREFIX = '_service_maintenance:';
export const GOSSIP_CHECK_ID = 'serfHealth';
/** The check that stands in for `serfHealth` on the copy of a node whose agent is in the old cluster. */
export const PLACEHOLDER_CHECK = 'old-serfHealth';
/** The `Notes` of that check once `import -finish` has left the node behind. An importer that copies the node again resets them. */
export const LEFT_BEHIND = 'Left behind in Consul: this copy is no longer updated.';

/** A script or TTL check can fail without output. */
const EXPLAINS_FAILURES: ReadonlySet<string> = new Set(['http', 'tcp', 'udp', 'grpc', 'h2ping', 'alias']);

/**
 * Classifies an instance.
 *
 * A check starts as critical without output, and counts as pending only where a failure cannot look the same: an
 * agent runs it, its type explains failures, and the agent publishes a first failure at once. Consul's agents
 * defer that for minutes. Every other critical check is a failure.
 *
 * @param entry an entry of `/v1/health/service/:service`, whose checks are those of the instance and its node
 * @example
 * const { state, failing } = instanceHealth(entry, 'proconsul');
 */
export function instanceHealth<Check extends StateCheck>(
  { Checks: checks }: { readonly Checks: readonly Check[] },
  product: AgentProduct,
): InstanceHealth<Check> {
  const canBePending = (check: Check) => product === 'proconsul' && isRunByAgent(check, checks);
  const inState = (state: InstanceState) =>
    checks.filter((check) => checkState(check, canBePending) === state).sort(nodeFirst);
  const critical = inState('critical');
  const warning = inState('warning');
  const maintenance = inState('maintenance');

  let alertState: InstanceState = 'unchecked';
  if (maintenance.length > 0) alertState = 'maintenance';
  else if (critical.length > 0) alertState = 'critical';
  else if (inState('pending').length > 0) alertState = 'pending';
  else if (warning.length > 0) alertState = 'warning';
  else if (checks.some(({ ServiceID }) => ServiceID !== '')) alertState = 'passing';

  const state = critical.length > 0 ? 'critical' : alertState;
  return { state, alertState, failing: [...critical, ...warning], maintenance };
}

/**
 * Whether the check is the instance's or its node's. The catalog ignores the case of IDs, and a check keeps the
 * spelling that its instance had when the check was written.
 */
export function appliesTo({ ServiceID }: Pick<HealthCheck, 'ServiceID'>, serviceId: string): boolean {
  return ServiceID === '' || ServiceID === serviceId || ServiceID.toLowerCase() === serviceId.toLowerCase();
}

/** Whether discovery returns an instance in this state. */
export function isAvailable(state: InstanceState): boolean {
  return state === 'passing' || state === 'warning' || state === 'unchecked';
}

/** Sorts states worst first. */
export function compareStates(a: InstanceState, b: InstanceState): number {
  return INSTANCE_STATES.indexOf(a) - INSTANCE_STATES.indexOf(b);
}

/** Counts each state, including those that do not occur. */
export function countStates(states: Iterable<InstanceState>): Record<InstanceState, number> {
  const counts = { critical: 0, warning: 0, maintenance: 0, pending: 0, unchecked: 0, passing: 0 };
  for (const state of states) counts[state]++;
  return counts;
}

export function isMaintenanceCheck({ CheckID: id }: Pick<HealthCheck, 'CheckID'>): boolean {
  return id === NODE_MAINTENANCE_ID || id.startsWith(SERVICE_MAINTENANCE_PREFIX);
}

/** Whether a failure of this type of check always has output, so that a critical check without any has not run. */
export function explainsFailures({ Type }: Pick<HealthCheck, 'Type'>): boolean {
  return EXPLAINS_FAILURES.has(Type);
}

/**
 * A joining agent's checks can reach the catalog before the leader has added its `serfHealth`. Unlike an external
 * check, they have an `Interval`. So have the copies of a migration, but their agent is Consul.
 */
export function isRunByAgent({ Interval = '' }: StateCheck, nodeChecks: readonly StateCheck[]): boolean {
  const has = (id: string): boolean => nodeChecks.some(({ CheckID }) => CheckID === id);
  return has(GOSSIP_CHECK_ID) || (Interval !== '' && !has(PLACEHOLDER_CHECK));
}

function checkState<Check extends StateCheck>(
  check: Check,
  canBePending: (check: Check) => boolean,
): InstanceState {
  if (isMaintenanceCheck(check)) return 'maintenance';
  if (check.Status === 'passing') return 'passing';
  // The catalog accepts any status. DNS treats an unknown one like a warning.
  if (check.Status !== 'critical') return 'warning';
  return check.Output === '' && explainsFailures(check) && canBePending(check) ? 'pending' : 'critical';
}

function nodeFirst(a: StateCheck, b: StateCheck): number {
  return Number(a.ServiceID !== '') - Number(b.ServiceID !== '');
}
