/** Renders the health of a catalog in the Prometheus text format, under the names of consul_exporter. */

import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import {
  type AgentProduct,
  countStates,
  INSTANCE_STATES,
  type InstanceHealth,
  instanceHealth,
} from '../../../shared/model/instance-state.ts';

export interface Instance {
  readonly node: string;
  readonly service: Pick<Service, 'ID' | 'Service' | 'Tags' | 'Meta'>;
  /** Its own checks and those of its node. */
  readonly Checks: readonly HealthCheck[];
}

/** Invariant: no instance or check occurs twice, because Prometheus rejects duplicate series. */
export interface CatalogHealth {
  readonly instances: readonly Instance[];
  readonly checks: readonly HealthCheck[];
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

export function clusterSeries({ isUp, hasLeader, peerCount }: ClusterHealth): string {
  return (
    gauge('consul_up', [['', isUp]]) +
    gauge('consul_raft_leader', [['', hasLeader]]) +
    gauge('consul_raft_peers', peerCount === undefined ? [] : [['', peerCount]])
  );
}

export function catalogSeries(catalog: CatalogHealth, options: SeriesOptions): string {
  const summary = summarySeries(catalog, options.product);
  if (options.isSummary) return summary;
  return summary + instanceSeries(catalog.instances, options.metaKeys) + checkSeries(catalog.checks);
}

function summarySeries({ instances, nodeCount }: CatalogHealth, product: AgentProduct): string {
  const byName = new Map<string, InstanceHealth[]>();
  for (const instance of instances) {
    const all = byName.get(instance.service.Service) ?? [];
    byName.set(instance.service.Service, all);
    all.push(instanceHealth(instance, product));
  }
  const states: Sample[] = [];
  const failures: Sample[] = [];
  for (const [name, all] of byName) {
    const service = label('service_name', name);
    const counts = countStates(all.map(({ alertState }) => alertState));
    for (const state of INSTANCE_STATES) states.push([`{${service},status="${state}"}`, counts[state]]);
    const critical = all.filter(({ state }) => state === 'critical').length;
    if (counts.maintenance > 0) failures.push([`{${service}}`, critical - counts.critical]);
  }
  return (
    gauge('consul_serf_lan_members', [['', nodeCount]]) +
    gauge('consul_catalog_services', [['', byName.size]]) +
    gauge('proconsul_service_instances', states) +
    gauge('proconsul_service_maintenance_failures', failures)
  );
}

function instanceSeries(instances: readonly Instance[], metaKeys: readonly string[]): string {
  const healthy: Sample[] = [];
  const tags: Sample[] = [];
  const meta: Sample[] = [];
  for (const { node, service, Checks: checks } of instances) {
    const id = `${label('node', node)},${label('service_id', service.ID)}`;
    const isHealthy = checks.every(({ Status }) => Status === 'passing');
    healthy.push([`{${id},${label('service_name', service.Service)}}`, isHealthy]);
    for (const tag of new Set(service.Tags)) tags.push([`{${id},${label('tag', tag)}}`, 1]);
    for (const [key, value] of Object.entries(service.Meta ?? {}))
      if (metaKeys.includes(key)) meta.push([`{${label('key', key)},${id},${label('value', value)}}`, 1]);
  }
  return (
    gauge('consul_catalog_service_node_healthy', healthy) +
    gauge('consul_service_tag', tags) +
    gauge('consul_service_meta_info', meta)
  );
}

function checkSeries(checks: readonly HealthCheck[]): string {
  const ofServices: Sample[] = [];
  const ofNodes: Sample[] = [];
  const names: Sample[] = [];
  for (const { CheckID: id, Name, Node, ServiceID, ServiceName, Status } of checks) {
    const isOfNode = ServiceID === '';
    let owner = label('node', Node);
    if (!isOfNode) {
      owner += `,${label('service_id', ServiceID)},${label('service_name', ServiceName)}`;
      names.push([`{${label('check_id', id)},${label('check_name', Name)},${owner}}`, 1]);
    }
    const check = `${label('check', id)},${owner}`;
    for (const status of CHECK_STATUSES)
      (isOfNode ? ofNodes : ofServices).push([`{${check},status="${status}"}`, Status === status]);
  }
  return (
    gauge('consul_health_service_status', ofServices) +
    gauge('consul_health_node_status', ofNodes) +
    gauge('consul_service_checks', names)
  );
}

function gauge(name: keyof typeof HEALTH_METRICS, samples: readonly Sample[]): string {
  if (samples.length === 0) return '';
  const lines = samples.map(([labels, value]) => `${name}${labels} ${Number(value)}\n`);
  return `# HELP ${name} ${HEALTH_METRICS[name]}\n# TYPE ${name} gauge\n${lines.join('')}`;
}

function label(name: string, value: string): string {
  return `${name}="${value.replace(/["\\\n]/g, (found) => (found === '\n' ? '\\n' : `\\${found}`))}"`;
}
