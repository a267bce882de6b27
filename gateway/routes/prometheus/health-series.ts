/** Renders the health of a catalog in the Prometheus text format, under the names of consul_exporter. */

import type { CheckSummary } from '../../../shared/catalog/instance-lists.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import {
  type AgentProduct,
  countStates,
  INSTANCE_STATES,
  type InstanceState,
  instanceHealth,
} from '../../../shared/model/instance-state.ts';
import type { Retirement } from '../../../shared/model/ui.ts';

export interface Instance {
  readonly node: string;
  readonly service: Pick<Service, 'ID' | 'Service' | 'Tags' | 'Meta'>;
  /** Its own checks and those of its node. */
  readonly Checks: readonly CheckSummary[];
}

/** Invariant: no instance or check occurs twice, because Prometheus rejects duplicate series. */
export interface CatalogHealth {
  readonly instances: readonly Instance[];
  readonly checks: readonly CheckSummary[];
  /** The number of nodes in the catalog, selected or not. */
  readonly nodeCount: number;
}

export interface SeriesOptions {
  readonly product: AgentProduct;
  readonly metaKeys: readonly string[];
  readonly isSummary: boolean;
}

export interface ClusterHealth {
  /** False if any part of the response is the last known state, or is missing. */
  readonly isUp: boolean;
  readonly hasLeader: boolean;
  /** Undefined if unknown. */
  readonly peerCount: number | undefined;
}

/** The description of each metric, in the order of the response. All are gauges. */
export const HEALTH_METRICS = {
  consul_up: 'Whether the data is current. 0 if it is the last known state.',
  consul_raft_leader: 'Whether the cluster has a leader.',
  consul_raft_peers: 'Servers in the Raft configuration.',
  proconsul_service_retired:
    'For a failing service that was deregistered on request: whether no client looks it up.',
  consul_serf_lan_members: 'Nodes in the catalog.',
  consul_catalog_services: 'Services in the catalog.',
  proconsul_service_instances: 'Instances by state. One in maintenance counts as such even if it fails.',
  proconsul_service_maintenance_failures: 'Instances in maintenance that have a critical check.',
  consul_catalog_service_node_healthy: 'Whether all checks of an instance and its node pass.',
  consul_health_service_status: 'Whether a service check has this status.',
  consul_health_node_status: 'Whether a node check has this status.',
  consul_service_checks: 'The name of a service check. Always 1.',
  consul_service_tag: 'A tag of an instance. Always 1.',
  consul_service_meta_info: 'A metadata entry of an instance. Always 1.',
} as const;

/** The text of the labels, with braces, and the value. */
type Sample = readonly [labels: string, value: number | boolean];

/** A maintenance check is critical, so the last of these is normally 0, as in consul_exporter. */
const CHECK_STATUSES = ['passing', 'warning', 'critical', 'maintenance'];

/** Text in pieces, between which other work may run. */
export type Chunks = Generator<string, void, undefined>;

export const ITEMS_PER_CHUNK = 128;

export function clusterSeries({ isUp, hasLeader, peerCount }: ClusterHealth): string {
  return [
    ...scalar('consul_up', isUp),
    ...scalar('consul_raft_leader', hasLeader),
    ...(peerCount === undefined ? [] : scalar('consul_raft_peers', peerCount)),
  ].join('');
}

export function retirementSeries(retirements: readonly Retirement[]): string {
  const chunks = gauge('proconsul_service_retired', retirements, ({ IsInUse, Service }) =>
    IsInUse === undefined ? [] : [[`{${label('service_name', Service)}}`, !IsInUse]],
  );
  return [...chunks].join('');
}

export function* catalogSeries(catalog: CatalogHealth, options: SeriesOptions): Chunks {
  yield* summarySeries(catalog, options.product);
  if (options.isSummary) return;
  yield* instanceSeries(catalog.instances, options.metaKeys);
  yield* checkSeries(catalog.checks);
}

function* summarySeries({ instances, nodeCount }: CatalogHealth, product: AgentProduct): Chunks {
  const byName = new Map<string, { readonly counts: Record<InstanceState, number>; failures: number }>();
  for (const [at, instance] of instances.entries()) {
    const sum = byName.get(instance.service.Service) ?? { counts: countStates([]), failures: 0 };
    byName.set(instance.service.Service, sum);
    const { alertState, state } = instanceHealth(instance, product);
    sum.counts[alertState]++;
    if (alertState === 'maintenance' && state === 'critical') sum.failures++;
    if (at % ITEMS_PER_CHUNK === 0) yield '';
  }
  const services = [...byName];
  yield* scalar('consul_serf_lan_members', nodeCount);
  yield* scalar('consul_catalog_services', services.length);
  yield* gauge('proconsul_service_instances', services, ([name, { counts }]) => {
    const service = label('service_name', name);
    return INSTANCE_STATES.map((state) => [`{${service},status="${state}"}`, counts[state]]);
  });
  yield* gauge('proconsul_service_maintenance_failures', services, ([name, { counts, failures }]) =>
    counts.maintenance > 0 ? [[`{${label('service_name', name)}}`, failures]] : [],
  );
}

function* instanceSeries(instances: readonly Instance[], metaKeys: readonly string[]): Chunks {
  const idOf = ({ node, service }: Instance) => `${label('node', node)},${label('service_id', service.ID)}`;
  yield* gauge('consul_catalog_service_node_healthy', instances, (instance) => [
    [
      `{${idOf(instance)},${label('service_name', instance.service.Service)}}`,
      instance.Checks.every(({ Status }) => Status === 'passing'),
    ],
  ]);
  yield* gauge('consul_service_tag', instances, (instance) =>
    [...new Set(instance.service.Tags)].map((tag) => [`{${idOf(instance)},${label('tag', tag)}}`, 1]),
  );
  yield* gauge('consul_service_meta_info', instances, (instance) =>
    Object.entries(instance.service.Meta ?? {})
      .filter(([key]) => metaKeys.includes(key))
      .map(([key, value]) => [`{${label('key', key)},${idOf(instance)},${label('value', value)}}`, 1]),
  );
}

function* checkSeries(checks: readonly CheckSummary[]): Chunks {
  const ofServices = checks.filter(({ ServiceID }) => ServiceID !== '');
  const ofNodes = checks.filter(({ ServiceID }) => ServiceID === '');
  yield* gauge('consul_health_service_status', ofServices, statusSamples);
  yield* gauge('consul_health_node_status', ofNodes, statusSamples);
  yield* gauge('consul_service_checks', ofServices, (check) => [
    [`{${label('check_id', check.CheckID)},${label('check_name', check.Name)},${ownerLabels(check)}}`, 1],
  ]);
}

function statusSamples(check: CheckSummary): Sample[] {
  const labels = `${label('check', check.CheckID)},${ownerLabels(check)}`;
  return CHECK_STATUSES.map((status) => [`{${labels},status="${status}"}`, check.Status === status]);
}

function ownerLabels({ Node, ServiceID, ServiceName }: CheckSummary): string {
  const node = label('node', Node);
  if (ServiceID === '') return node;
  return `${node},${label('service_id', ServiceID)},${label('service_name', ServiceName)}`;
}

function scalar(name: keyof typeof HEALTH_METRICS, value: number | boolean): Chunks {
  return gauge(name, [value], () => [['', value]]);
}

/** A metric without samples is omitted. */
function* gauge<T>(
  name: keyof typeof HEALTH_METRICS,
  items: readonly T[],
  samplesOf: (item: T) => readonly Sample[],
): Chunks {
  let header = `# HELP ${name} ${HEALTH_METRICS[name]}\n# TYPE ${name} gauge\n`;
  for (let at = 0; at < items.length; at += ITEMS_PER_CHUNK) {
    let text = '';
    for (const item of items.slice(at, at + ITEMS_PER_CHUNK))
      for (const [labels, value] of samplesOf(item)) {
        text += `${header}${name}${labels} ${Number(value)}\n`;
        header = '';
      }
    yield text;
  }
}

function label(name: string, value: string): string {
  return `${name}="${value.replace(/["\\\n]/g, (found) => (found === '\n' ? '\\n' : `\\${found}`))}"`;
}
