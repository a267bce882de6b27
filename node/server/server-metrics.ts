/** Metrics of a server's RPCs and state machine, under Consul's telemetry names. */

import { CONFIG_ENTRY_FIELDS } from '../../shared/model/config-entry-fields.ts';
import {
  type Counter,
  defineMetric,
  type MetricDefinition,
  named,
  type Sample,
  withLegacyName,
} from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';
import * as endpoints from '../rpc/endpoints.ts';
import { type CountServiceQuery, serviceQueryCounter } from '../rpc/service-query-metrics.ts';
import type { AclTable } from '../state/topics.ts';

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
  readonly verifyLeader: Counter;
  readonly serviceQuery: CountServiceQuery;
  /** Transitions into a role. */
  readonly roles: Readonly<Record<'leader' | 'candidate' | 'follower', Counter>>;
  readonly crossDatacenter: Counter;
  readonly connections: Counter;
  readonly raftConnections: Counter;
  readonly refusedConnections: Counter;
  readonly fsmSnapshot: Sample;
  restored(elapsedMs: number): void;
  /** Time of a command in the state machine; undefined when it is not measured. */
  command(command: MeasuredCommand): Sample | undefined;
  /** Time of a write on the leader, by endpoint. */
  write(endpoint: string): Sample | undefined;
  /** Time of a read on the server that answers it, by endpoint. */
  read(endpoint: string): Sample | undefined;
}

/** The fields that select a command's metric. */
interface MeasuredCommand {
  readonly type: string;
  readonly table?: AclTable;
  readonly kind?: string;
  readonly entry?: { readonly Kind?: string };
}

const commandTime = (name: string, what: string) =>
  defineMetric('sample', `fsm.${name}`, 'ms', `State machine time to ${what}.`);
const SESSION_TIME = commandTime('session', 'create or destroy a session');
const QUERY_TIME = commandTime('prepared-query', 'change a prepared query');
const CA_TIME = withLegacyName(commandTime('ca', 'change the certificate authority'));
const CONFIG_ENTRY_TIME = commandTime('config_entry.<kind>', 'change a configuration entry');
const TOKEN_TIME = commandTime('acl.token', 'change a token');

/** Keyed by type, or by table for the commands that all ACL tables share. */
const COMMANDS: Readonly<Record<string, MetricDefinition<'sample'>>> = {
  kv: commandTime('kvs', 'change a key'),
  register: commandTime('register', 'register a node, service or check'),
  deregister: commandTime('deregister', 'deregister a node, service or check'),
  'session-create': SESSION_TIME,
  'owned-session-create': SESSION_TIME,
  'cluster-session-create': SESSION_TIME,
  'session-destroy': SESSION_TIME,
  txn: commandTime('txn', 'run a transaction'),
  'query-set': QUERY_TIME,
  'query-delete': QUERY_TIME,
  'tombstone-reap': commandTime('tombstone', 'reap tombstones'),
  'coordinate-update': commandTime('coordinate.batch-update', 'update network coordinates'),
  'autopilot-set': commandTime('autopilot', "change autopilot's settings"),
  'authority-made': CA_TIME,
  'authority-configured': CA_TIME,
  'ca-root-rotated': CA_TIME,
  'ca-roots-pruned': CA_TIME,
  'acl-bootstrap': TOKEN_TIME,
  'acl-login': TOKEN_TIME,
  'acl-tokens': TOKEN_TIME,
  'acl-policies': commandTime('acl.policy', 'change a policy'),
  'acl-roles': commandTime('acl.role', 'change a role'),
  'acl-auth-methods': commandTime('acl.authmethod', 'change an auth method'),
  'acl-binding-rules': commandTime('acl.bindingrule', 'change a binding rule'),
};

const writeTime = (name: string, what: string) =>
  defineMetric('sample', name, 'ms', `Time that ${what} took on the leader, from request to response.`);
const SESSION_WRITE = writeTime('session.apply', 'creating or destroying a session');
const LOGIN = writeTime('acl.login', 'a login');

const WRITES: Readonly<Record<string, MetricDefinition<'sample'>>> = {
  [endpoints.catalogRegister.name]: writeTime('catalog.register', 'a registration'),
  [endpoints.catalogDeregister.name]: writeTime('catalog.deregister', 'a deregistration'),
  [endpoints.kvApply.name]: writeTime('kvs.apply', 'a change of a key'),
  [endpoints.sessionCreate.name]: SESSION_WRITE,
  [endpoints.sessionDestroy.name]: SESSION_WRITE,
  [endpoints.txnApply.name]: writeTime('txn.apply', 'a transaction'),
  [endpoints.preparedQueryApply.name]: writeTime('prepared-query.apply', 'a change of a prepared query'),
  [endpoints.sessionRenew.name]: writeTime('session.renew', 'renewing a session'),
  [endpoints.configEntryApply.name]: writeTime('config_entry.apply', 'a change of a configuration entry'),
  [endpoints.aclLogin.name]: LOGIN,
  [endpoints.aclOidcCallback.name]: LOGIN,
  [endpoints.aclAuthMethodSet.name]: writeTime('acl.authmethod.upsert', 'storing an auth method'),
  [endpoints.aclAuthMethodDelete.name]: writeTime('acl.authmethod.delete', 'deleting an auth method'),
  [endpoints.aclBindingRuleSet.name]: writeTime('acl.bindingrule.upsert', 'storing a binding rule'),
  [endpoints.aclBindingRuleDelete.name]: writeTime('acl.bindingrule.delete', 'deleting a binding rule'),
  [endpoints.aclPolicySet.name]: writeTime('acl.policy.upsert', 'storing a policy'),
  [endpoints.aclPolicyDelete.name]: writeTime('acl.policy.delete', 'deleting a policy'),
  [endpoints.aclRoleSet.name]: writeTime('acl.role.upsert', 'storing a role'),
  [endpoints.aclRoleDelete.name]: writeTime('acl.role.delete', 'deleting a role'),
  [endpoints.aclTokenSet.name]: writeTime('acl.token.upsert', 'storing a token'),
  [endpoints.aclTokenDelete.name]: writeTime('acl.token.delete', 'deleting a token'),
  [endpoints.aclTokenClone.name]: writeTime('acl.token.clone', 'cloning a token'),
  [endpoints.aclLogout.name]: writeTime('acl.logout', 'a logout'),
};

const readTime = (name: string, what: string) =>
  defineMetric('sample', name, 'ms', `Time that a server took to ${what}.`);

const READS: Readonly<Record<string, MetricDefinition<'sample'>>> = {
  [endpoints.configEntryGet.name]: readTime(
    'config_entry.get',
    'read a configuration entry, including any blocking',
  ),
  [endpoints.txnRead.name]: readTime('txn.read', 'run a read-only transaction'),
  [endpoints.preparedQueryExplain.name]: readTime('prepared-query.explain', 'explain a prepared query'),
  [endpoints.preparedQueryExecute.name]: readTime(
    'prepared-query.execute',
    'execute a prepared query in its own datacenter',
  ),
  [endpoints.preparedQueryExecuteRemote.name]: readTime(
    'prepared-query.execute_remote',
    'execute a prepared query for another datacenter',
  ),
};

const VERIFY_LEADER = defineMetric(
  'counter',
  'raft.verify_leader',
  'reads',
  'Reads for which a quorum was asked to confirm the leader.',
);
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
const CROSS_DATACENTER = defineMetric('counter', 'rpc.cross-dc', 'calls', 'RPCs for another datacenter.');
const CONNECTIONS = defineMetric(
  'counter',
  'rpc.accept_conn',
  'connections',
  'Connections to the RPC port that completed their handshake.',
);
const REFUSED_CONNECTIONS = defineMetric(
  'counter',
  'rpc.connection_limit.refused',
  'connections',
  'RPC connections closed at `limits.rpc_max_conns_per_client`.',
);
const RAFT_CONNECTIONS = defineMetric(
  'counter',
  'rpc.raft_handoff',
  'connections',
  'Raft connections admitted on the RPC port.',
);
const FSM_SNAPSHOT = defineMetric(
  'sample',
  'raft.fsm.snapshot',
  'ms',
  'Time to freeze the state for a Raft snapshot.',
);
const RESTORE_TIME = defineMetric(
  'gauge',
  'raft.fsm.lastRestoreDuration',
  'ms',
  'Time that the last load of a Raft snapshot took, at the start or from the leader. 0 if there was none.',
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
  const [writes, reads] = [samples(WRITES), samples(READS)];
  const configEntries = new Map(
    Object.keys(CONFIG_ENTRY_FIELDS).map((kind) => [kind, metrics.sample(named(CONFIG_ENTRY_TIME, kind))]),
  );
  const restoreTime = metrics.gauge(RESTORE_TIME);
  let restoreMs = 0;
  metrics.onCollect(() => restoreTime.set(restoreMs));
  return {
    raftApply: metrics.counter(RAFT_APPLY),
    commitTime: metrics.sample(COMMIT_TIME),
    fsmApply: metrics.sample(FSM_APPLY),
    rpcRequest: metrics.counter(REQUEST),
    rpcRequestError: metrics.counter(REQUEST_ERROR),
    rpcQuery: metrics.counter(QUERY),
    consistentRead: metrics.sample(CONSISTENT_READ),
    barrier: metrics.counter(BARRIER),
    verifyLeader: metrics.counter(VERIFY_LEADER),
    serviceQuery: serviceQueryCounter(metrics),
    roles: {
      leader: metrics.counter(ROLES.leader),
      candidate: metrics.counter(ROLES.candidate),
      follower: metrics.counter(ROLES.follower),
    },
    crossDatacenter: metrics.counter(CROSS_DATACENTER),
    connections: metrics.counter(CONNECTIONS),
    raftConnections: metrics.counter(RAFT_CONNECTIONS),
    refusedConnections: metrics.counter(REFUSED_CONNECTIONS),
    fsmSnapshot: metrics.sample(FSM_SNAPSHOT),
    restored(elapsedMs) {
      restoreMs = elapsedMs;
    },
    command: ({ entry, kind, table, type }) =>
      type.startsWith('config-entry-')
        ? configEntries.get(entry?.Kind ?? kind ?? '')
        : commands.get((type.startsWith('acl-') && table) || type),
    write: (endpoint) => writes.get(endpoint),
    read: (endpoint) => reads.get(endpoint),
  };
}
