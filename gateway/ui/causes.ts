/** Groups failing checks by root cause, so that a failed node appears once instead of once per service. */

import { instanceHealth, isMaintenanceCheck } from '../../shared/model/instance-state.ts';
import { outputSummary } from '../../shared/output-summary.ts';
import { byName } from './format.ts';
import type { Check, ServiceRow } from './model.ts';

export interface Cause {
  /** `alike` groups several services whose checks fail with the same output. */
  readonly kind: 'node' | 'service' | 'alike';
  /** The node or service name. */
  readonly name: string;
  /** The affected services. */
  readonly services: readonly ServiceRow[];
  /** The most common check name and output among `checks`. */
  readonly check: string;
  readonly output: string;
  readonly checks: readonly Check[];
  /** Whether the node's agent is unreachable. */
  readonly isDown: boolean;
}

/** The minimum number of services with the same failure that form one cause. */
const MIN_GROUP_SIZE = 2;

/** Separates the critical checks of Consul's API into failures and maintenance, and drops the pending ones. */
export function classify(
  critical: readonly Check[],
  services: readonly ServiceRow[],
): { readonly failures: Check[]; readonly maintenance: Check[] } {
  const withPending = services.filter(({ states }) => states.pending > 0);
  const [names, nodes] = [
    new Set(withPending.map(({ name }) => name)),
    new Set(withPending.flatMap((row) => row.nodes)),
  ];
  // The list lacks the passing check that shows whether a node has an agent, so the servers' count decides.
  const isPending = (check: Check) =>
    (check.serviceId === '' ? nodes.has(check.node) : names.has(check.service)) && mayBePending(check);
  const isMaintenance = ({ id }: Check) => isMaintenanceCheck({ CheckID: id });
  return {
    failures: critical.filter((check) => !isMaintenance(check) && !isPending(check)),
    maintenance: critical.filter(isMaintenance),
  };
}

const AGENT_CHECK = { CheckID: 'serfHealth', ServiceID: '', Status: 'passing', Output: '', Type: '' };

function mayBePending({ id, output, serviceId, status, type }: Check): boolean {
  const check = { CheckID: id, ServiceID: serviceId, Status: status, Output: output, Type: type };
  return instanceHealth({ Checks: [AGENT_CHECK, check] }, 'proconsul').state === 'pending';
}

/** Returns the causes, worst first. */
export function causesOf(checks: readonly Check[], services: readonly ServiceRow[]): Cause[] {
  const nodes = Map.groupBy(
    checks.filter(({ serviceId }) => serviceId === ''),
    ({ node }) => node,
  );
  const rows = new Map(services.map((row) => [row.name, row]));
  const owners = new Map(
    services.flatMap(({ name, sidecars }) => sidecars.map((sidecar) => [sidecar, name])),
  );
  const others = checks.filter(({ node, serviceId }) => serviceId !== '' && !nodes.has(node));
  const byService = Map.groupBy(others, ({ service }) => owners.get(service) ?? service);
  const ofServices = [...byService].map(([name, failed]): Cause => {
    const row = rows.get(name);
    return {
      kind: 'service',
      name,
      services: row ? [row] : [],
      checks: failed,
      isDown: false,
      ...mostCommon(failed),
    };
  });
  const byFailure = Map.groupBy(ofServices, ({ check, output }) => `${check}\n${output}`);
  return [
    ...[...nodes].map(
      ([name, failed]): Cause => ({
        kind: 'node',
        name,
        services: servicesOn(name, services),
        checks: failed,
        isDown: failed.some(({ id }) => id === 'serfHealth'),
        ...mostCommon(failed),
      }),
    ),
    ...[...byFailure.values()].flatMap((same): Cause[] => {
      const [first] = same;
      if (first === undefined || same.length < MIN_GROUP_SIZE || first.output === '') return same;
      return [
        {
          ...first,
          kind: 'alike',
          name: '',
          services: same.flatMap((cause) => cause.services).sort(byHealthyFraction),
          checks: same.flatMap((cause) => cause.checks),
        },
      ];
    }),
  ].sort(
    (a, b) =>
      outagesOf(b) - outagesOf(a) ||
      b.services.length - a.services.length ||
      lowestHealthyFraction(a) - lowestHealthyFraction(b) ||
      byName(a.name, b.name),
  );
}

/** The number of the cause's services for which discovery returns no instance. */
export function outagesOf({ services }: Cause): number {
  return services.filter(({ healthy, states }) => healthy + states.warning === 0).length;
}

function lowestHealthyFraction({ services }: Cause): number {
  return services.reduce((lowest, { healthy, instances }) => Math.min(lowest, healthy / instances), 1);
}

export function servicesOn(node: string, services: readonly ServiceRow[]): ServiceRow[] {
  return services.filter(({ nodes }) => nodes.includes(node));
}

/** Sorts by the fraction of healthy instances, ascending. */
function byHealthyFraction(a: ServiceRow, b: ServiceRow): number {
  return a.healthy / a.instances - b.healthy / b.instances;
}

function mostCommon(checks: readonly Check[]): Pick<Cause, 'check' | 'output'> {
  const groups = [
    ...Map.groupBy(checks, ({ name, output }) => `${name}\n${outputSummary(output).trimEnd()}`),
  ];
  const [largest] = groups.sort(([, a], [, b]) => b.length - a.length);
  const [check = '', output = ''] = largest?.[0].split('\n') ?? [];
  return { check, output };
}
