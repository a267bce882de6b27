/** Wires together a server's state store, Raft, read and write paths and leader tasks. Opens no sockets. */

import { repeat, type Timer } from '../../shared/env.ts';
import { noClusterLeader } from '../../shared/errors.ts';
import { logRetried } from '../../shared/failure-log.ts';
import type { AutopilotSettings } from '../../shared/model/autopilot.ts';
import { AgentTokens } from '../acl/agent-tokens.ts';
import { AuthorizerCache } from '../acl/authorizer-cache.ts';
import { ALLOW_ALL_RESOLVER, type CallerResolver } from '../acl/caller-resolver.ts';
import { aclSettingsOf } from '../acl/explain.ts';
import { initialTokens } from '../acl/initial-tokens.ts';
import { createRemoteTokens, createUnreplicatedTokens } from '../acl/remote-tokens.ts';
import type { RaftEvent, RaftNode, RaftRole, StateMachine } from '../raft/types.ts';
import type { Backend } from '../rpc/backend.ts';
import type { ConnectionPool } from '../rpc/connection-pool.ts';
import { autoEncryptSign, virtualAgentWrite } from '../rpc/endpoints.ts';
import { requestOf } from '../rpc/messages.ts';
import { tokenLookup } from '../rpc/token-lookup.ts';
import { ancestorsOf } from '../state/cluster/ancestors.ts';
import { autopilotConfig } from '../state/cluster/autopilot.ts';
import { clusterIdentity } from '../state/cluster/cluster-identity.ts';
import { Store } from '../state/store.ts';
import { tableIndex } from '../state/table-indexes.ts';
import { topic } from '../state/topics.ts';
import { Guard } from './access/guard.ts';
import { type LeaderTokensOptions, resolveAtLeader } from './access/leader-tokens.ts';
import { StoredTokens } from './access/stored-tokens.ts';
import { aclOperations } from './acl-operations.ts';
import { signAgent } from './agent-certificates.ts';
import { type ConnectCa, caOperations, maintainCa } from './connect-ca.ts';
import { Datacenters } from './datacenters.ts';
import { READ_HANDLERS, WRITE_HANDLERS } from './endpoints/all.ts';
import { setAutopilot } from './endpoints/autopilot.ts';
import type { AnyReadHandler } from './handlers.ts';
import { createHomeRouter } from './home-routing.ts';
import { DepartedLeader } from './leader/departed-leader.ts';
import type { LeaderContext, LocalState } from './leader/leader-context.ts';
import { LeaderDuties } from './leader/leader-duties.ts';
import { registerLeaderMetrics } from './leader/leader-metrics.ts';
import { Leadership } from './leadership.ts';
import { LevelGate } from './level-gate.ts';
import { leading, localOperations, localReads, operation, type ServerOperation } from './local-endpoints.ts';
import { LockDelayTimers } from './lock-delay-timers.ts';
import type { ServerOptions } from './options.ts';
import { ReadCache } from './reads/read-cache.ts';
import { ReadPath } from './reads/read-path.ts';
import { createReplicas, type Replicas } from './replicas/replicas.ts';
import { Routing } from './routing.ts';
import { collectServerGauges } from './server-gauges.ts';
import { createServerMetrics, type ServerMetrics } from './server-metrics.ts';
import { type BackupMonitor, monitorBackups } from './snapshot/backup-monitor.ts';
import { RestoreRun } from './snapshot/restore-run.ts';
import { SnapshotPath } from './snapshot/snapshot-path.ts';
import { Agents } from './virtual-agent/agents.ts';
import { ConflictLog } from './virtual-agent/conflict-log.ts';
import { virtualAgentReads } from './virtual-agent/reads.ts';
import { type VirtualAgentParts, virtualAgentOperation } from './virtual-agent/writes.ts';
import { collectWanGauges } from './wan-gauges.ts';
import { createStateMachine } from './writes/fsm.ts';
import { StorageQuota } from './writes/storage-quota.ts';
import { reportUnmovedKeys } from './writes/unmoved-keys.ts';
import { WritePath } from './writes/write-path.ts';

/** Also delays the creation of the CA, which takes about 250 ms of CPU, until the agent has started. */
const CA_MAINTENANCE_MS = 1000;
const RECONCILE_INTERVAL_MS = 60_000;
const STANDBY_CONNECT_MS = 5000;

/** Invariant: `#duties` exist exactly while this server leads, one set per term. */
export class ServerCore {
  readonly raft: RaftNode;
  readonly leadership: Leadership;
  readonly levels: LevelGate;
  readonly reads: ReadPath;
  readonly writes: WritePath;
  readonly quota: StorageQuota;
  readonly datacenters: Datacenters;
  readonly snapshots: SnapshotPath;
  readonly backups: BackupMonitor;
  readonly metrics: ServerMetrics;
  readonly #store = new Store();
  readonly #readCache: ReadCache;
  readonly #replicas: Replicas;
  readonly #restoreRun: RestoreRun;
  readonly #options: ServerOptions;
  readonly #tokens: AgentTokens;
  readonly #readHandlers: ReadonlyMap<string, AnyReadHandler>;
  readonly #pool: ConnectionPool;
  readonly #departed: DepartedLeader;
  readonly #guard: Guard | undefined;
  readonly #unsubscribe: readonly (() => void)[];
  readonly lockDelays: LockDelayTimers;
  #duties: LeaderDuties | undefined;
  readonly #ca: ConnectCa;
  #caMaintenance: Timer | undefined;
  #dutiesTerm = -1;
  #role: RaftRole | undefined;
  #sharedCheckIndex = 0;

  /** @param createRaft makes the Raft node over the given state machine */
  constructor(options: ServerOptions, pool: ConnectionPool, createRaft: (machine: StateMachine) => RaftNode) {
    const { datacenter, env, lan, nodeName, rpcHoldTimeoutMs: holdMs, sessionTtlMinMs, wan } = options;
    this.#options = options;
    this.#tokens = options.agentTokens ?? new AgentTokens(options.acl.tokens);
    this.#pool = pool;
    const store = this.#store;
    this.lockDelays = new LockDelayTimers(store, env.clock);
    const metrics = createServerMetrics(options.metrics);
    this.metrics = metrics;
    registerLeaderMetrics(options.metrics);
    const scheduler = options.callerTable?.scheduler;
    const readCache = new ReadCache(store, env, undefined, scheduler);
    this.#readCache = readCache;
    this.#replicas = createReplicas(options, store, pool, () => this.raft);
    const { checkpoints, clockGuard, ownReport } = this.#replicas;
    const raft = createRaft(
      createStateMachine(store, { clock: env.clock, log: options.log, metrics, checkpoints }),
    );
    this.raft = raft;
    const leadership = new Leadership(raft, env);
    this.leadership = leadership;
    const datacenters = new Datacenters(datacenter, lan, wan, env);
    this.datacenters = datacenters;
    const levels = new LevelGate({
      nodeId: options.nodeId,
      raft,
      tables: () => store.tables,
      servers: () => datacenters.localServers(),
    });
    this.levels = levels;
    const routing = new Routing({
      datacenter,
      leadership,
      datacenters,
      pool,
      env,
      holdMs,
      scheduler,
      crossDatacenter: metrics.crossDatacenter,
    });
    const local = {
      datacenter,
      primaryDatacenter: options.primaryDatacenter,
      aclSettings: aclSettingsOf(options),
      raft,
      lan,
      wan,
      datacenters,
      ownReport,
      tables: () => store.tables,
      duties: () => this.#duties,
    };
    const context = {
      env,
      datacenter,
      nodeName,
      sessionTtlMinMs,
      clockGuard,
      lockDelays: this.lockDelays,
      floatingHosts: options.floatingHosts,
      extendedMetaKeys: options.extendedMetaKeys,
    };
    const virtualAgent: VirtualAgentParts = {
      context,
      agents: new Agents(lan),
      conflicts: new ConflictLog(env.clock, options.log.named('virtual_agent')),
      sidecarPorts: { min: options.ports.sidecarMin, max: options.ports.sidecarMax },
      tables: local.tables,
      floating: () => leading(local.duties).floating,
      authorize: (name, args, caller) => this.#guard?.authorize(name, args, caller),
      onApplied: () => this.#duties?.applied(virtualAgentWrite.name, {}, undefined),
    };
    const liveReads = byName([...localReads(local), ...virtualAgentReads(virtualAgent)], (read) => read.name);
    // Live reads take precedence over state store handlers.
    const stored = READ_HANDLERS.filter(({ endpoint }) => !liveReads.has(endpoint.name));
    this.#readHandlers = byName(
      stored.map((handler) => gated(handler, levels)),
      ({ endpoint }) => endpoint.name,
    );
    const guard = options.acl.enabled ? this.#createGuard() : undefined;
    this.#guard = guard;
    const homeRouter = createHomeRouter(options, () => store.tables);
    const shared = { routing, leadership, raft, env, metrics, guard, homeRouter };
    this.reads = new ReadPath({
      ...shared,
      readCache,
      handlers: this.#readHandlers,
      liveReads,
      scheduler,
    });
    const quota = new StorageQuota({
      ...options,
      store,
      maxBytes: options.stateMaxBytes,
      clock: env.clock,
    });
    this.quota = quota;
    this.#ca = {
      ...options,
      clockGuard,
      tables: () => store.tables,
      propose: (command, by) => this.writes.propose(command, by),
    };
    this.writes = new WritePath({
      quota,
      ...shared,
      holdMs,
      store,
      levels,
      context,
      handlers: byName(WRITE_HANDLERS, ({ endpoint }) => endpoint.name),
      operations: byName(
        [
          ...localOperations(local),
          virtualAgentOperation(virtualAgent),
          ...this.#signing(),
          ...caOperations(this.#ca),
          ...aclOperations({
            ...options,
            tables: () => store.tables,
            propose: (command) => this.writes.propose(command),
            onIssued: (token) => this.#duties?.issuedWithTtl(token),
          }),
        ],
        (operation) => operation.name,
      ),
      onResult: reportUnmovedKeys(store, env.clock, options.metrics),
      onApplied: (name, args, result) => this.#duties?.applied(name, args, result),
    });
    this.#restoreRun = new RestoreRun({
      maxValueBytes: Math.max(options.kvMaxValueSize, options.txnMaxReqLen),
      levels,
      env,
      log: options.log.named('snapshot'),
      propose: (command) => this.writes.propose(command),
      restored: async () => this.#duties?.stateReplaced(),
      tables: () => store.tables,
      initialTokens: () =>
        options.acl.enabled && options.datacenter === options.primaryDatacenter
          ? initialTokens(this.#tokens.initial)
          : [],
    });
    this.snapshots = new SnapshotPath({ ...shared, pool, store, restoreRun: this.#restoreRun });
    this.backups = monitorBackups(
      options,
      () => leadership.isLeader,
      // The state lacks a recovery until the leader has committed it.
      () => options.cluster?.raftIdentity ?? clusterIdentity(store.tables),
    );
    if (options.wan !== undefined) collectWanGauges(options.metrics, options.wan, datacenter);
    collectServerGauges(options.metrics, {
      datacenter,
      clock: env.clock,
      raft,
      readCache,
      store,
      lan,
      duties: () => this.#duties,
    });
    // Only the leader is sure to have applied a restore.
    if (options.cluster !== undefined)
      options.cluster.ancestors = () => (this.leadership.isReady ? ancestorsOf(store.tables) : undefined);
    this.#departed = new DepartedLeader(env.clock);
    const standby = repeat(env.clock, STANDBY_CONNECT_MS, () => this.#connectToVoters());
    this.#unsubscribe = [
      () => standby.cancel(),
      this.backups.stop,
      store.watches.watch([topic.identity], () => {
        const identity = clusterIdentity(store.tables);
        if (identity !== undefined) options.cluster?.applied(identity);
      }),
      store.watches.watch([topic.heartbeatRoutes], () => {
        this.#sharedCheckIndex = tableIndex(store.tables, 'checks', 'services');
      }),
      raft.subscribe((event) => this.#onRaft(event)),
      lan.subscribe((event) => this.#departed.onGossip(event)),
      lan.subscribe(() => virtualAgent.agents.changed()),
    ];
  }

  /** See `SHARED_CHECK_HEADER`. */
  get sharedCheckIndex(): number | undefined {
    return this.leadership.isReady ? this.#sharedCheckIndex : undefined;
  }

  /** Resolves token secrets to callers. */
  get callers(): CallerResolver {
    return this.#guard?.callers ?? ALLOW_ALL_RESOLVER;
  }

  close(): void {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    this.#endDuties();
    this.leadership.close();
    this.#readCache.close();
    this.#replicas.checkpoints.forget();
  }

  #createGuard(): Guard {
    const { acl, datacenter, env, log, metrics, nodeName, primaryDatacenter } = this.#options;
    const authorizers = new AuthorizerCache(datacenter, acl.defaultPolicy);
    const fromPrimary = acl.enableTokenReplication ? createUnreplicatedTokens : createRemoteTokens;
    const fetchToken = tokenLookup({ read: this.#read }, { datacenter, primaryDatacenter, log });
    const admitsUnresolved =
      datacenter !== primaryDatacenter &&
      !acl.enableTokenReplication &&
      (acl.downPolicy === 'allow' || (acl.downPolicy !== 'deny' && acl.defaultPolicy === 'allow'));
    const leaderTokens: LeaderTokensOptions = {
      knowsLeader: () => this.leadership.leaderAddress !== '',
      read: this.#read,
      otherServers: () =>
        this.datacenters
          .localServers()
          .flatMap(({ address, name, status }) => (status === 'alive' && name !== nodeName ? address : [])),
      isOpen: () => acl.defaultPolicy === 'allow' && this.raft.status().appliedIndex === 0,
      defersToPrimary: () => admitsUnresolved && this.raft.status().appliedIndex === 0,
      pool: this.#pool,
      authorizers,
      clock: env.clock,
    };
    return new Guard({
      isNew: () => this.raft.isNew(),
      resolveAtLeader: (secret) => resolveAtLeader(leaderTokens, secret),
      store: this.#store,
      tokens: new StoredTokens(this.#store, authorizers, env.clock),
      nodeName,
      recoveryToken: () => this.#tokens.agentRecovery,
      isBootstrapConfigured: acl.tokens.initialManagement !== '' && datacenter === primaryDatacenter,
      resolveRemote:
        datacenter === primaryDatacenter
          ? undefined
          : fromPrimary({ ...acl, fetchToken, authorizers, clock: env.clock, log, metrics }),
      catchUp: () => this.leadership.catchUp(),
      enableKeyListPolicy: acl.enableKeyListPolicy,
      metrics,
      clock: env.clock,
    });
  }

  /** The regular read path, which can reach other datacenters. */
  readonly #read: Backend['read'] = async ({ name }, args, options) => {
    const request = requestOf('read', name, args, options);
    const response = await this.reads.serve({ ...request, signal: options.signal });
    // The endpoint's name fixes the type of its result.
    return response.reply as never;
  };

  /**
   * Followers exchange no traffic until the leader fails. Connections opened only then would wait in the listen queue
   * behind those of all the leader's client agents, and delay the election and forwarded requests.
   */
  #connectToVoters(): void {
    const { leader, peers } = this.raft.status();
    if (leader === undefined) return;
    for (const { address, id, isVoter } of peers) {
      if (!isVoter || id === this.#options.nodeId) continue;
      this.raft.connect(id);
      this.#pool.connect(address);
    }
  }

  #onRaft(event: RaftEvent): void {
    this.#departed.onRaft(event);
    switch (event.kind) {
      case 'leadership':
        this.#onLeadership(event);
        return;
      case 'configuration':
        return;
      case 'replica':
        this.leadership.setFit(event.condition === 'ok');
        if (event.condition !== 'ok') this.#readCache.stateUnfit();
        return;
      case 'fatal':
        this.#options.log.error('raft failed', { error: event.error.message });
        try {
          this.#endDuties();
        } finally {
          this.#options.onFatal(event.error);
        }
    }
  }

  #onLeadership(event: Extract<RaftEvent, { kind: 'leadership' }>): void {
    const before = this.leadership.leaderAddress;
    if (event.role !== this.#role) this.metrics.roles[event.role].add();
    this.#role = event.role;
    const hasLost = this.leadership.update(event);
    // Probe the previous leader, since requests forwarded to it would hang if it does.
    if (before !== '' && before !== this.leadership.leaderAddress) this.#pool.probe(before);
    if (hasLost || this.#dutiesTerm !== event.term) this.#endDuties();
    if (hasLost) this.#readCache.leadershipLost();
    if (event.role !== 'leader' || this.#duties !== undefined) return;
    this.#dutiesTerm = event.term;
    this.#duties = new LeaderDuties(this.#leaderParts(), this.leadership, this.#replicas, () =>
      this.#settle(),
    );
    // A leader whose duties did not start would keep its office and serve nothing.
    this.#duties.start().catch(this.#options.onFatal);
    if (this.#ca.newAuthority !== undefined)
      this.#caMaintenance = repeat(
        this.#ca.env.clock,
        CA_MAINTENANCE_MS,
        () => this.leadership.isReady && maintainCa(this.#ca),
      );
  }

  /** Certificates are signed only if RPC authentication is available. */
  #signing(): readonly ServerOperation[] {
    const { env, security, ...config } = this.#options;
    if (security === undefined) return [];
    const { tlsProfile } = security;
    const options = { config, clock: env.clock, tables: () => this.#store.tables, tlsProfile };
    return [
      operation(autoEncryptSign, false, async (request) => {
        // A partial log can hold a CA that has been replaced. The agent tries the next server.
        if (this.raft.isNew()) throw noClusterLeader();
        return signAgent(options, request);
      }),
    ];
  }

  #endDuties(): void {
    this.#caMaintenance?.cancel();
    this.#duties?.stop();
    this.#duties = undefined;
  }

  #leaderParts(): LeaderContext {
    const { raft } = this;
    return {
      ...this.#options,
      raft,
      state: this.#localState(),
      tables: () => this.#store.tables,
      stateWatches: this.#store.watches,
      read: this.#read,
      agentTokens: this.#tokens,
      saveSnapshot: () => this.snapshots.saveOwn(),
      clockGuard: this.#replicas.clockGuard,
      doubtfulTokens: this.#replicas.doubtfulTokens,
      backups: this.backups.inventories,
      propose: (command) => this.writes.propose(command),
      settings: () => this.#autopilot(),
      servers: () => this.datacenters.localServers(),
      isLeaving: (id) => this.#departed.isLeaving(id),
      newestIndex: () => raft.status().appliedIndex + this.#store.indexOffset,
      heartbeatMs: this.#options.raftTiming.heartbeatMs,
      reconcileIntervalMs: this.#options.platform?.reconcileIntervalMs ?? RECONCILE_INTERVAL_MS,
    };
  }

  #localState(): LocalState {
    return {
      read: ({ name }, args) => {
        const handler = this.#readHandlers.get(name);
        if (handler === undefined) throw new Error(`no handler for ${name}`);
        // The endpoint's name fixes the type of its result.
        return this.#readCache.value(handler, args) as never;
      },
      write: async ({ name }, args) => (await this.writes.asLeader({ name, args })) as never,
    };
  }

  /** The stored autopilot settings, or the configured ones until they are stored. */
  #autopilot(): AutopilotSettings {
    return autopilotConfig(this.#store.tables).value ?? this.#options.autopilot;
  }

  async #settle(): Promise<void> {
    try {
      const leftover = this.#store.pendingRestore;
      if (leftover !== undefined) await this.#restoreRun.dropLeftover(leftover);
      if (autopilotConfig(this.#store.tables).value === undefined)
        await this.writes.propose(setAutopilot({ config: this.#autopilot(), ifModifyIndex: 0 }));
    } catch (error) {
      logRetried(this.#options.log, 'failed to initialize autopilot config', error);
    }
  }
}

function gated(handler: AnyReadHandler, levels: LevelGate): AnyReadHandler {
  return {
    ...handler,
    query(tables, args) {
      levels.requireCall(handler.endpoint.name, args);
      return handler.query(tables, args);
    },
  };
}

function byName<T>(items: readonly T[], nameOf: (item: T) => string): ReadonlyMap<string, T> {
  return new Map(items.map((item) => [nameOf(item), item]));
}
