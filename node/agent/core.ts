/** The part of an agent that talks to the cluster: a server, or a client of the servers. */

import { CallerTable } from '../../shared/callers/caller-table.ts';
import type { Env } from '../../shared/env.ts';
import { QUEUE_CLASSES } from '../../shared/load/scheduler.ts';
import type { Logger } from '../../shared/log.ts';
import type { BackupReport } from '../../shared/model/backup-report.ts';
import type { CaSpec, CertificateAuthority } from '../../shared/model/connect.ts';
import type { AgentTokens } from '../acl/agent-tokens.ts';
import { AuthorizerCache } from '../acl/authorizer-cache.ts';
import { ALLOW_ALL_RESOLVER, type CallerResolver, createCallerResolver } from '../acl/caller-resolver.ts';
import { createRemoteTokens } from '../acl/remote-tokens.ts';
import { timedResolver } from '../acl/token-metrics.ts';
import type { Config } from '../config/config.ts';
import { defineMetric } from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';
import { raftTiming } from '../raft/driver/options.ts';
import type { Backend } from '../rpc/backend.ts';
import { createClientBackend } from '../rpc/client-backend.ts';
import { aclTokenResolve } from '../rpc/endpoints.ts';
import { ServerCluster } from '../rpc/identity/server-cluster.ts';
import type { RateLimit } from '../rpc/rate-limiter.ts';
import { type RpcSecurity, secureNetwork } from '../rpc/secure-network.ts';
import type { SnapshotAccess } from '../rpc/snapshots.ts';
import { tokenLookup } from '../rpc/token-lookup.ts';
import type { Pools } from './pools.ts';
import type { Stats } from './self.ts';
import { snapshotStoresOf } from './snapshots/snapshot-store.ts';

/** A cached token retains its compiled rules, about 6 KB, and stays cached after its last use. */
const MAX_CLIENT_TOKENS = 4096;

/** The interface that hides the difference between server and client agents. */
export interface Core {
  readonly backend: Backend;
  readonly snapshots: SnapshotAccess;
  /** Resolves a token secret to its caller. Valid after `start`. */
  readonly callers: CallerResolver;
  start(): Promise<void>;
  /** Broadcasts the leave and waits a bounded time for it to propagate. */
  leave(): Promise<void>;
  /** Only on a server, like `hasLeft`. See `Server`. */
  checkLeave?(): Promise<void>;
  hasLeft?(): boolean;
  stop(): Promise<void>;
  readonly callerTable: CallerTable;
  /** The role-specific sections of `info`. */
  stats(): Stats;
  /** Only on a server, like the next two. */
  backups?(): BackupReport | undefined;
  clusterLevel?(): number;
  sharedCheckIndex?(): number | undefined;
  /** Applies a server's reloaded storage quota and request limits, or a client's RPC rate limit. */
  reloadLimits(config: Config): void;
}

const DELAYED = defineMetric(
  'counter',
  'callers.delayed',
  'requests',
  'Requests that waited for more than 100 ms during an overload, or for memory.',
);

const QUEUED = defineMetric(
  'gauge',
  'queue.waiting',
  'requests',
  'Work that waits in the run queue, by `class`.',
);
const WAITED = defineMetric(
  'counter',
  'queue.waited',
  'ms',
  'The time that work has spent in the run queue, by `class`.',
);

function createCallerTable(env: Env, metrics: Metrics): CallerTable {
  const delayed = metrics.counter(DELAYED);
  const callers = new CallerTable(env.clock, (requests) => delayed.add(requests));
  for (const kind of QUEUE_CLASSES) {
    const [queued, waited] = [
      metrics.gauge(QUEUED, { class: kind }),
      metrics.counter(WAITED, { class: kind }),
    ];
    let countedMs = 0;
    metrics.onCollect(() => {
      const waitedMs = callers.scheduler.waitedMs[kind];
      queued.set(callers.scheduler.queued[kind]);
      if (waitedMs > countedMs) waited.add(waitedMs - countedMs);
      countedMs = waitedMs;
    });
  }
  return callers;
}

function rpcRateLimit(config: Config): RateLimit {
  return { perSecond: config.rpcRate, burst: Math.max(1, config.rpcMaxBurst) };
}

export async function createServerCore(
  config: Config,
  nodeId: string,
  pools: Pools,
  security: RpcSecurity,
  agentTokens: AgentTokens,
  metrics: Metrics,
  env: Env,
  log: Logger,
  onFatal: (error: Error) => void,
): Promise<Core> {
  // Client agents never load Raft and the state store.
  const { createServer } = await import('../server/server.ts');
  const callerTable = createCallerTable(env, metrics);
  const server = createServer({
    ...config,
    callerTable,
    nodeId,
    raftTiming: raftTiming(config.raftMultiplier),
    lan: pools.lan,
    wan: pools.wan,
    cluster: pools.cluster instanceof ServerCluster ? pools.cluster : undefined,
    security,
    env,
    log: log.named('server'),
    metrics,
    onFatal,
    newAuthority,
    agentTokens,
    snapshotStores: snapshotStoresOf(config, env.clock),
  });
  return {
    backend: server,
    callerTable,
    snapshots: server,
    callers: (secret) => server.callers(secret),
    start: () => server.start(),
    checkLeave: () => server.checkLeave(),
    leave: () => server.leave(),
    hasLeft: () => server.hasLeft(),
    stop: () => server.stop(),
    backups: () => server.backups(),
    clusterLevel: () => server.clusterLevel(),
    sharedCheckIndex: () => server.sharedCheckIndex(),
    stats: () => ({ ...server.stats(), serf_wan: pools.wan?.stats() ?? {} }),
    reloadLimits(next) {
      server.setStorageQuota(next.stateMaxBytes);
      server.setRequestLimits(next.requestLimits);
    },
  };
}

/** Only the server that creates or rotates the CA loads the X.509 library. */
async function newAuthority(spec: CaSpec): Promise<CertificateAuthority> {
  const { generateBuiltInCa } = await import('../tls/authority.ts');
  return generateBuiltInCa(spec);
}

export function createClientCore(
  config: Config,
  pools: Pools,
  security: RpcSecurity,
  agentTokens: AgentTokens,
  metrics: Metrics,
  env: Env,
  log: Logger,
): Core {
  const callerTable = createCallerTable(env, metrics);
  const client = createClientBackend({
    scheduler: callerTable.scheduler,
    datacenter: config.datacenter,
    cluster: pools.cluster,
    lan: pools.lan,
    env,
    log: log.named('client'),
    metrics,
    rpcHoldTimeoutMs: config.rpcHoldTimeoutMs,
    rateLimit: rpcRateLimit(config),
    network: secureNetwork(security),
    callers: (secret) => callers(secret),
  });
  const callers: CallerResolver = config.acl.enabled
    ? timedResolver(clientCallers(config, client, agentTokens, env, log, metrics), metrics, env.clock)
    : ALLOW_ALL_RESOLVER;
  return {
    backend: client,
    callerTable,
    snapshots: client,
    callers,
    start: async () => client.start(),
    leave: () => pools.lan.leave(),
    stop: async () => client.stop(),
    stats: () => ({
      consul: {
        acl: config.acl.enabled ? 'enabled' : 'disabled',
        known_servers: String(client.knownServers()),
        server: 'false',
      },
    }),
    reloadLimits: (next) => client.setRateLimit(rpcRateLimit(next)),
  };
}

export function clientCallers(
  { acl, datacenter, nodeName, primaryDatacenter }: Config,
  backend: Backend,
  tokens: AgentTokens,
  { clock }: Env,
  log: Logger,
  metrics?: Metrics,
): CallerResolver {
  const lookupToken = tokenLookup(backend, { datacenter, primaryDatacenter, log });
  const authorizers = new AuthorizerCache(datacenter, acl.defaultPolicy);
  return createCallerResolver({
    nodeName,
    recoveryToken: () => tokens.agentRecovery,
    stored: createRemoteTokens({
      ...acl,
      fetchToken: lookupToken,
      watchToken: (secret, blocking) =>
        backend.read(
          aclTokenResolve,
          { secret },
          { datacenter: '', token: '', consistency: 'stale', ...blocking },
        ),
      maxTokens: MAX_CLIENT_TOKENS,
      authorizers,
      clock,
      log,
      metrics,
    }),
  });
}
