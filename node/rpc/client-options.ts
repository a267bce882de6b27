/** The options and interface of a client agent's backend. */

import type { Env } from '../../shared/env.ts';
import type { Scheduler } from '../../shared/load/scheduler.ts';
import type { Logger } from '../../shared/log.ts';
import type { CallerResolver } from '../acl/caller-resolver.ts';
import type { Metrics } from '../lib/metrics.ts';
import type { Backend } from './backend.ts';
import type { OwnCluster } from './identity/own-cluster.ts';
import type { RpcNetwork } from './network.ts';
import type { RateLimit } from './rate-limiter.ts';
import type { MemberView } from './server-members.ts';
import type { SnapshotAccess } from './snapshots.ts';

export interface ClientBackendOptions {
  /** Identifies the client on whose behalf a call is sent. */
  readonly scheduler?: Scheduler;
  readonly datacenter: string;
  /** The LAN pool; a `GossipPool` fits. */
  readonly lan: MemberView;
  /** Without it, servers of any cluster are used. */
  readonly cluster?: OwnCluster | undefined;
  /** The number of agents that may reconnect at the same time. Defaults to the members of `lan`. */
  readonly clusterSize?: () => number;
  readonly env: Env;
  /** Revalidates the tokens of cached reads. Required when ACLs are enabled. */
  readonly callers?: CallerResolver;
  /** `agent.client`. */
  readonly log: Logger;
  /** Where requests to servers are counted. */
  readonly metrics?: Metrics;
  /** How long a request waits for a server or a leader; default 7000. */
  readonly rpcHoldTimeoutMs?: number;
  /** The rate limit for requests to servers. Defaults to none. */
  readonly rateLimit?: RateLimit;
  /** Defaults to TCP. */
  readonly network?: RpcNetwork | undefined;
}

export interface ClientBackend extends Backend, SnapshotAccess {
  /** Subscribes to the gossip pool. Connections are opened lazily. */
  start(): void;
  /** Closes connections and fails in-flight requests. Idempotent. */
  stop(): void;
  /** Takes effect with the next request. */
  setRateLimit(limit: RateLimit): void;
  /** Servers known now: `known_servers` of `info`. */
  knownServers(): number;
}
