/** A server's options and public interface. */

import type { CallerTable } from '../../shared/callers/caller-table.ts';
import type { Env } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import type { BackupReport } from '../../shared/model/backup-report.ts';
import type { CaSpec, CertificateAuthority } from '../../shared/model/connect.ts';
import type { AgentTokens } from '../acl/agent-tokens.ts';
import type { CallerResolver } from '../acl/caller-resolver.ts';
import type { Config } from '../config/config.ts';
import type { GossipPool } from '../gossip/types.ts';
import type { Metrics } from '../lib/metrics.ts';
import type { CoreTiming } from '../raft/core/options.ts';
import type { RaftNodeOptions } from '../raft/driver/options.ts';
import type { RaftNode } from '../raft/types.ts';
import type { Backend } from '../rpc/backend.ts';
import type { ServerCluster } from '../rpc/identity/server-cluster.ts';
import type { RpcNetwork } from '../rpc/network.ts';
import type { RpcSecurity } from '../rpc/secure-network.ts';
import type { SnapshotAccess } from '../rpc/snapshots.ts';
import type { SnapshotDestination } from './snapshot/snapshot-store.ts';

/** The server's platform dependencies. The simulator substitutes its own network and disk. */
export interface ServerPlatform {
  readonly network: RpcNetwork;
  readonly createRaft: (options: RaftNodeOptions) => RaftNode;
  /** Full reconciliation of members with the catalog; default 60 000. */
  readonly reconcileIntervalMs: number;
  /** Between comparisons of the replicas; default 600 000. */
  readonly checkpointIntervalMs?: number;
}

/** The agent's configuration plus the server's dependencies. `nodeId` is the resolved ID. */
export interface ServerOptions extends Config {
  readonly raftTiming: CoreTiming;
  /** The agent's current tokens. Defaults to the configured ones. */
  readonly agentTokens?: AgentTokens;
  /** Created by the agent, started and joined by the agent; the server only listens and fires events. */
  readonly lan: GossipPool;
  readonly wan: GossipPool | undefined;
  /** Without it, the cluster gets no identity and peers are not checked for one. */
  readonly cluster?: ServerCluster | undefined;
  readonly env: Env;
  /** `agent.server`. */
  readonly log: Logger;
  readonly metrics: Metrics;
  /** Shared with the agent's HTTP and DNS servers. */
  readonly callerTable?: CallerTable;
  /** Called once when Raft's storage or an invariant failed; the process must stop. */
  readonly onFatal: (error: Error) => void;
  /** Authentication on the RPC port. Without it, all peers are trusted. */
  readonly security?: RpcSecurity;
  /** Generates the built-in CA for a new cluster. Without it, no CA is created. */
  readonly newAuthority?: (spec: CaSpec) => Promise<CertificateAuthority>;
  /** The destinations of scheduled snapshots. Without any, they are disabled. */
  readonly snapshotStores?: readonly SnapshotDestination[];
  /** Defaults to the real network and disk. */
  readonly platform?: ServerPlatform;
}

/** One section of `info`: keys in Consul's spelling. */
export type StatsSection = Readonly<Record<string, string>>;

export interface ServerStats {
  readonly consul: StatsSection;
  readonly raft: StatsSection;
}

export interface Server extends Backend, SnapshotAccess {
  /** Resolves token secrets to callers. Valid after `start`. */
  readonly callers: CallerResolver;
  /** Binds the RPC port, opens Raft and starts background tasks. Rejects if the port is in use. */
  start(): Promise<void>;
  /** Stops without leaving the cluster. The gossip pools stay open. Idempotent. */
  stop(): Promise<void>;
  /** Rejects with a `ConsulError` if the other servers would lack a quorum after `leave`. */
  checkLeave(): Promise<void>;
  /**
   * Graceful leave: gives up leadership and Raft membership, leaves both pools, drains, and waits
   * (bounded) until the leader has removed this server. `stop` and the pools' `shutdown` are still up to the caller.
   */
  leave(): Promise<void>;
  /** Whether `leave` has confirmed the removal from Raft. Also valid after `stop`. */
  hasLeft(): boolean;
  /** `advertise:port` of the bound RPC listener; valid after `start`. */
  rpcAddress(): string;
  isLeader(): boolean;
  /** Applies a reloaded `limits.state_max_bytes`; valid after `start`. */
  setStorageQuota(maxBytes: number): void;
  /** Applies a reloaded `limits.request_limits`. */
  setRequestLimits(limits: Config['requestLimits']): void;
  /** Sections `consul` and `raft` of `info`. */
  stats(): ServerStats;
  /** Undefined if scheduled snapshots are off. */
  backups(): BackupReport | undefined;
  /** The protocol level that this server has applied. */
  clusterLevel(): number;
  /** See `SHARED_CHECK_HEADER`. */
  sharedCheckIndex(): number | undefined;
  /** For operator endpoints and snapshots; valid after `start`. */
  readonly raft: RaftNode;
}
