/** The agent interface that the HTTP routes depend on. Tests use a fake. */

import type { LogLevel, LogRecord } from '../../shared/log.ts';
import type { AgentSelf, Member } from '../../shared/model/agent.ts';
import type { CheckStatus, HealthCheck, Service } from '../../shared/model/catalog.ts';
import type { CheckDefinition, ServiceDefinition } from '../../shared/model/definitions.ts';
import type { ItemKind } from '../../shared/model/final-removals.ts';
import type { InstanceDefinition } from '../../shared/model/instance-definition.ts';
import type { ServiceUpdate } from '../../shared/model/service-patch.ts';
import type { NewUserEvent, UserEvent } from '../../shared/model/user-event.ts';
import type { Caller } from '../acl/caller.ts';
import type { CallOptions } from '../rpc/backend.ts';
import type { KeyringArgs, KeyringResult } from '../rpc/endpoints.ts';
import type { GatewayReport, HeartbeatSource, HoldEvent } from '../rpc/floating-messages.ts';
import type { OwnCluster } from '../rpc/identity/own-cluster.ts';
import type { PoolMember } from '../rpc/server-members.ts';
import type { SavedSnapshot, SnapshotOptions } from '../rpc/snapshots.ts';
import type { InstanceChange, OwnChange } from '../rpc/virtual-agent-messages.ts';
import type { Reply } from './reply.ts';

/** One agent of the pool as the gateway sees it. */
export interface PoolAgent {
  readonly node: string;
  readonly id: string;
  readonly role: 'server' | 'client';
  readonly status: 'alive' | 'leaving' | 'left' | 'failed' | 'none';
  /** The agent is alive but not responding to probes, and may be declared failed within seconds. */
  readonly isSuspect: boolean;
  /** Present while the servers refuse the agent's catalog updates. */
  readonly isSyncRefused?: boolean;
  readonly rejectedToken?: string | undefined;
  readonly hasLostLogLines?: boolean;
  readonly isSyncStalled?: boolean;
  /** Present while the agent takes no floating services. */
  readonly isDraining?: boolean;
  readonly address?: string;
  /** Present if the agent has `extended_meta_keys`. */
  readonly allowsMetaKeys?: boolean;
  /** Present if the agent has `enable_script_checks`. */
  readonly runsScripts?: boolean;
  /** The ID of the agent's cluster, once it has one. */
  readonly cluster?: string | undefined;
  /** See `ORPHANS_TAG`. */
  readonly orphans?: string | undefined;
  /** The Proconsul version, or '' if not advertised. */
  readonly version: string;
  /** Base URL of its HTTP API, '' when it did not announce one. */
  readonly httpAddress: string;
  /** Base URL of its HTTPS API, or ''. */
  readonly httpsAddress: string;
  readonly isLeader: boolean;
  /** The agent that sends the listing. */
  readonly isSelf?: boolean;
}

/**
 * Mutations validate first. On failure they change nothing and throw a `ConsulError` with Consul's status and
 * message, such as 400 `Missing service name` or 404 `Unknown service ID "x"`.
 */
export interface AgentApi extends LocalOperations {
  /** Secrets are already redacted. Map keys are unsorted. */
  self(): AgentSelf;
  /** With the tags that `members` hides. */
  lanMembers(): readonly PoolMember[];
  /** LAN or WAN members, order undefined. A client agent has no WAN members (null). */
  members(wan: boolean): readonly Member[] | null;
  pool(): Promise<readonly PoolAgent[]>;
  readonly cluster?: Pick<OwnCluster, 'ancestors' | 'greeting' | 'requestProblem'> | undefined;
  /** See `SHARED_CHECK_HEADER`. */
  sharedCheckIndex?(): number | undefined;
  /** Registers the floating services of a lost cluster with this token. */
  reclaimOrphans(token: string): Promise<void>;
  /** Joins one address. @throws the gossip error text as 500 */
  join(address: string, wan: boolean): Promise<void>;
  /** Leaves the cluster. Resolves once the ports and the data directory are released. */
  leave(): Promise<void>;
  /** With `wan`, affects only the WAN pool. */
  forceLeave(node: string, prune: boolean, wan: boolean): Promise<void>;
  /** @returns the changed keys that need a restart */
  reload(): Promise<readonly string[]>;

  readonly previousRelease: PreviousRelease;
  /** The cluster's protocol level. A client agent knows only what its servers support. */
  clusterLevel(): number;

  /** Registers one of this agent's own services, then syncs it to the catalog. A failed sync is only logged. */
  registerService(
    caller: AgentCaller,
    definition: ServiceDefinition,
    options: {
      readonly replaceExistingChecks: boolean;
      readonly cas?: number | undefined;
      /** An existing service keeps its token. */
      readonly isEdit?: boolean;
      readonly sidecarCaller?: Caller | undefined;
    },
  ): Promise<void>;
  /** Patches this agent's own service, or else a floating one on any agent. */
  patchService(caller: AgentCaller, update: ServiceUpdate): Promise<void>;
  /** The advertised IP address. */
  address(): string;
  /** With `isFloating`, also deregisters a floating service placed on another agent. */
  deregisterService(
    caller: AgentCaller,
    serviceId: string,
    options: { readonly isFloating: boolean; readonly cas?: number | undefined },
  ): Promise<void>;
  registerCheck(caller: AgentCaller, definition: CheckDefinition): Promise<void>;

  /**
   * Broadcasts a user event through a datacenter's servers. @throws ConsulError 500 for invalid filters and
   * oversized events
   */
  fireEvent(event: NewUserEvent, options: CallOptions): Promise<UserEvent>;
  /** Received events whose filters match this agent, oldest first. */
  events(): readonly UserEvent[];
  /** Calls back once, on the next event. @returns a cancel function */
  onEvent(arrived: () => void): () => void;

  /** Rejects with a `ConsulError` before any archive data is produced or read. See `SnapshotAccess`. */
  saveSnapshot(options: SnapshotOptions): Promise<SavedSnapshot>;
  restoreSnapshot(options: SnapshotOptions, archive: AsyncIterable<Uint8Array>): Promise<string[]>;

  /** Applies to the WAN pool and every LAN pool, or with `isLocalOnly` to the local LAN pool. */
  keyring(args: KeyringArgs, isLocalOnly: boolean, token: string): Promise<readonly KeyringResult[]>;

  /** Streams log records of at least this level until cancelled. */
  monitor(level: LogLevel, receive: (record: LogRecord) => void): () => void;
  /** The last finished interval, as `/v1/agent/metrics` shows it. */
  metrics(): unknown;
  /** Calls back when an interval is over. @returns a cancel function */
  onMetrics(finished: () => void): () => void;
  /** Metrics in the Prometheus format, or undefined if that is disabled. */
  prometheusMetrics(): string | undefined;
  /** The response of `/v1/agent/host`. */
  host(): Promise<unknown>;
}

/** The operations that the agent passes unchanged to its `LocalAgent`. */
export interface LocalOperations {
  /** Applies what the leader has just done to a floating service of this agent. Never rejects. */
  placementChanged(change: OwnChange): Promise<void>;
  /** Makes one bounded attempt to apply this generation of the placement that has the service or check. Never rejects. */
  awaitPlacement(kind: ItemKind, id: string, generation: number): Promise<void> | undefined;
  /** Resolves when the servers have the check's status, or after a short time. Never rejects. */
  awaitSync(checkId: string): Promise<void>;
  /** Local services by ID, catalog form with indexes 0. */
  services(): ReadonlyMap<string, Service>;
  /** Local checks by ID, indexes 0. */
  checks(): ReadonlyMap<string, HealthCheck>;
  /** Whether this is a floating service assigned to the agent. */
  isFloating(serviceId: string): boolean;
  /** The floating service that has this service, sidecar or check, if hosts share its ID or the check's. */
  sharingInstance(kind: ItemKind, id: string): Service | undefined;
  /** The addresses that have lately sent heartbeats to an agent-local or shared check, or registered an agent-local one. */
  recentCallers(checkId: string): readonly string[];
  /**
   * The hosts whose heartbeats do not count, because the check's floating service has replaced their instances.
   *
   * @param generation that of the placement by which a server has resolved the heartbeat, or 0. If it is current, the server has decided.
   */
  predecessors(checkId: string, generation: number): readonly string[];
  /** Undefined for an unknown or floating service, and for a sidecar. */
  ownDefinition(serviceId: string): InstanceDefinition | undefined;
  /** Calls back once when this local service changes or is removed. @returns a cancel function */
  onServiceChange(serviceId: string, changed: () => void): () => void;

  deregisterCheck(caller: AgentCaller, checkId: string): Promise<void>;
  /**
   * Truncates the output to the limit. Resolves immediately and syncs in the background.
   *
   * @throws 500 `CheckID "x" does not have associated TTL`
   */
  updateTtl(
    caller: AgentCaller,
    checkId: string,
    status: CheckStatus,
    output: string,
    source?: HeartbeatSource,
  ): Promise<void>;
  /**
   * Updates a floating check on another agent, through the leader, which authorizes the caller.
   *
   * @param unreachable the agent that the gateway tried first
   */
  relayTtl(
    caller: AgentCaller,
    checkId: string,
    status: CheckStatus,
    output: string,
    unreachable: string,
    source?: HeartbeatSource,
  ): Promise<void>;
  /**
   * Finds out in the background whether the instance has crashed.
   *
   * @param hold the event of a held request that gives the reason
   * @throws ConsulError 404
   */
  recheck(serviceId: string, hold?: HoldEvent): void;
  /** Passes a gateway's recheck to the agent of a floating service, through the leader, which authorizes the caller. */
  relayRecheck(caller: AgentCaller, serviceId: string, hold?: HoldEvent): Promise<void>;
  /** Tells the leader in the background that a gateway is up. */
  reportGateway(report: GatewayReport, token: string): void;
  /** Whether this floating check may have moved, because the agent has no contact with the leader. */
  isIsolated(checkId: string): boolean;
  /**
   * Enabling first moves the agent's floating services away.
   *
   * @param forMs the time after which maintenance ends by itself
   * @returns warnings
   */
  setNodeMaintenance(caller: AgentCaller, enable: boolean, reason: string, forMs?: number): Promise<string[]>;
  /** The same for a service. With `isFloating`, also applies to a floating service placed on another agent. */
  setServiceMaintenance(
    caller: AgentCaller,
    serviceId: string,
    enable: boolean,
    reason: string,
    isFloating?: boolean,
    forMs?: number,
  ): Promise<string[]>;
}

export interface HasHeaders {
  header(name: string): string | undefined;
}

/** The requests that only the gateways of 0.11.0 send, and the writes that its servers know. */
export interface PreviousRelease {
  isItsGateway(request: HasHeaders): boolean;
  /** The response if the gateway has guessed that the ID is new. */
  refuseClaim(request: HasHeaders): Reply | undefined;
  register(
    request: HasHeaders,
    caller: AgentCaller,
    change: InstanceChange & { kind: 'register' },
  ): Promise<Reply>;
  addCheck(request: HasHeaders, caller: AgentCaller, check: CheckDefinition): Promise<Reply>;
  patch(caller: AgentCaller, update: ServiceUpdate): Promise<Reply>;
  list(request: HasHeaders, render: () => Promise<Reply>): Promise<Reply>;
}

/** The caller of a write to the agent's services or checks. */
export interface AgentCaller extends Caller {
  /** The secret that the agent presents to the servers on the caller's behalf. */
  readonly token: string;
  /** See `CallOptions.callerAddress`. Absent if the agent acts by itself. */
  readonly address?: string | undefined;
  /** A floating service must not get a check ID that another one has. */
  readonly needsUniqueChecks?: boolean;
  /** Idempotency key for a write to a floating service. */
  readonly requestId?: string | undefined;
}
