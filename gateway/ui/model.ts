/**
 * Converts API responses to view models. Missing or mistyped fields become empty values, so pages never throw
 * on them.
 */

import type { RemovedService } from '../../shared/consumers/removed-services.ts';
import type { Coordinate } from '../../shared/model/coordinate.ts';
import { compareStates, INSTANCE_STATES, type InstanceState } from '../../shared/model/instance-state.ts';
import { maintenanceEndOf } from '../../shared/model/timed-maintenance.ts';
import type { Outage } from '../../shared/model/ui.ts';
import { byName } from './format.ts';

export type StateCounts = Readonly<Record<InstanceState, number>>;

export interface ServiceRow {
  readonly name: string;
  readonly kind: string;
  readonly tags: readonly string[];
  readonly instances: number;
  /** The number of instances that are passing or unchecked, including their sidecar's checks. */
  readonly healthy: number;
  /** The worst state of an instance. `unchecked` only if no instance has a check. */
  readonly state: InstanceState;
  readonly states: StateCounts;
  /** The number of instances in maintenance, including those whose state is critical. */
  readonly inMaintenance: number;
  /** The name and first output line of one failing check. Empty if all checks pass. */
  readonly check: string;
  readonly output: string;
  /** Names of the nodes that run an instance. */
  readonly nodes: readonly string[];
  /** The node of each instance. */
  readonly placements: readonly string[];
  /** The destination service of a sidecar proxy, otherwise ''. */
  readonly proxyFor: string;
  /** Names of this service's sidecar services. */
  readonly sidecars: readonly string[];
  /** Set while the servers report the service as down. It may then have no instance. */
  readonly outage?: CurrentOutage;
}

export interface CurrentOutage extends Outage {
  /** Set if the service is down only because it is still looked up. */
  readonly removed?: RemovedService;
}

/** The time at which the current status began. */
export interface Onset {
  /** Wall-clock time. */
  readonly timeMs: number;
  /** The status predates the retained history, so it began at an unknown time before `timeMs`. */
  readonly isBefore: boolean;
  /** The author of a maintenance, if the history records it and the token may see it. */
  readonly by?: string | undefined;
}

export interface Check {
  readonly id: string;
  readonly name: string;
  readonly status: string;
  readonly type: string;
  /** Empty for checks that do not run periodically, such as TTL checks. */
  readonly interval: string;
  readonly notes: string;
  /** The time at which maintenance ends by itself, in RFC 3339. */
  readonly end?: string | undefined;
  readonly output: string;
  readonly node: string;
  /** Empty for a node check. */
  readonly serviceId: string;
  readonly service: string;
}

export interface Instance {
  readonly id: string;
  readonly service: string;
  readonly kind: string;
  readonly node: string;
  /** The service address, falling back to the node address. */
  readonly address: string;
  /** 0 if the instance has no port. */
  readonly port: number;
  readonly tags: readonly string[];
  readonly meta: readonly (readonly [name: string, value: string])[];
  /** The checks of the instance and of its node. */
  readonly checks: readonly Check[];
  /** For a sidecar proxy, the ID of its destination instance on the same node. */
  readonly proxyFor: string;
}

export interface NodeEntry {
  readonly name: string;
  readonly id: string;
  readonly address: string;
  readonly taggedAddresses: readonly (readonly [name: string, value: string])[];
  readonly meta: readonly (readonly [name: string, value: string])[];
  readonly instances: readonly Instance[];
  readonly ownChecks: readonly Check[];
}

export interface RaftPeer {
  readonly id: string;
  readonly node: string;
  readonly address: string;
  readonly isLeader: boolean;
  readonly isVoter: boolean;
  readonly protocol: string;
}

export interface KvEntry {
  readonly key: string;
  /** Base64-encoded. */
  readonly value: string;
  readonly modifyIndex: number;
  readonly createIndex: number;
  readonly lockIndex: number;
  /** The session that holds the lock, or ''. */
  readonly session: string;
}

/** Parses a `/v1/internal/ui/services` response and merges sidecars into their services. */
export function readServices(json: unknown): ServiceRow[] {
  const rows = records(json).map(readService);
  const names = new Set(rows.map(({ name }) => name));
  const sidecars = Map.groupBy(rows, ({ proxyFor }) => (names.has(proxyFor) ? proxyFor : ''));
  return (sidecars.get('') ?? [])
    .map((row) => (sidecars.get(row.name) ?? []).reduce(withSidecar, row))
    .sort((a, b) => byName(a.name, b.name));
}

function readService(row: Fields): ServiceRow {
  const states = readStates(row);
  return {
    name: text(row.Name),
    kind: text(row.Kind),
    tags: stringList(row.Tags),
    instances: number(row.InstanceCount),
    healthy: states.passing + states.unchecked,
    state: worstState(states),
    states,
    inMaintenance: number(row.InstancesInMaintenance),
    check: text(row.FailingCheck),
    output: text(row.FailingOutput),
    nodes: [...new Set(stringList(row.Nodes))],
    placements: stringList(row.Nodes),
    proxyFor: text(row.ProxyFor),
    sidecars: [],
  };
}

function readStates(row: Fields): StateCounts {
  const counts = record(row.InstanceStates);
  return Object.fromEntries(INSTANCE_STATES.map((state) => [state, number(counts[state])])) as StateCounts;
}

/** The state of a service. It is `unchecked` only if all its instances are. */
export function worstState(states: StateCounts): InstanceState {
  return INSTANCE_STATES.find((state) => state !== 'unchecked' && states[state] > 0) ?? 'unchecked';
}

function withSidecar(service: ServiceRow, sidecar: ServiceRow): ServiceRow {
  const isWorse =
    service.state === 'unchecked' ||
    (sidecar.state !== 'unchecked' && compareStates(sidecar.state, service.state) < 0);
  return {
    ...service,
    sidecars: [...service.sidecars, sidecar.name],
    healthy: Math.min(service.healthy, sidecar.healthy),
    ...(isWorse && { state: sidecar.state, check: sidecar.check, output: sidecar.output }),
  };
}

/** Reads the failure tolerance from a `/v1/operator/autopilot/health` response. */
export function readToleratedFailures(json: unknown): number {
  return number(record(json).FailureTolerance);
}

/** Parses a `/v1/health/service/:name` response. */
export function readInstances(json: unknown): Instance[] {
  return records(json)
    .map((row) => {
      const node = record(row.Node);
      return readInstance(record(row.Service), text(node.Node), text(node.Address), readChecks(row.Checks));
    })
    .sort((a, b) => byName(a.node, b.node) || byName(a.id, b.id));
}

/** Merges each sidecar and its checks into its destination instance. */
export function withSidecars(all: readonly Instance[]): Instance[] {
  const key = (node: string, id: string) => `${node}\n${id}`;
  const known = new Set(all.map(({ node, id }) => key(node, id)));
  const sidecars = Map.groupBy(all, ({ node, proxyFor }) =>
    proxyFor !== '' && known.has(key(node, proxyFor)) ? key(node, proxyFor) : '',
  );
  return (sidecars.get('') ?? []).map((instance) => {
    const own = sidecars.get(key(instance.node, instance.id)) ?? [];
    const checks = own.flatMap((sidecar) => sidecar.checks.filter(({ serviceId }) => serviceId !== ''));
    return { ...instance, checks: [...instance.checks, ...checks] };
  });
}

/** Parses a `/v1/internal/ui/nodes` response. */
export function readNodes(json: unknown): NodeEntry[] {
  return records(json)
    .map(readNode)
    .sort((a, b) => byName(a.name, b.name));
}

/** Parses a `/v1/internal/ui/node/:node` response. */
export function readNode(json: unknown): NodeEntry {
  const row = record(json);
  const name = text(row.Node);
  const address = text(row.Address);
  const checks = readChecks(row.Checks);
  const byService = Map.groupBy(checks, ({ serviceId }) => serviceId.toLowerCase());
  const ownChecks = byService.get('') ?? [];
  const instances = records(row.Services).map((service) =>
    readInstance(service, name, address, [
      ...ownChecks,
      ...(byService.get(text(service.ID).toLowerCase()) ?? []),
    ]),
  );
  return {
    name,
    id: text(row.ID),
    address,
    taggedAddresses: pairs(row.TaggedAddresses),
    meta: pairs(row.Meta),
    instances: instances.sort((a, b) => byName(a.service, b.service) || byName(a.id, b.id)),
    ownChecks,
  };
}

/** Parses a `/v1/coordinate/nodes` response into a map keyed by node name. */
export function readCoordinates(json: unknown): Map<string, Coordinate> {
  return new Map(
    records(json).map((row) => {
      const { Vec, Error: error, Adjustment, Height } = record(row.Coord);
      const vec = Array.isArray(Vec) ? Vec.map(number) : [];
      return [
        text(row.Node),
        { Vec: vec, Error: number(error), Adjustment: number(Adjustment), Height: number(Height) },
      ];
    }),
  );
}

/** Reads the DNS port and domain from a `/v1/agent/self` response. */
export function readDns(json: unknown): { readonly port: number; readonly domain: string } {
  const { DNSPort, DNSDomain } = record(record(json).DebugConfig);
  return {
    port: Math.max(0, number(DNSPort)) || 8600,
    domain: text(DNSDomain).replace(/\.$/, '') || 'consul',
  };
}

/** Whether the Raft leader at this RPC address (`10.0.0.1:8300`) is a server on this node. */
export function isLeaderNode(node: NodeEntry, leader: string): boolean {
  if (leader === '') return false;
  return node.instances.some(
    ({ service, address, port }) =>
      service === 'consul' && (leader === `${address}:${port}` || leader === `[${address}]:${port}`),
  );
}

/** Reads the names of suspect nodes from a `/v1/internal/proconsul/pool` response. */
export function readSuspectNodes(json: unknown): string[] {
  return records(json).flatMap(({ isSuspect, node }) => (isSuspect === true ? text(node) : []));
}

/** Parses a `/v1/operator/raft/configuration` response. */
export function readPeers(json: unknown): RaftPeer[] {
  return records(record(json).Servers)
    .map((row) => ({
      id: text(row.ID),
      node: text(row.Node),
      address: text(row.Address),
      isLeader: row.Leader === true,
      isVoter: row.Voter === true,
      protocol: text(row.ProtocolVersion),
    }))
    .sort((a, b) => byName(a.node, b.node));
}

/** Returns undefined if the response has no entry. */
export function readKvEntry(json: unknown): KvEntry | undefined {
  const row = records(json)[0];
  if (row === undefined) return undefined;
  return {
    key: text(row.Key),
    value: text(row.Value),
    modifyIndex: number(row.ModifyIndex),
    createIndex: number(row.CreateIndex),
    lockIndex: number(row.LockIndex),
    session: text(row.Session),
  };
}

export function stringList(json: unknown): string[] {
  return Array.isArray(json) ? json.filter((item) => typeof item === 'string') : [];
}

function readInstance(
  service: Fields,
  node: string,
  nodeAddress: string,
  checks: readonly Check[],
): Instance {
  return {
    id: text(service.ID),
    service: text(service.Service),
    kind: text(service.Kind),
    node,
    address: text(service.Address) || nodeAddress,
    port: number(service.Port),
    tags: stringList(service.Tags),
    meta: pairs(service.Meta),
    checks,
    // Some builds of Consul also fill in the `Proxy` of a sidecar's service.
    proxyFor: service.Kind === 'connect-proxy' ? text(record(service.Proxy).DestinationServiceID) : '',
  };
}

/** Parses a list of checks, such as a `/v1/health/state/critical` response. */
export function readChecks(json: unknown): Check[] {
  return records(json)
    .map((row) => ({
      id: text(row.CheckID),
      name: text(row.Name) || text(row.CheckID),
      status: text(row.Status),
      type: text(row.Type),
      interval: text(row.Interval),
      notes: text(row.Notes),
      end: maintenanceEndOf({
        CheckID: text(row.CheckID),
        Output: text(row.Output),
        MaintenanceEnd: text(row.MaintenanceEnd),
      }),
      output: text(row.Output),
      node: text(row.Node),
      serviceId: text(row.ServiceID),
      service: text(row.ServiceName),
    }))
    .sort((a, b) => byName(a.name, b.name));
}

export type Fields = Readonly<Record<string, unknown>>;

export function record(json: unknown): Fields {
  const isObject = typeof json === 'object' && json !== null && !Array.isArray(json);
  return isObject ? (json as Fields) : {};
}

export function records(json: unknown): Fields[] {
  return Array.isArray(json) ? json.map(record) : [];
}

/** Also accepts numbers, because the type of some fields differs between versions. */
export function text(json: unknown): string {
  if (typeof json === 'number') return String(json);
  return typeof json === 'string' ? json : '';
}

export function number(json: unknown): number {
  return typeof json === 'number' ? json : 0;
}

function pairs(json: unknown): (readonly [name: string, value: string])[] {
  return Object.entries(record(json))
    .map(([name, value]) => [name, text(value)] as const)
    .sort(([a], [b]) => byName(a, b));
}
