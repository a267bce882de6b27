/** Groups failing checks by root cause, so that a failed node appears once instead of once per service. */

import { byName } from './format.ts';
import type { FailingCheck, ServiceRow } from './model.ts';

export interface Cause {
  /** `byFailure` groups several services whose checks fail with the same output. */
  readonly kind: 'node' | 'service' | 'alike';
  /** The node or service name. */
  readonly name: string;
  /** The affected services. */
  readonly services: readonly ServiceRow[];
  /** The most common check name and output among `checks`. */
  readonly check: string;
  readonly output: string;
  readonly checks: readonly FailingCheck[];
  /** Whether the node's agent is unreachable. */
  readonly isDown: boolean;
}

/** The minimum number of services with the same failure that form one cause. */
const MIN_GROUP_SIZE = 2;

/** Returns the causes, sorted by the number of affected services, descending. */
export function causesOf(checks: readonly FailingCheck[], services: readonly ServiceRow[]): Cause[] {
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
  ].sort((a, b) => b.services.length - a.services.length || byName(a.name, b.name));
}

export function servicesOn(node: string, services: readonly ServiceRow[]): ServiceRow[] {
  return services.filter(({ nodes }) => nodes.includes(node));
}

/** Sorts by the fraction of healthy instances, ascending. */
function byHealthyFraction(a: ServiceRow, b: ServiceRow): number {
  return a.healthy / a.instances - b.healthy / b.instances;
}

function mostCommon(checks: readonly FailingCheck[]): Pick<Cause, 'check' | 'output'> {
  const groups = [...Map.groupBy(checks, ({ name, output }) => `${name}\n${firstLine(output)}`)];
  const [largest] = groups.sort(([, a], [, b]) => b.length - a.length);
  const [check = '', output = ''] = largest?.[0].split('\n') ?? [];
  return { check, output };
}

function firstLine(text: string): string {
  return text.trim().split('\n', 1)[0]?.slice(0, 300) ?? '';
}
