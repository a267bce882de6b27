/** Groups failing checks by cause: one node, one host, or one error. */

import { failureReason, isUnreachable, probedHost } from '../../../shared/health/output-summary.ts';
import { instanceHealth, isMaintenanceCheck } from '../../../shared/model/instance-state.ts';
import { byName } from '../format.ts';
import type { Check, ServiceRow } from '../model.ts';
import type { Separation } from './separation.ts';

export interface Cause {
  /** `explainCauses` makes those of the kind `label`, which have a `separation`. */
  readonly kind: 'node' | 'host' | 'error' | 'label';
  readonly separation?: Separation;
  /** The node, the host, or the error without addresses and IDs. Unique within a kind and status. */
  readonly name: string;
  readonly status: 'critical' | 'warning';
  /** The affected services, worst first. */
  readonly services: readonly ServiceRow[];
  /** The number of affected instances. */
  readonly instances: number;
  readonly checks: readonly Check[];
  /** The most common reason, or the check's name if it has no output. */
  readonly reason: string;
  /** A check with that reason. */
  readonly example: Check;
}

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

/**
 * Returns the causes, worst first.
 *
 * @param checks the failing and warning checks
 * @param deadHosts those of `suspectHosts` on which no check passes
 */
export function causesOf(
  checks: readonly Check[],
  services: readonly ServiceRow[],
  deadHosts: ReadonlySet<string>,
): Cause[] {
  const rows = rowsByName(services);
  const hosts = new Map(
    [...suspectHosts(checks, services)].flatMap(([host, all]) =>
      deadHosts.has(host) ? all.map((check) => [check, host] as const) : [],
    ),
  );
  const groups = Map.groupBy(withoutConsequences(checks), (check) => {
    if (check.serviceId === '') return `node\n${check.node}\n${statusOf(check)}`;
    return hosts.has(check) ? `host\n${hosts.get(check)}` : `error\n${errorOf(check)}\n${statusOf(check)}`;
  });
  return [...groups]
    .map(([key, group]): Cause => {
      const [kind, name] = key.split('\n') as [Cause['kind'], string];
      const candidates =
        kind === 'node' ? services : [...new Set(group.flatMap(({ service }) => rows.get(service) ?? []))];
      return causeOf(kind, name, group, candidates);
    })
    .sort(worstCauseFirst);
}

/** @param services at least the affected ones */
export function causeOf(
  kind: Cause['kind'],
  name: string,
  checks: readonly Check[],
  services: readonly ServiceRow[],
): Cause {
  const [reason, [example]] = [...Map.groupBy(checks, reasonOf)].reduce((most, next) =>
    next[1].length > most[1].length ? next : most,
  ) as [string, [Check]];
  const names = new Set(checks.map(({ service }) => service));
  const affected =
    kind === 'node'
      ? servicesOn(name, services)
      : services.filter(
          (row) => kind === 'label' || [row.name, ...row.sidecars].some((each) => names.has(each)),
        );
  return {
    kind,
    name,
    status: statusOf(example),
    services: affected.sort(worstServiceFirst),
    instances:
      kind === 'node' ? (instancesByNode(affected).get(name) ?? 0) : new Set(checks.map(instanceKeyOf)).size,
    checks,
    reason,
    example,
  };
}

export function worstCauseFirst(a: Cause, b: Cause): number {
  return (
    byName(a.status, b.status) ||
    outagesOf(b) - outagesOf(a) ||
    b.instances - a.instances ||
    byName(a.name, b.name)
  );
}

/**
 * The hosts on which several services get no response, with those checks, most checks first. A service that is down
 * and unreachable on several hosts is no evidence against one of them.
 */
export function suspectHosts(
  checks: readonly Check[],
  services: readonly ServiceRow[],
): Map<string, Check[]> {
  const rows = rowsByName(services);
  const unreachable = withoutConsequences(checks).filter(
    ({ output, serviceId, status }) => serviceId !== '' && status === 'critical' && isUnreachable(output),
  );
  const local = [...Map.groupBy(unreachable, ({ service }) => rows.get(service))].flatMap(([row, own]) =>
    row !== undefined && isDown(row) && new Set(own.map(hostOf)).size > 1 ? [] : own,
  );
  const hosts = [...Map.groupBy(local, hostOf)].filter(
    ([, all]) => new Set(all.map(({ service }) => rows.get(service))).size > 1,
  );
  return new Map(hosts.sort(([, a], [, b]) => b.length - a.length));
}

/** The host that a check probes, which for a loopback address is its node. '' if the output names none. */
export function hostOf({ node, output }: Check): string {
  const host = probedHost(output) ?? '';
  return /^(?:localhost|127\.0\.0\.1|\[::1\])$/.test(host) ? node : host;
}

/** The condition of the `ServiceDown` alert: an instance fails outside maintenance, and discovery returns none. */
export function isDown({ healthy, inMaintenance, instances, outage, state, states }: ServiceRow): boolean {
  const isFailing = state === 'critical' && inMaintenance + states.pending < instances;
  return outage !== undefined || (isFailing && healthy + states.warning === 0);
}

/** A service with critical instances is either down or degraded. */
export function outageName(service: ServiceRow): 'down' | 'degraded' | undefined {
  if (isDown(service)) return 'down';
  return service.state === 'critical' ? 'degraded' : undefined;
}

/** The number of services that are down among those of a failure. */
export function outagesOf({ services, status }: Cause): number {
  return status === 'critical' ? services.filter(isDown).length : 0;
}

/** Sorts services that are down first, and then by the fraction of healthy instances. */
export function worstServiceFirst(a: ServiceRow, b: ServiceRow): number {
  return Number(isDown(b)) - Number(isDown(a)) || a.healthy / a.instances - b.healthy / b.instances;
}

export function servicesOn(node: string, services: readonly ServiceRow[]): ServiceRow[] {
  return services.filter(({ nodes }) => nodes.includes(node));
}

/** Like the list of instances, leaves out the servers' own service. */
export function instancesByNode(services: readonly ServiceRow[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { name, placements } of services)
    if (name !== 'consul') for (const node of placements) counts.set(node, (counts.get(node) ?? 0) + 1);
  return counts;
}

/** A sidecar counts as its instance. */
export function instanceIdOf(serviceId: string): string {
  return serviceId.replace(/-sidecar-proxy$/, '');
}

export function instanceKeyOf({ node, serviceId }: Pick<Check, 'node' | 'serviceId'>): string {
  return `${node}\n${instanceIdOf(serviceId)}`;
}

/** Drops what a failed node explains: its warnings and the checks of its services. */
function withoutConsequences(checks: readonly Check[]): Check[] {
  const isNodeFailure = ({ serviceId, status }: Check) => serviceId === '' && status === 'critical';
  const failed = new Set(checks.filter(isNodeFailure).map(({ node }) => node));
  return checks.filter((check) => isNodeFailure(check) || !failed.has(check.node));
}

/** A sidecar's name stands for its service. */
function rowsByName(services: readonly ServiceRow[]): Map<string, ServiceRow> {
  return new Map(services.flatMap((row) => [row.name, ...row.sidecars].map((name) => [name, row])));
}

function statusOf({ status }: Check): Cause['status'] {
  return status === 'warning' ? status : 'critical';
}

function reasonOf({ name, output }: Check): string {
  return failureReason(output) || name;
}

/** The reason without URLs, addresses, IDs and numbers, except the HTTP status. Without one, only the service is known. */
export function errorOf({
  node,
  output,
  service,
  serviceId,
}: Pick<Check, 'node' | 'output' | 'service' | 'serviceId'>): string {
  const [, status = '', rest = ''] = /^(\d{3}\b)?(.*)/s.exec(failureReason(output)) ?? [];
  const isId = (word: string) => /\d/.test(word) || word === node || (word === serviceId && word !== service);
  const text = rest
    .replace(/\w+:\/\/\S+|\[[\da-f:]+\]/gi, '#')
    .replace(/[\w-]+/g, (word) => (isId(word) ? '#' : word))
    .replace(/#[#.:]*/g, '#');
  return status + text || `\t${service}`;
}
