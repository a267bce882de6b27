/** What the HTTP routes need of the agent they run in. Implemented by the agent, faked in tests. */

import type { LogLevel, LogRecord } from '../../shared/log.ts';
import type { AgentSelf, Member } from '../../shared/model/agent.ts';
import type { CheckStatus, HealthCheck, Service } from '../../shared/model/catalog.ts';
import type { CheckDefinition, ServiceDefinition } from '../../shared/model/definitions.ts';
import type { NewUserEvent, UserEvent } from '../../shared/model/user-event.ts';
import type { Caller } from '../acl/caller.ts';
import type { CallOptions } from '../rpc/backend.ts';
import type { KeyringAnswer, KeyringArgs } from '../rpc/endpoints.ts';
import type { SavedSnapshot, SnapshotOptions } from '../rpc/snapshots.ts';

/** One agent of the pool as the gateway sees it. */
export interface PoolAgent {
  readonly node: string;
  readonly id: string;
  readonly role: 'server' | 'client';
  readonly status: 'alive' | 'leaving' | 'left' | 'failed' | 'none';
  /** It is alive, but gives no answer: in some seconds it may have failed. */
  readonly isSuspect: boolean;
  /** Of the program; '' for one that does not say. */
  readonly version: string;
  /** Base URL of its HTTP API, '' when it did not announce one. */
  readonly httpAddress: string;
  /** The same over TLS. */
  readonly httpsAddress: string;
  readonly isLeader: boolean;
}

/**
 * Mutations validate first and throw `ConsulError` with the status and text of the reference
 * (400 `Missing service name`, 404 `Unknown service ID "x"`, …); nothing is changed then.
 */
export interface AgentApi {
  /** Secrets are hidden already; maps in any order. */
  self(): AgentSelf;
  /** LAN or WAN members, order undefined. A client agent has no WAN members (null). */
  members(wan: boolean): readonly Member[] | null;
  pool(): Promise<readonly PoolAgent[]>;
  /** Joins one address. @throws the gossip error text as 500 */
  join(address: string, wan: boolean): Promise<void>;
  /** Leaves the cluster; resolves when another agent can have the ports and the data directory. */
  leave(): Promise<void>;
  /** `wan`: only from the WAN pool. */
  forceLeave(node: string, prune: boolean, wan: boolean): Promise<void>;
  reload(): Promise<void>;

  /** Local services by ID, catalog form with indexes 0. */
  services(): ReadonlyMap<string, Service>;
  /** Local checks by ID, indexes 0. */
  checks(): ReadonlyMap<string, HealthCheck>;
  /** Whether this is a floating service assigned to the agent. */
  isFloating(serviceId: string): boolean;
  /** Calls back once when anything about this local service changes (or it goes). @returns a cancel function */
  onServiceChange(serviceId: string, changed: () => void): () => void;

  /**
   * Registers, then pushes to the catalog; a failed push is only logged. `isFloating`: the service belongs to the cluster
   * and this agent is to carry it, unless it has one of its own with this ID.
   */
  registerService(
    caller: AgentCaller,
    definition: ServiceDefinition,
    options: { readonly replaceExistingChecks: boolean; readonly isFloating: boolean },
  ): Promise<void>;
  /** `isFloating`: also when it is a floating service that another agent carries. */
  deregisterService(
    caller: AgentCaller,
    serviceId: string,
    options: { readonly isFloating: boolean },
  ): Promise<void>;
  registerCheck(caller: AgentCaller, definition: CheckDefinition): Promise<void>;
  deregisterCheck(caller: AgentCaller, checkId: string): Promise<void>;
  /** @throws 500 `CheckID "x" does not have associated TTL` */
  updateTtl(caller: AgentCaller, checkId: string, status: CheckStatus, output: string): Promise<void>;
  setNodeMaintenance(caller: AgentCaller, enable: boolean, reason: string): Promise<void>;
  setServiceMaintenance(
    caller: AgentCaller,
    serviceId: string,
    enable: boolean,
    reason: string,
  ): Promise<void>;

  /** Has the servers of a datacenter spread a user event. @throws ConsulError 500 for bad filters and large events */
  fireEvent(event: NewUserEvent, options: CallOptions): Promise<UserEvent>;
  /** Events that came here and were meant for this agent, oldest first. */
  events(): readonly UserEvent[];
  /** Calls back once, when the next one has come. @returns a cancel function */
  onEvent(arrived: () => void): () => void;

  /** Rejects with a `ConsulError` before anything of the archive was made or read; see `SnapshotAccess`. */
  saveSnapshot(options: SnapshotOptions): Promise<SavedSnapshot>;
  restoreSnapshot(options: SnapshotOptions, archive: AsyncIterable<Uint8Array>): Promise<void>;

  /** The WAN pool and the LAN pools of all datacenters; with `isLocalOnly` just the own LAN pool. */
  keyring(args: KeyringArgs, isLocalOnly: boolean, token: string): Promise<readonly KeyringAnswer[]>;

  /** Streams log records of at least this level until cancelled. */
  monitor(level: LogLevel, receive: (record: LogRecord) => void): () => void;
  /** The last finished interval, as `/v1/agent/metrics` shows it. */
  metrics(): unknown;
  /** Calls back when an interval is over. @returns a cancel function */
  onMetrics(finished: () => void): () => void;
  /** The same for Prometheus; undefined when that is off. */
  prometheusMetrics(): string | undefined;
  /** As `/v1/agent/host` shows it. */
  host(): Promise<unknown>;
}

/** The caller of a write to the agent's services or checks. */
export interface AgentCaller extends Caller {
  /** The secret that the agent presents to the servers on the caller's behalf. */
  readonly token: string;
  /** Idempotency key for a write to a floating service. */
  readonly requestId?: string | undefined;
}
