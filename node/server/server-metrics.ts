/** Server metrics, under Consul's telemetry names. */

import type { GossipPool } from '../gossip/types.ts';
import {
  type Counter,
  defineMetric,
  type Gauge,
  type MetricDefinition,
  type Metrics,
  named,
  type Sample,
} from '../lib/metrics.ts';
import type { ReplicationObserver } from '../raft/driver/options.ts';
import type { NodeId, RaftNode } from '../raft/types.ts';
import {
  catalogDeregister,
  catalogRegister,
  kvApply,
  preparedQueryApply,
  sessionCreate,
  sessionDestroy,
  txnApply,
} from '../rpc/endpoints.ts';
import type { Store } from '../state/store.ts';
import type { LeaderDuties } from './leader/leader-duties.ts';
import type { ReadCache } from './reads/read-cache.ts';

/** Handles are looked up once: nothing here allocates per request. */
export interface ServerMetrics {
  readonly raftApply: Counter;
  readonly commitTime: Sample;
  readonly fsmApply: Sample;
  readonly rpcRequest: Counter;
  readonly rpcRequestError: Counter;
  readonly rpcQuery: Counter;
  readonly consistentRead: Sample;
  readonly barrier: Counter;
  /** Transitions into a role. */
  readonly roles: Readonly<Record<'leader' | 'candidate' | 'follower', Counter>>;
  /** Time of a command in the state machine, by its type; undefined when it is not measured. */
  command(type: string): Sample | undefined;
  /** Time of a write on the leader, by endpoint. */
  write(endpoint: string): Sample | undefined;
}

const commandTime = (name: string, what: string) =>
  defineMetric('sample', `fsm.${name}`, 'ms', `State machine time to ${what}.`);
const SESSION_TIME = commandTime('session', 'create or destroy a session');
const QUERY_TIME = commandTime('prepared-query', 'change a prepared query');

const COMMANDS: Readonly<Record<string, MetricDefinition<'sample'>>> = {
  kv: commandTime('kvs', 'change a key'),
  register: commandTime('register', 'register a node, service or check'),
  deregister: commandTime('deregister', 'deregister a node, service or check'),
  'session-create': SESSION_TIME,
  'session-destroy': SESSION_TIME,
  txn: commandTime('txn', 'run a transaction'),
  'query-set': QUERY_TIME,
  'query-delete': QUERY_TIME,
  'tombstone-reap': commandTime('tombstone', 'reap tombstones'),
  'coordinate-update': commandTime('coordinate.batch-update', 'update network coordinates'),
  'autopilot-set': commandTime('autopilot', "change autopilot's settings"),
};

const writeTime = (name: string, what: string) =>
  defineMetric('sample', name, 'ms', `Time that ${what} took on the leader, from request to response.`);
const SESSION_WRITE = writeTime('session.apply', 'creating or destroying a session');

const WRITES: Readonly<Record<string, MetricDefinition<'sample'>>> = {
  [catalogRegister.name]: writeTime('catalog.register', 'a registration'),
  [catalogDeregister.name]: writeTime('catalog.deregister', 'a deregistration'),
  [kvApply.name]: writeTime('kvs.apply', 'a change of a key'),
  [sessionCreate.name]: SESSION_WRITE,
  [sessionDestroy.name]: SESSION_WRITE,
  [txnApply.name]: writeTime('txn.apply', 'a transaction'),
  [preparedQueryApply.name]: writeTime('prepared-query.apply', 'a change of a prepared query'),
};

const RAFT_APPLY = defineMetric(
  'counter',
  'raft.apply',
  'commands',
  'Writes that this leader proposed to the Raft log.',
);
const COMMIT_TIME = defineMetric(
  'sample',
  'raft.commitTime',
  'ms',
  'Time from proposing a write until a majority has it on disk and the leader has applied it.',
);
const FSM_APPLY = defineMetric(
  'sample',
  'raft.fsm.apply',
  'ms',
  'State machine time to apply a command of any type.',
);
const BARRIER = defineMetric(
  'counter',
  'raft.barrier',
  'barriers',
  'Read barriers, which wait until all committed entries are applied.',
);
const REQUEST = defineMetric('counter', 'rpc.request', 'calls', 'RPCs received from other agents.');
const REQUEST_ERROR = defineMetric(
  'counter',
  'rpc.request_error',
  'calls',
  'RPCs from other agents that returned an error.',
);
const QUERY = defineMetric('counter', 'rpc.query', 'reads', 'Read RPCs received from other agents.');
const CONSISTENT_READ = defineMetric(
  'sample',
  'rpc.consistentRead',
  'ms',
  'Time to confirm leadership for a consistent read.',
);
const becoming = (role: string) =>
  defineMetric('counter', `raft.state.${role}`, 'changes', `How often this server became a ${role}.`);
const ROLES = {
  leader: becoming('leader'),
  candidate: becoming('candidate'),
  follower: becoming('follower'),
};

export function createServerMetrics(metrics: Metrics): ServerMetrics {
  const samples = (definitions: Readonly<Record<string, MetricDefinition<'sample'>>>) =>
    new Map(Object.entries(definitions).map(([key, definition]) => [key, metrics.sample(definition)]));
  const commands = samples(COMMANDS);
  const writes = samples(WRITES);
  return {
    raftApply: metrics.counter(RAFT_APPLY),
    commitTime: metrics.sample(COMMIT_TIME),
    fsmApply: metrics.sample(FSM_APPLY),
    rpcRequest: metrics.counter(REQUEST),
    rpcRequestError: metrics.counter(REQUEST_ERROR),
    rpcQuery: metrics.counter(QUERY),
    consistentRead: metrics.sample(CONSISTENT_READ),
    barrier: metrics.counter(BARRIER),
    roles: {
      leader: metrics.counter(ROLES.leader),
      candidate: metrics.counter(ROLES.candidate),
      follower: metrics.counter(ROLES.follower),
    },
    command: (type) => commands.get(type),
    write: (endpoint) => writes.get(endpoint),
  };
}

const SENT_LOGS = defineMetric(
  'counter',
  'raft.replication.appendEntries.logs.<peer>',
  'entries',
  'Log entries that this leader sent to a server.',
);
const APPEND_TIME = defineMetric(
  'sample',
  'raft.replication.appendEntries.rpc.<peer>',
  'ms',
  'Round-trip time of an append to a follower, including its disk write.',
);
const HEARTBEAT_TIME = defineMetric(
  'sample',
  'raft.replication.heartbeat.<peer>',
  'ms',
  'Round-trip time of a heartbeat to a follower.',
);

/** Consul's name for it, although there is no BoltDB here. */
const STORE_TIME = defineMetric(
  'sample',
  'raft.boltdb.storeLogs',
  'ms',
  'Time to write and sync a batch of log entries, including any wait for the CPU. No write is faster than this.',
);

/** Per-peer metrics are named by server ID. */
export function replicationMetrics(metrics: Metrics): ReplicationObserver {
  const known = new Map<NodeId, { logs: Counter; append: Sample; heartbeat: Sample }>();
  const of = (peer: NodeId) => {
    const found = known.get(peer);
    if (found !== undefined) return found;
    const made = {
      logs: metrics.counter(named(SENT_LOGS, peer)),
      append: metrics.sample(named(APPEND_TIME, peer)),
      heartbeat: metrics.sample(named(HEARTBEAT_TIME, peer)),
    };
    known.set(peer, made);
    return made;
  };
  const storeTime = metrics.sample(STORE_TIME);
  return {
    stored: (elapsedMs) => storeTime.add(elapsedMs),
    sent: (peer, entries) => of(peer).logs.add(entries),
    replied: (kind, peer, elapsedMs) => of(peer)[kind].add(elapsedMs),
  };
}

/** The data sources of a server's gauges. */
export interface ServerGaugeSources {
  readonly raft: RaftNode;
  readonly readCache: ReadCache;
  readonly store: Store;
  readonly lan: GossipPool;
  /** undefined on followers. */
  readonly duties: () => LeaderDuties | undefined;
}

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
const NODES = gauge('state.nodes', 'nodes', 'Nodes in the catalog.');
const INSTANCES = gauge('state.service_instances', 'instances', 'Instances of services in the catalog.');
const SERVERS = gauge('members.servers', 'agents', 'Live servers in the LAN pool.');
const CLIENTS = gauge('members.clients', 'agents', 'Live client agents in the LAN pool.');

/** Updates the gauges before every report. */
export function collectServerGauges(registry: Metrics, sources: ServerGaugeSources): void {
  const { readCache, duties, lan, raft, store } = sources;
  const [applied, last] = [registry.gauge(APPLIED_INDEX), registry.gauge(LAST_INDEX)];
  const [full, stalled] = [registry.gauge(DISK_FULL), registry.gauge(DISK_STALLED)];
  const [waiting, sessions] = [registry.gauge(WAITING), registry.gauge(TIMED_SESSIONS)];
  const [healthy, tolerance] = [registry.gauge(HEALTHY), registry.gauge(TOLERANCE)];
  const [nodes, instances] = [registry.gauge(NODES), registry.gauge(INSTANCES)];
  const [servers, clients] = [registry.gauge(SERVERS), registry.gauge(CLIENTS)];
  let brokenLinks = new Set<Gauge>();
  registry.onCollect(() => {
    const { appliedIndex, disk, lastLogIndex } = raft.status();
    applied.set(appliedIndex);
    last.set(lastLogIndex);
    full.set(Number(disk === 'full'));
    stalled.set(Number(disk === 'stalled'));
    waiting.set(readCache.waiting);
    nodes.set(store.tables.nodes.size);
    instances.set(store.tables.instances.size);
    const alive = lan.members().filter((member) => member.status === 'alive');
    const aliveServers = alive.filter((member) => member.tags.role === 'consul').length;
    servers.set(aliveServers);
    clients.set(alive.length - aliveServers);
    const report = duties()?.health();
    // Clear the leader-only gauges on followers, so that a former leader does not report stale values.
    setOrClear(healthy, report === undefined ? undefined : Number(report.Healthy));
    setOrClear(tolerance, report?.FailureTolerance);
    setOrClear(sessions, duties()?.timedSessions);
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

function setOrClear(gauge: Gauge, value: number | undefined): void {
  if (value === undefined) gauge.clear();
  else gauge.set(value);
}
