/** A server's gauges, which are read before every report. */

import { performance } from 'node:perf_hooks';
import type { Clock } from '../../shared/env.ts';
import type { GossipPool } from '../gossip/types.ts';
import { defineMetric, type Gauge, withLegacyName } from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';
import type { RaftNode } from '../raft/types.ts';
import { usageCounts } from '../state/catalog/instances.ts';
import { builtInCa } from '../state/cluster/authority.ts';
import { ALL } from '../state/collections/ordered-map.ts';
import type { Store } from '../state/store.ts';
import type { LeaderDuties } from './leader/leader-duties.ts';
import type { ReadCache } from './reads/read-cache.ts';

/** The data sources of a server's gauges. */
export interface ServerGaugeSources {
  readonly datacenter: string;
  readonly clock: Clock;
  readonly raft: RaftNode;
  readonly readCache: ReadCache;
  readonly store: Store;
  readonly lan: GossipPool;
  /** undefined on followers. */
  readonly duties: () => LeaderDuties | undefined;
}

const MIN_SATURATION_WINDOW_MS = 1000;

const gauge = (name: string, unit: string, help: string) => defineMetric('gauge', name, unit, help);
const APPLIED_INDEX = gauge('raft.applied_index', 'index', 'Index of the last applied log entry.');
const LAST_INDEX = gauge('raft.last_index', 'index', 'The last entry of the log.');
const DISK_FULL = gauge(
  'raft.disk.full',
  '0 or 1',
  'Whether the log cannot be written because the disk is full.',
);
const DISK_STALLED = gauge(
  'raft.disk.stalled',
  '0 or 1',
  'Whether a write to the log has been pending for two election timeouts, and at least a second.',
);
const WAITING = gauge('rpc.queries_blocking', 'reads', 'Blocking queries that wait for a change.');
const TIMED_SESSIONS = gauge(
  'session_ttl.active',
  'sessions',
  'Sessions with a TTL. Reported only by the leader.',
);
const HEALTHY = gauge(
  'autopilot.healthy',
  '0 or 1',
  'Whether all servers are healthy. Reported only by the leader.',
);
const TOLERANCE = gauge(
  'autopilot.failure_tolerance',
  'servers',
  'Number of servers that can fail without losing quorum. Reported only by the leader.',
);
const BROKEN_LINKS = gauge(
  'floating.broken_link',
  'checks',
  'Floating checks that point to a broken link of the agent `node`, by `kind`: `checks-disagree`, `gateway-unreachable` or `leader-unreachable`. 0, without labels, if there are none. Reported only by the leader.',
);
const UNCONFIRMED = gauge(
  'kubernetes.unconfirmed',
  'instances',
  'Instances from Kubernetes that are not critical, and whose status no syncer confirms. Reported only by the leader.',
);
const NODES = withLegacyName(gauge('state.nodes', 'nodes', 'Nodes in the catalog.'));
const INSTANCES = withLegacyName(
  gauge('state.service_instances', 'instances', 'Instances of services in the catalog.'),
);
const SERVICES = withLegacyName(gauge('state.services', 'services', 'Service names in the catalog.'));
const KEYS = withLegacyName(gauge('state.kv_entries', 'keys', 'Keys in the key-value store.'));
const CONFIG_ENTRIES = withLegacyName(
  gauge(
    'state.config_entries',
    'entries',
    'Configuration entries, by `kind`, for the kinds that have been used.',
  ),
);
const CONNECT_INSTANCES = withLegacyName(
  gauge('state.connect_instances', 'instances', 'Proxies, gateways and Connect-native instances, by `kind`.'),
);
const BILLABLE = gauge(
  'state.billable_service_instances',
  'instances',
  'Instances other than proxies, gateways and the `consul` service.',
);
const CA_EXPIRIES = [
  gauge(
    'mesh.active-root-ca.expiry',
    's',
    'Time until the active root certificate of the Connect CA expires. Reported only by the leader.',
  ),
  gauge(
    'mesh.active-signing-ca.expiry',
    's',
    'The same as `mesh.active-root-ca.expiry`, because the root signs certificates.',
  ),
];
const IS_LEADER = gauge('server.isLeader', '0 or 1', 'Whether this server is the leader.');
const PEERS = gauge('raft.peers', 'servers', 'Servers in the Raft configuration.');
const SATURATION = defineMetric(
  'sample',
  'raft.thread.main.saturation',
  '0 to 1',
  'Share of time that the main thread, which runs Raft and the state machine, was busy.',
);
const SERVERS = withLegacyName(gauge('members.servers', 'agents', 'Live servers in the LAN pool.'));
const CLIENTS = withLegacyName(gauge('members.clients', 'agents', 'Live client agents in the LAN pool.'));

/** Updates the gauges before every report. */
export function collectServerGauges(registry: Metrics, sources: ServerGaugeSources): void {
  const { readCache, duties, lan, raft } = sources;
  const [applied, last] = [registry.gauge(APPLIED_INDEX), registry.gauge(LAST_INDEX)];
  const [full, stalled] = [registry.gauge(DISK_FULL), registry.gauge(DISK_STALLED)];
  const [waiting, sessions] = [registry.gauge(WAITING), registry.gauge(TIMED_SESSIONS)];
  const [healthy, tolerance] = [registry.gauge(HEALTHY), registry.gauge(TOLERANCE)];
  const [isLeader, peers] = [registry.gauge(IS_LEADER), registry.gauge(PEERS)];
  const [servers, clients] = [registry.gauge(SERVERS), registry.gauge(CLIENTS)];
  let brokenLinks = new Set<Gauge>();
  collectStateSize(registry, sources);
  collectCaExpiry(registry, sources);
  collectSaturation(registry);
  registry.onCollect(() => {
    const { appliedIndex, disk, lastLogIndex, peers: configured, role } = raft.status();
    isLeader.set(Number(role === 'leader'));
    peers.set(configured.length);
    applied.set(appliedIndex);
    last.set(lastLogIndex);
    full.set(Number(disk === 'full'));
    stalled.set(Number(disk === 'stalled'));
    waiting.set(readCache.waiting);
    const alive = lan.members().filter((member) => member.status === 'alive');
    const aliveServers = alive.filter((member) => member.tags.role === 'consul').length;
    servers.set(aliveServers);
    clients.set(alive.length - aliveServers);
    const report = duties()?.health();
    // Clear the leader-only gauges on followers, so that a former leader does not report stale values.
    setOrClear(healthy, report === undefined ? undefined : Number(report.Healthy));
    setOrClear(tolerance, report?.FailureTolerance);
    setOrClear(sessions, duties()?.timedSessions);
    setOrClear(registry.gauge(UNCONFIRMED), duties()?.unconfirmed.count);
    const earlier = brokenLinks;
    brokenLinks = new Set();
    for (const { Checks, Kind: kind, Node: node } of duties()?.floating.findings() ?? []) {
      const series = registry.gauge(BROKEN_LINKS, { kind, node });
      series.set(Checks);
      brokenLinks.add(series);
    }
    setOrClear(
      registry.gauge(BROKEN_LINKS),
      duties() !== undefined && brokenLinks.size === 0 ? 0 : undefined,
    );
    for (const resolved of earlier.difference(brokenLinks)) {
      // statsd keeps a gauge's last value.
      resolved.set(0);
      resolved.clear();
    }
  });
}

function collectStateSize(registry: Metrics, { datacenter, store }: ServerGaugeSources): void {
  const entriesByKind = new Map<string, number>();
  registry.onCollect(() => {
    const { configEntries, instances, kv, nodes, serviceTags } = store.tables;
    let services = 0;
    serviceTags.scan(ALL, ({ tag }) => {
      if (tag === undefined) services++;
    });
    // These two were released without the label, which would change their statsd names.
    registry.gauge(NODES).set(nodes.size);
    registry.gauge(INSTANCES).set(instances.size);
    registry.gauge(SERVICES, { datacenter }).set(services);
    registry.gauge(KEYS, { datacenter }).set(kv.size);
    const usage = usageCounts(store.tables);
    registry.gauge(BILLABLE, { datacenter }).set(usage.BillableServiceInstances);
    for (const [kind, count] of Object.entries(usage.ConnectServiceInstances))
      registry.gauge(CONNECT_INSTANCES, { datacenter, kind }).set(count);
    for (const kind of entriesByKind.keys()) entriesByKind.set(kind, 0);
    for (const { Kind } of configEntries.values())
      entriesByKind.set(Kind, (entriesByKind.get(Kind) ?? 0) + 1);
    for (const [kind, count] of entriesByKind)
      registry.gauge(CONFIG_ENTRIES, { datacenter, kind }).set(count);
  });
}

function collectCaExpiry(registry: Metrics, { clock, duties, store }: ServerGaugeSources): void {
  registry.onCollect(() => {
    const root = duties() && builtInCa(store.tables)?.root;
    const leftMs = root && Date.parse(root.NotAfter) - clock.nowMs();
    for (const each of CA_EXPIRIES) setOrClear(registry.gauge(each), leftMs && Math.floor(leftMs / 1000));
  });
}

function collectSaturation(registry: Metrics): void {
  const saturation = registry.sample(SATURATION);
  let previous = performance.eventLoopUtilization();
  registry.onCollect(() => {
    const current = performance.eventLoopUtilization();
    const { active, idle, utilization } = performance.eventLoopUtilization(current, previous);
    // A report directly after another would measure only its own work.
    if (active + idle < MIN_SATURATION_WINDOW_MS) return;
    saturation.add(utilization);
    previous = current;
  });
}

function setOrClear(gauge: Gauge, value: number | undefined): void {
  if (value === undefined) gauge.clear();
  else gauge.set(value);
}
