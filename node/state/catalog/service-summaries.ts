/** Per-service summaries for the UI's service list. */

import { outputSummary } from '../../../shared/health/output-summary.ts';
import type { HealthCheck, HealthEntry, Service } from '../../../shared/model/catalog.ts';
import { type InstanceState, instanceHealth } from '../../../shared/model/instance-state.ts';
import type { ServiceSummary } from '../../../shared/model/ui.ts';
import type { Sliceable } from '../../lib/lazy-list.ts';
import { type Steps, sorted } from '../../lib/steps.ts';

/** Instances processed between yields. */
const BATCH_SIZE = 256;

/** Aggregates instances by service, ordered by name. */
export function* summarizeServices(entries: Sliceable<HealthEntry>): Steps<ServiceSummary[]> {
  const byName = new Map<string, ServiceSum>();
  const proxied = new Set<string | undefined>();
  for (let at = 0; at < entries.length; at += BATCH_SIZE) {
    // Entries are not retained, so a large catalog is never materialized at once.
    for (const entry of entries.slice(at, at + BATCH_SIZE)) {
      const { Proxy: proxy, Service: name } = entry.Service;
      const sum = byName.get(name) ?? new ServiceSum(entry);
      byName.set(name, sum);
      sum.add(entry);
      proxied.add(proxy.DestinationServiceName);
    }
    yield;
  }
  const summaries: ServiceSummary[] = [];
  for (const name of yield* sorted([...byName.keys()], (a, b) => (a < b ? -1 : 1))) {
    summaries.push((byName.get(name) as ServiceSum).summary(proxied.has(name)));
    yield;
  }
  return summaries;
}

const EXTERNAL_SOURCE = 'external-source';

/** Accumulates the summary of one service. */
class ServiceSum {
  readonly #first: Service;
  readonly #datacenter: string;
  readonly #nodes: string[] = [];
  readonly #countedNodes = new Set<string>();
  readonly #tags = new Set<string>();
  readonly #sources = new Set<string>();
  readonly #checks = { passing: 0, warning: 0, critical: 0 };
  readonly #instances = { warning: 0, critical: 0 };
  /**
   * The check reported for each status. Service checks are preferred to node checks as the more specific
   * cause.
   */
  readonly #reported: { [status in 'warning' | 'critical']?: HealthCheck } = {};
  readonly #states: { [state in InstanceState]?: number } = {};
  #inMaintenance = 0;
  #kind: Service['Kind'];
  #isTransparent = false;
  #isNative = false;

  constructor({ Node: node, Service: service }: HealthEntry) {
    this.#first = service;
    this.#datacenter = node.Datacenter;
  }

  add({ Checks: checks, Node: node, Service: service }: HealthEntry): void {
    this.#nodes.push(node.Node);
    for (const tag of service.Tags ?? []) this.#tags.add(tag);
    const source = service.Meta?.[EXTERNAL_SOURCE];
    if (source) this.#sources.add(source);
    this.#kind = service.Kind;
    this.#isTransparent ||= service.Proxy.Mode === 'transparent';
    this.#isNative ||= service.Connect.Native === true;
    const isNewNode = !this.#countedNodes.has(node.Node);
    this.#countedNodes.add(node.Node);
    let worst: 'warning' | 'critical' | undefined;
    for (const check of checks) {
      const { ServiceID: serviceId, Status: status } = check;
      // A node's check counts once, however many instances the node has.
      const count = isNewNode || serviceId !== '' ? 1 : 0;
      if (status === 'passing') this.#checks.passing += count;
      if (status !== 'warning' && status !== 'critical') continue;
      this.#checks[status] += count;
      if (worst !== 'critical') worst = status;
    }
    if (worst !== undefined) this.#instances[worst]++;
    const { failing, maintenance, state } = instanceHealth({ Checks: checks }, 'proconsul');
    this.#states[state] = (this.#states[state] ?? 0) + 1;
    if (maintenance.length > 0) this.#inMaintenance++;
    for (const check of failing) {
      const status = check.Status === 'critical' ? 'critical' : 'warning';
      const reported = this.#reported[status];
      if (reported === undefined || (reported.ServiceID === '' && check.ServiceID !== ''))
        this.#reported[status] = check;
    }
  }

  summary(isProxied: boolean): ServiceSummary {
    const first = this.#first;
    const reported = this.#reported.critical ?? this.#reported.warning;
    const proxyFor = first.Kind === 'connect-proxy' && first.Proxy.DestinationServiceName;
    return {
      ...(this.#kind === undefined ? {} : { Kind: this.#kind }),
      Name: first.Service,
      Datacenter: this.#datacenter,
      Tags: this.#tags.size === 0 ? null : [...this.#tags].sort(),
      Nodes: this.#nodes.sort(),
      ExternalSources: this.#sources.size === 0 ? null : [...this.#sources],
      InstanceCount: this.#nodes.length,
      ChecksPassing: this.#checks.passing,
      ChecksWarning: this.#checks.warning,
      ChecksCritical: this.#checks.critical,
      GatewayConfig: {},
      TransparentProxy: this.#isTransparent,
      ConnectNative: this.#isNative,
      ConnectedWithProxy: isProxied,
      ConnectedWithGateway: false,
      InstancesWarning: this.#instances.warning,
      InstancesCritical: this.#instances.critical,
      InstanceStates: this.#states,
      ...(this.#inMaintenance > 0 && { InstancesInMaintenance: this.#inMaintenance }),
      ...(reported && { FailingCheck: reported.Name, FailingOutput: outputSummary(reported.Output) }),
      ...(proxyFor && { ProxyFor: proxyFor }),
    };
  }
}
