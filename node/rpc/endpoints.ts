/** All RPC endpoint definitions, under Consul's names. */

import { KeyringEntry, RaftConfiguration } from '../../shared/model/agent.ts';
import { Usage } from '../../shared/model/api/operator-operations.ts';
import { AutopilotConfig, AutopilotSettings, ServerHealthReport } from '../../shared/model/autopilot.ts';
import {
  DeregisterRequest,
  HealthCheck,
  HealthEntry,
  type InstanceChanges,
  InstanceName,
  Node,
  NodeWithServiceList,
  NodeWithServices,
  RegisterRequest,
  Service,
  ServiceNode,
  SINCE_1_16,
} from '../../shared/model/catalog.ts';
import { CheckReport, CheckReportOutcome } from '../../shared/model/check-report.ts';
import { ClockList } from '../../shared/model/clocks.ts';
import { type ConfigEntry, ConfigEntryDefinition, GatewayService } from '../../shared/model/config-entry.ts';
import { CaConfiguration, CaConfigurationUpdate, CaRoots, SignedLeaf } from '../../shared/model/connect.ts';
import { ConsumerList } from '../../shared/model/consumers.ts';
import { Coordinate, DatacenterCoordinates, NodeCoordinate } from '../../shared/model/coordinate.ts';
import {
  AliasedInstance,
  FloatingCheckChange,
  FloatingDeregistration,
  FloatingMove,
  FloatingPlace,
  FloatingRegistration,
  FloatingResults,
  Holders,
  HostBoundService,
  LinkFinding,
  ListedPlace,
  NodeInventory,
  PlacedService,
  PlacementChanges,
} from '../../shared/model/floating.ts';
import { GatewayStatus } from '../../shared/model/gateway-status.ts';
import { HistoryPage, HistorySearch } from '../../shared/model/history.ts';
import { IdConflict } from '../../shared/model/id-conflicts.ts';
import { InstanceDefinition } from '../../shared/model/instance-definition.ts';
import { Intention } from '../../shared/model/intention.ts';
import { KvEntry } from '../../shared/model/kv.ts';
import { KvVersioning, KvVersions } from '../../shared/model/kv-versions.ts';
import { ClusterLoad } from '../../shared/model/load.ts';
import { GatewayCondition, MemberReport } from '../../shared/model/member-report.ts';
import { LedgerEntry, Migration, MigrationOutcome, MigrationUpdate } from '../../shared/model/migration.ts';
import {
  PreparedQuery,
  PreparedQueryDefinition,
  type QueryMatches,
  QueryService,
  RecordSelection,
} from '../../shared/model/prepared-query.ts';
import {
  anything,
  bool,
  bytes,
  choice,
  int,
  listOf,
  mapOf,
  optional,
  orNull,
  type Schema,
  type Static,
  struct,
  text,
  uint64,
  unionOf,
} from '../../shared/model/schema.ts';
import { ServiceUpdate } from '../../shared/model/service-patch.ts';
import { SESSION_FIELDS, Session } from '../../shared/model/session.ts';
import { TxnOp, type TxnOutcome } from '../../shared/model/txn.ts';
import { Lock, NodeInfo, Outage, Retirement, ServiceSummary } from '../../shared/model/ui.ts';
import { UndoItem, UndoQuery, UndoStatus } from '../../shared/model/undo.ts';
import { UnknownHealth } from '../../shared/model/unknown-health.ts';
import type { ResolvedToken } from '../acl/authorizer-cache.ts';
import { background, essential, followable, readEndpoint, writeEndpoint } from './endpoint.ts';
import {
  ExchangeRequest,
  ExchangeResponse,
  GatewayReport,
  RelayedHeartbeat,
  RelayedRecheck,
} from './floating-messages.ts';
import { ReplicaReport } from './replica-report.ts';
import {
  ListedInstance,
  RecentOutput,
  Selection,
  VirtualLookup,
  VirtualOutcome,
  VirtualWrite,
} from './virtual-agent-messages.ts';

export * from './acl-endpoints.ts';

/** A result with a static type but no runtime schema. */
const unchecked = <T>(): Schema<T> => anything() as Schema as Schema<T>;
/** The result of writes that only report success. */
const done = unchecked<true>();

/** List filters and ordering. Empty strings and maps mean unset. */
const modifiers = {
  filter: text("A filter expression over the endpoint's objects."),
  near: text('Node name to sort by distance from.'),
  nodeMeta: mapOf(text(), "Every pair must equal the node's meta."),
};
const ListModifiers = struct('', modifiers);
export type ListModifiers = Static<typeof ListModifiers>;
export const NO_MODIFIERS: ListModifiers = { filter: '', near: '', nodeMeta: {} };

const instanceArgs = {
  ...modifiers,
  service: text('Service name, case-insensitive.'),
  tags: listOf(text(), 'Required tags, case-insensitive.'),
};

const ServiceArgs = struct('', {
  ...instanceArgs,
  kind: choice('connect: proxies and native instances for the service.', 'service', 'connect'),
  passingOnly: optional(bool('Only instances whose checks all pass.', { level: 11 })),
});
export type ServiceArgs = Static<typeof ServiceArgs>;

const HealthServiceArgs = struct('', {
  ...instanceArgs,
  kind: choice('ingress: gateways that expose the service.', 'service', 'connect', 'ingress'),
  passingOnly: bool('Only instances whose checks all pass.'),
});
export type HealthServiceArgs = Static<typeof HealthServiceArgs>;

const nodeArgs = {
  node: text('Node name (case-insensitive), or where Consul allows it a unique ID prefix.'),
  filter: modifiers.filter,
};

const changesArgs = { kind: choice('', 'service'), since: int() };
/** The result of a list endpoint as the changes after the index `since`, or in full if they are unknown. */
const changesOf = <Entry>(entry: Schema<Entry>): Schema<InstanceChanges<Entry>> =>
  struct('', { Since: int(), Visibility: text(), Changed: listOf(InstanceName), Nodes: listOf(entry) });

export const catalogListNodes = followable(readEndpoint('Catalog.ListNodes', ListModifiers, listOf(Node)));
export const catalogListServices = followable(
  readEndpoint(
    'Catalog.ListServices',
    {
      nodeMeta: modifiers.nodeMeta,
      filter: text('A filter expression over instances in the form of `Catalog.ServiceNodes`.', SINCE_1_16),
    },
    mapOf(listOf(text())),
  ),
);
export const catalogServiceNodes = followable(
  readEndpoint('Catalog.ServiceNodes', ServiceArgs, listOf(ServiceNode)),
);
export const catalogServiceChanges = readEndpoint(
  'Catalog.ServiceChanges',
  { ...ServiceArgs.fields, ...changesArgs },
  changesOf(ServiceNode),
);
/** null when the node is unknown. */
export const catalogNodeServices = followable(
  readEndpoint('Catalog.NodeServices', nodeArgs, orNull(NodeWithServices)),
);
export const catalogNodeServiceList = readEndpoint('Catalog.NodeServiceList', nodeArgs, NodeWithServiceList);
/** Never blocks and needs no leader. */
export const catalogListDatacenters = readEndpoint('Catalog.ListDatacenters', {}, listOf(text()));
export const catalogRegister = writeEndpoint('Catalog.Register', RegisterRequest, done);
export const catalogDeregister = writeEndpoint('Catalog.Deregister', DeregisterRequest, done);
/** Used when a service's token is denied. Unlike a registration, it cannot recreate an instance that was just removed. */
export const catalogReportChecks = essential(
  writeEndpoint('Catalog.ReportChecks', CheckReport, CheckReportOutcome),
);

export const healthNodeChecks = readEndpoint('Health.NodeChecks', nodeArgs, listOf(HealthCheck));
export const healthServiceChecks = readEndpoint(
  'Health.ServiceChecks',
  { ...modifiers, service: text() },
  listOf(HealthCheck),
);
export const healthChecksInState = readEndpoint(
  'Health.ChecksInState',
  { ...modifiers, state: text() },
  listOf(HealthCheck),
);
export const healthServiceNodes = followable(
  readEndpoint('Health.ServiceNodes', HealthServiceArgs, listOf(HealthEntry)),
);
export const healthServiceChanges = readEndpoint(
  'Health.ServiceChanges',
  { ...HealthServiceArgs.fields, ...changesArgs },
  changesOf(HealthEntry),
);

/** `[]` when the key is missing, else one entry. */
export const kvGet = readEndpoint('KVS.Get', { key: text() }, listOf(KvEntry));
export const kvList = readEndpoint('KVS.List', { prefix: text() }, listOf(KvEntry));
export const kvListKeys = readEndpoint('KVS.ListKeys', { prefix: text(), separator: text() }, listOf(text()));
const KvApplyArgs = struct('', {
  verb: choice('', 'set', 'cas', 'lock', 'unlock', 'delete', 'delete-cas', 'delete-tree'),
  key: text('Key, or prefix for `delete-tree`.'),
  value: bytes('Empty for deletes.'),
  flags: uint64(),
  index: uint64('For `cas` and `delete-cas`.'),
  session: text('For `lock` and `unlock`.'),
});
export type KvApplyArgs = Static<typeof KvApplyArgs>;
export type KvVerb = KvApplyArgs['verb'];
/** Whether the write took effect: false when a cas or lock lost. */
export const kvApply = writeEndpoint('KVS.Apply', KvApplyArgs, bool());

export const kvVersioningList = readEndpoint('KVVersions.ListPrefixes', {}, listOf(KvVersioning));
export const kvVersioningEnable = writeEndpoint(
  'KVVersions.Enable',
  { prefix: text(), maxBytes: orNull(int('null keeps the current budget, or sets the default.')) },
  bool(),
);
export const kvVersioningDisable = writeEndpoint('KVVersions.Disable', { prefix: text() }, bool());
export const kvVersionsGet = readEndpoint('KVVersions.Get', { key: text() }, KvVersions);
export const kvDeletedKeys = readEndpoint('KVVersions.ListDeleted', { prefix: text() }, listOf(text()));
/** The number of removed versions. */
export const kvVersionsPurge = writeEndpoint('KVVersions.Purge', { key: text(), isPrefix: bool() }, int());
export const kvRollback = writeEndpoint(
  'KVVersions.Rollback',
  { key: text(), version: int('0 is the previous version.'), cas: orNull(int()) },
  choice('', 'restored', 'conflict', 'missing'),
);

export const migrationGet = readEndpoint('Migration.Get', {}, Migration);
export const migrationLedger = readEndpoint('Migration.Ledger', {}, listOf(LedgerEntry));
export const migrationUpdate = writeEndpoint('Migration.Update', MigrationUpdate, MigrationOutcome);

const SessionCreateArgs = struct('', {
  ...SESSION_FIELDS,
  Floating: optional(bool('A cluster-scoped session, created through a gateway without a node.')),
});
export type SessionCreateArgs = Static<typeof SessionCreateArgs>;
/** The new session's ID. */
export const sessionCreate = writeEndpoint('Session.Create', SessionCreateArgs, text());
export const sessionDestroy = writeEndpoint('Session.Destroy', { id: text() }, done);
/** `[]` when unknown. Leader only, restarts the TTL; nothing is logged. */
export const sessionRenew = essential(writeEndpoint('Session.Renew', { id: text() }, listOf(Session)));
export const sessionGet = readEndpoint('Session.Get', { id: text() }, listOf(Session));
export const sessionList = readEndpoint('Session.List', {}, listOf(Session));
export const sessionNodeSessions = readEndpoint('Session.NodeSessions', { node: text() }, listOf(Session));

/** The leader's RPC address, or '' if there is none. Served locally by any server. */
export const statusLeader = background(readEndpoint('Status.Leader', {}, text()));
export const statusReplica = background(readEndpoint('Status.Replica', {}, ReplicaReport));
export const statusPeers = background(readEndpoint('Status.Peers', {}, listOf(text())));

export const operatorUsage = readEndpoint('Operator.Usage', {}, Usage);

export const operatorRaftConfiguration = readEndpoint('Operator.RaftGetConfiguration', {}, RaftConfiguration);
/** Exactly one of `id` and `address` must be set. */
export const operatorRaftRemovePeer = writeEndpoint(
  'Operator.RaftRemovePeer',
  { id: text(), address: text() },
  done,
);
/** Transfers to the server with this ID or, for '', to the most up-to-date voter. */
export const operatorTransferLeader = writeEndpoint('Operator.TransferLeader', { id: text() }, done);
export const operatorAutopilotGet = readEndpoint('Operator.AutopilotGetConfiguration', {}, AutopilotConfig);
/** If `cas` is set, it must match the current ModifyIndex. Returns whether the settings were stored. */
export const operatorAutopilotSet = writeEndpoint(
  'Operator.AutopilotSetConfiguration',
  { settings: AutopilotSettings, cas: optional(uint64()) },
  bool(),
);
export const operatorServerHealth = readEndpoint('Operator.ServerHealth', {}, ServerHealthReport);

export const coordinateListNodes = readEndpoint('Coordinate.ListNodes', {}, listOf(NodeCoordinate));
/** `[]` when the node is unknown or has none. */
export const coordinateNode = readEndpoint('Coordinate.Node', { node: text() }, listOf(NodeCoordinate));
/** The WAN coordinates of the servers in all datacenters. */
export const coordinateListDatacenters = readEndpoint(
  'Coordinate.ListDatacenters',
  {},
  listOf(DatacenterCoordinates),
);
export const coordinateUpdate = background(
  writeEndpoint('Coordinate.Update', { node: text(), coordinate: Coordinate }, done),
);

const ConfigEntryApplyArgs = unionOf(
  '',
  struct('', { op: choice('', 'upsert'), entry: ConfigEntryDefinition }),
  struct('', {
    op: choice('', 'cas'),
    entry: ConfigEntryDefinition,
    index: uint64('Only while the entry has this ModifyIndex; 0: only when there is none.'),
  }),
  struct('', {
    op: choice('', 'delete'),
    kind: text(),
    name: text(),
    index: optional(uint64('Only while the entry has this ModifyIndex.')),
  }),
);
export type ConfigEntryApplyArgs = Static<typeof ConfigEntryApplyArgs>;
/** Whether it took effect: false when a cas lost. */
export const configEntryApply = writeEndpoint('ConfigEntry.Apply', ConfigEntryApplyArgs, bool());
/** Returns null if the entry does not exist. Names are case-insensitive. */
export const configEntryGet = readEndpoint(
  'ConfigEntry.Get',
  { kind: text(), name: text() },
  unchecked<ConfigEntry | null>(),
);
/** Ordered by name. An empty kind returns no entries. */
export const configEntryList = readEndpoint(
  'ConfigEntry.List',
  { kind: text(), filter: text('', SINCE_1_16) },
  unchecked<ConfigEntry[]>(),
);
/** Every entry that secondary datacenters copy. */
export const configEntryReplicated = readEndpoint(
  'ConfigEntry.Replicated',
  {},
  unchecked<ConfigEntry[]>(),
  11,
);
/** The datacenter that applies writes of this entry. */
export const configEntryHome = readEndpoint('ConfigEntry.Home', { kind: text(), name: text() }, text(), 11);

export const connectCaRoots = followable(readEndpoint('ConnectCA.Roots', {}, CaRoots));
/** Returns null until the CA exists. */
export const connectCaConfiguration = readEndpoint('ConnectCA.ConfigurationGet', {}, orNull(CaConfiguration));
export const connectCaConfigure = writeEndpoint('ConnectCA.ConfigurationSet', CaConfigurationUpdate, bool());
export const connectCaSign = writeEndpoint(
  'ConnectCA.Sign',
  { service: text(), publicKey: bytes('SubjectPublicKeyInfo.') },
  SignedLeaf,
);
/** The intentions that apply to a destination, highest precedence first. */
export const intentionMatch = followable(
  readEndpoint('Intention.Match', { destination: text() }, listOf(Intention)),
);

/** A client agent's certificate request. */
export const SigningRequest = struct('', {
  node: text(),
  datacenter: text(),
  publicKey: bytes('SubjectPublicKeyInfo.'),
  dnsNames: listOf(text()),
  ipAddresses: listOf(text()),
});
export type SigningRequest = Static<typeof SigningRequest>;
/** The issued certificate and the settings for verifying servers. Certificates are PEM. */
const SignedAgent = struct('', { cert: text(), authorities: listOf(text()), verifyServerHostname: bool() });
export type SignedAgent = Static<typeof SignedAgent>;
/** Served by any server in the agent's datacenter, even to clients without a certificate. */
export const autoEncryptSign = writeEndpoint('AutoEncrypt.Sign', SigningRequest, SignedAgent);

/** null when the gateway exposes nothing or is unknown. Ordered by service name. */
export const catalogGatewayServices = readEndpoint(
  'Catalog.GatewayServices',
  { gateway: text() },
  orNull(listOf(GatewayService)),
);
/** Instances of the services that a gateway exposes. */
export const internalGatewayServiceDump = readEndpoint(
  'Internal.GatewayServiceDump',
  { gateway: text() },
  listOf(HealthEntry),
);
/** `Internal.GatewayServiceDump`, summarized by service. */
export const internalGatewayServiceSummary = readEndpoint(
  'Internal.GatewayServiceSummary',
  { gateway: text() },
  listOf(ServiceSummary),
);

/** Every instance with node and checks, ordered by node and service ID. */
export const internalServiceDump = readEndpoint(
  'Internal.ServiceDump',
  { filter: modifiers.filter },
  listOf(HealthEntry),
);
/** All keys locked by sessions. */
export const internalLocks = readEndpoint('Internal.Locks', {}, listOf(Lock));
export const internalOutages = readEndpoint('Internal.Outages', {}, listOf(Outage));
export const internalRetirements = readEndpoint('Internal.Retirements', {}, listOf(Retirement));
export const internalUnknownHealth = readEndpoint('Internal.UnknownHealth', {}, listOf(UnknownHealth));
/** `Internal.ServiceDump` summarized by service and ordered by name. The filter applies to its entries. */
export const internalServiceSummary = readEndpoint(
  'Internal.ServiceSummary',
  { filter: modifiers.filter },
  listOf(ServiceSummary),
);
/** Every node, ordered by name. */
export const internalNodeDump = readEndpoint(
  'Internal.NodeDump',
  { filter: modifiers.filter },
  listOf(NodeInfo),
);
/** `[]` when the node is unknown, else one. */
export const internalNodeInfo = readEndpoint('Internal.NodeInfo', { node: text() }, listOf(NodeInfo));
/** The name of the first service instance with exactly this address of its own, '' when there is none. */
export const catalogServiceAtAddress = followable(
  readEndpoint('Catalog.ServiceAtAddress', { address: text() }, text()),
);

/** History entries, newest first. */
export const historySearch = readEndpoint('History.Search', HistorySearch, HistoryPage);
export const undoList = readEndpoint('Undo.List', UndoQuery, listOf(UndoItem));
export const undoStatusGet = readEndpoint('Undo.Status', { sinceMs: int() }, UndoStatus);

/** Adds to the leader's memory. Only a change of a gateway's presence is logged. */
export const memberReport = background(
  essential(
    writeEndpoint('Members.Report', { source: choice('', 'agent', 'gateway'), report: MemberReport }, done),
  ),
);
export const memberConditions = readEndpoint('Members.Conditions', {}, listOf(GatewayCondition));
/** An empty `service` lists the dependencies of all services. */
export const consumersList = readEndpoint(
  'Consumers.List',
  { service: text(), missing: optional(bool('Only names without an instance.')) },
  ConsumerList,
);
export const operatorLoad = readEndpoint('Operator.Load', {}, ClusterLoad);

/** The placements assigned to a node, ordered by service ID. */
export const floatingOnNode = background(
  readEndpoint('Floating.OnNode', { node: text() }, listOf(ListedPlace)),
);
/** The placements that a node has gained, or that have changed, after the index `since`. */
export const floatingChanges = background(
  readEndpoint('Floating.Changes', { node: text(), since: int() }, PlacementChanges),
);
/** Null if the node is not in the catalog. */
export const floatingInventory = background(
  readEndpoint('Floating.Inventory', { node: text() }, orNull(NodeInventory)),
);
/** The full definitions of the requested services that are placed on the node. */
export const floatingGet = background(
  essential(readEndpoint('Floating.Get', { node: text(), ids: listOf(text()) }, listOf(PlacedService))),
);
/** The nodes that have a service or check with this ID, floating or not. */
export const catalogHolders = essential(
  readEndpoint('Catalog.Holders', { kind: choice('', 'service', 'check'), id: text() }, Holders),
);
/** Up to two instances that an alias check may mean. Null unless the check is placed on the node. */
export const floatingAliased = readEndpoint(
  'Floating.Aliased',
  { node: text(), service: text(), check: text() },
  orNull(listOf(AliasedInstance)),
);
/** The presence of `memberReport`, from `force-leave -gateway`. */
export const gatewayStatus = background(essential(writeEndpoint('Gateway.Status', GatewayStatus, done)));
export const operatorClocks = readEndpoint('Operator.Clocks', {}, ClockList);
export const floatingHostBound = readEndpoint('Floating.HostBound', {}, listOf(HostBoundService));
/** Instances with their definitions. An empty `id` or `name` matches all. */
export const catalogDefinitions = readEndpoint(
  'Catalog.Definitions',
  { id: text(), name: text(), isMistaken: optional(bool('Only those with mistakes.')) },
  listOf(InstanceDefinition),
);
export const floatingList = readEndpoint('Floating.List', {}, listOf(FloatingPlace));
/** Returns the service with its current placement. */
export const floatingRegister = writeEndpoint('Floating.Register', FloatingRegistration, PlacedService);
export const floatingChecks = writeEndpoint('Floating.Checks', FloatingCheckChange, PlacedService);
export const floatingPatch = writeEndpoint(
  'Floating.Patch',
  ServiceUpdate,
  int('The new generation, or 0 for an unknown ID.'),
);
/** Whether each result was applied. */
export const floatingResults = background(
  essential(writeEndpoint('Floating.Results', FloatingResults, listOf(bool()))),
);
/** Used by the leader. Returns the IDs of the moved services. */
export const floatingAssign = writeEndpoint(
  'Floating.Assign',
  { moves: listOf(FloatingMove) },
  listOf(text()),
);
/** Index of the change; 0 when there is no such placement. */
export const floatingDeregister = writeEndpoint('Floating.Deregister', FloatingDeregistration, int());
/** An agent's long poll at the leader. Nothing is logged. */
export const floatingExchange = background(
  essential(writeEndpoint('Floating.Exchange', ExchangeRequest, ExchangeResponse)),
);
/** False if no floating service has the check. Nothing is logged. */
export const floatingHeartbeat = essential(writeEndpoint('Floating.Heartbeat', RelayedHeartbeat, bool()));
/** False if there is no such floating service. Nothing is logged. */
export const floatingRecheck = essential(writeEndpoint('Floating.Recheck', RelayedRecheck, bool()));
/** Tells the leader that a gateway has listed the pool at this node. Nothing is logged. */
export const floatingGateway = background(
  essential(writeEndpoint('Floating.Gateway', { node: text(), report: GatewayReport }, done)),
);
/** Moves a node's services to other agents, as far as possible. */
export const floatingDrain = writeEndpoint('Floating.Drain', { node: text() }, done);
/** Moves a stopping node's services, except the pinned ones. */
export const floatingHandOver = writeEndpoint('Floating.HandOver', { node: text() }, done);
/** Moves a service away from an agent that has an own one with its ID. False if no other agent can take it. */
export const floatingDecline = background(writeEndpoint('Floating.Decline', FloatingPlace, bool(), 11));
export const floatingFindings = readEndpoint('Floating.Findings', {}, listOf(LinkFinding));

/** Resolves a write by ID. Logs it, unless a live agent has the instance. */
export const virtualAgentWrite = writeEndpoint('VirtualAgent.Write', VirtualWrite, VirtualOutcome, 11);
/** Resolves the ID of a heartbeat or read. */
export const virtualAgentLocate = essential(
  readEndpoint('VirtualAgent.Locate', VirtualLookup, VirtualOutcome, 11),
);
const { pool } = Selection.fields;
export const virtualAgentServices = readEndpoint('VirtualAgent.Services', { pool }, listOf(Service), 11);
export const virtualAgentChecks = readEndpoint('VirtualAgent.Checks', { pool }, listOf(HealthCheck), 11);
export const virtualAgentInstances = readEndpoint(
  'VirtualAgent.Instances',
  { pool, service: text() },
  listOf(ListedInstance),
  11,
);
export const virtualAgentFloating = readEndpoint(
  'VirtualAgent.Floating',
  { id: text() },
  orNull(ListedInstance),
  11,
);
export const virtualAgentConflicts = readEndpoint('VirtualAgent.Conflicts', {}, listOf(IdConflict), 11);
export const virtualAgentOutputs = readEndpoint('VirtualAgent.Outputs', {}, listOf(RecentOutput), 11);
/** The agents that have a service of their own with this ID, or with any if it is empty. */
export const virtualAgentOwners = readEndpoint('VirtualAgent.Owners', { id: text() }, listOf(text()), 11);

/** Broadcasts a user event from the receiving server. */
export const internalEventFire = writeEndpoint(
  'Internal.EventFire',
  { name: text(), payload: bytes('The whole encoded event.') },
  done,
);

const KeyringArgs = struct('', {
  operation: choice('', 'list', 'install', 'use', 'remove'),
  key: text('Base64; empty for `list`.'),
  relayFactor: int('', { min: 0, max: 5 }),
});
export type KeyringArgs = Static<typeof KeyringArgs>;

const { Segment: _, ...keyring } = KeyringEntry.fields;
const KeyringResult = struct('The response of one gossip pool.', {
  ...keyring,
  Messages: mapOf(text(), 'By node.'),
  Error: text('Empty on success.'),
});
export type KeyringResult = Static<typeof KeyringResult>;
/** Runs a keyring operation on the receiving server's LAN pool. */
export const internalKeyringOperation = writeEndpoint(
  'Internal.KeyringOperation',
  KeyringArgs,
  KeyringResult,
);
/** Runs a client agent's keyring operation on one pool of the receiving server. Empty if it has no WAN pool. */
export const internalKeyringRelay = writeEndpoint(
  'Internal.KeyringRelay',
  struct('', { ...KeyringArgs.fields, pool: choice('', 'lan', 'wan') }),
  listOf(KeyringResult),
);

const QueryApplyArgs = unionOf(
  '',
  struct('', {
    op: choice('`create` requires an empty ID unless `keepsId` is set.', 'create', 'update'),
    query: PreparedQueryDefinition,
    keepsId: optional(bool()),
    cas: optional(int('The `ModifyIndex` that an update expects.')),
  }),
  struct('', { op: choice('', 'delete'), id: text() }),
);
export type QueryApplyArgs = Static<typeof QueryApplyArgs>;
/** Returns the query's ID. Names and IDs are case-insensitive. */
export const preparedQueryApply = writeEndpoint('PreparedQuery.Apply', QueryApplyArgs, text());
/** One query in a list. Fails with `not-found` when it is unknown. */
export const preparedQueryGet = readEndpoint('PreparedQuery.Get', { id: text() }, listOf(PreparedQuery));
/** Ordered by ID. */
export const preparedQueryList = readEndpoint('PreparedQuery.List', {}, listOf(PreparedQuery));
/** Resolves a name or ID to a query and renders its template. Fails with `not-found`. */
export const preparedQueryExplain = readEndpoint('PreparedQuery.Explain', { query: text() }, PreparedQuery);
const records = optional(
  struct('Returns only the instances for one DNS answer.', {
    selection: RecordSelection,
    datacenter: text(),
  }),
);
/** One datacenter's part of an execution, see `executeQuery`. Fails with `not-found`. */
export const preparedQueryExecute = readEndpoint(
  'PreparedQuery.Execute',
  {
    query: text('Name or ID.'),
    connect: bool('Look for mesh proxies even if the query does not say so.'),
    near: text('Overrides the `Near` of the query: a node name, `_ip` or empty.'),
    agentNode: text('The node that `_agent` resolves to.'),
    sourceAddress: text('The address that `_ip` resolves to. Empty if unknown or not yet needed.'),
    records,
  },
  unchecked<QueryMatches>(),
);
/** Executes a query that another datacenter has already resolved. */
export const preparedQueryExecuteRemote = readEndpoint(
  'PreparedQuery.ExecuteRemote',
  { service: QueryService, dns: PreparedQuery.fields.DNS, connect: bool(), records },
  unchecked<QueryMatches>(),
);

/** Atomic: all operations take effect at one index, or none does. Failed operations are part of the result. */
export const txnApply = writeEndpoint('Txn.Apply', { ops: listOf(TxnOp) }, unchecked<TxnOutcome>());
/** A read-only transaction. */
export const txnRead = readEndpoint('Txn.Read', { ops: listOf(TxnOp) }, unchecked<TxnOutcome>());

/**
 * Resolves a secret to its policies, or to null if this datacenter has no such token. The secret itself
 * authorizes the request.
 */
export const aclTokenResolve = background(
  essential(readEndpoint('ACL.TokenResolve', { secret: text() }, unchecked<ResolvedToken | null>())),
);

/** Opens a session for idempotent writes and returns its ID. */
export const writeSessionOpen = essential(writeEndpoint('WriteSession.Open', {}, text()));
