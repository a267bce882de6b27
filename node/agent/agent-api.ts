/** Implements the `AgentApi` of the HTTP routes: local services, membership and agent status. */

import type { Env } from '../../shared/env.ts';
import { ConsulError, messageOf, refused } from '../../shared/errors.ts';
import { joinHostPort } from '../../shared/formats/go-errors.ts';
import type { Logger } from '../../shared/log.ts';
import { BUILD_DATE, CONSUL_API_VERSION } from '../../shared/model/agent.ts';
import { SUPPORTED_LEVEL } from '../../shared/wire/protocol-level.ts';
import type { Config } from '../config/config.ts';
import type { GossipMember, GossipPool } from '../gossip/types.ts';
import type { AgentApi, PoolAgent } from '../http/agent-api.ts';
import type { Metrics } from '../lib/metrics.ts';
import { prometheusText } from '../lib/prometheus-text.ts';
import { statusLeader } from '../rpc/endpoints.ts';
import { ClientCluster } from '../rpc/identity/client-cluster.ts';
import {
  CLUSTER_TAG,
  HTTP_ADDRESS_TAG,
  HTTPS_ADDRESS_TAG,
  isServerMember,
  LOST_LINES_TAG,
  META_KEYS_TAG,
  memberLevel,
  ORPHANS_TAG,
  REJECTED_TOKEN_TAG,
  SCRIPTS_TAG,
  SYNC_REFUSED_TAG,
  SYNC_STALLED_TAG,
  takesNoFloating,
  VERSION_TAG,
} from '../rpc/server-members.ts';
import type { Core } from './core.ts';
import type { EventLog } from './events/event-log.ts';
import { fireUserEvent } from './events/fire-event.ts';
import { hostFacts } from './host/host-facts.ts';
import { keyringOperation } from './keyring.ts';
import type { MonitorSink } from './logging/monitor-sink.ts';
import type { Pools } from './pools.ts';
import { previousRelease } from './previous-release/gateways.ts';
import type { LocalAgent } from './registrar/types.ts';
import { buildStats, debugConfig, runtimeStats, type Stats, toApiMember } from './self.ts';
import { processMetricsText } from './telemetry/process-metrics.ts';

export interface AgentApiParts {
  readonly config: Config;
  /** `config` with the changes that reloads have applied. */
  readonly effectiveConfig: () => Config;
  readonly nodeId: string;
  readonly env: Env;
  readonly log: Logger;
  readonly pools: Pools;
  readonly core: Core;
  readonly local: LocalAgent;
  readonly monitor: MonitorSink['subscribe'];
  readonly events: EventLog;
  readonly metrics: Metrics;
  readonly reload: AgentApi['reload'];
  readonly leave: () => Promise<void>;
}

export function createAgentApi(parts: AgentApiParts): AgentApi {
  const { config, nodeId, env, pools, core, local } = parts;

  function stats(): Stats {
    const agent = Object.entries(local.stats()).map(([key, value]): [string, string] => [key, String(value)]);
    return {
      agent: Object.fromEntries(agent),
      build: buildStats(),
      ...core.stats(),
      runtime: runtimeStats(),
      serf_lan: pools.lan.stats(),
    };
  }

  return {
    self: () => ({
      Config: {
        Datacenter: config.datacenter,
        PrimaryDatacenter: config.primaryDatacenter,
        NodeName: config.nodeName,
        NodeID: nodeId,
        Revision: '',
        Server: config.isServer,
        Version: CONSUL_API_VERSION,
        BuildDate: BUILD_DATE,
      },
      DebugConfig: {
        ...debugConfig(parts.effectiveConfig(), nodeId),
        Backups: core.backups?.(),
        ClusterRefusal: pools.cluster?.recentRefusal,
      },
      Coord: config.disableCoordinates ? null : pools.lan.coordinate(),
      Member: toApiMember(pools.lan.localMember()),
      Stats: stats(),
      Meta: { ...local.nodeMeta() },
    }),
    lanMembers: () => pools.lan.members(),
    members(wan) {
      if (!wan) return pools.lan.members().map(toApiMember);
      return pools.wan === undefined ? null : pools.wan.members().map(toApiMember);
    },
    cluster: pools.cluster,
    clusterLevel: () => core.clusterLevel?.() ?? serversLevel(pools.lan.members()),
    sharedCheckIndex: () => core.sharedCheckIndex?.(),
    reclaimOrphans: (token) => local.reclaimOrphans(token),
    async pool() {
      const leader = await leaderAddress(core);
      return pools.lan.members().map((member) => ({
        ...poolAgent(member, pools.lan.isSuspect(member.name), leader),
        isSelf: member.name === config.nodeName,
      }));
    },
    async join(address, wan) {
      if (wan && !config.isServer) throw refused('Must be a server to join WAN cluster');
      const pool = wan ? pools.wan : pools.lan;
      if (pool === undefined) throw refused('WAN join is disabled');
      parts.log.info(wan ? '(WAN) joining' : '(LAN) joining', {
        [wan ? 'wan_addresses' : 'lan_addresses']: `[${address}]`,
      });
      const joined = await asRefusal(() =>
        pool.join([address], true).catch(async (error: unknown) => {
          if (wan || !(pools.cluster instanceof ClientCluster && (await pools.cluster.followJoin(address))))
            throw error;
          return pool.join([address], true);
        }),
      );
      parts.log.info(wan ? '(WAN) joined' : '(LAN) joined', { number_of_nodes: joined });
    },
    leave: parts.leave,
    forceLeave: (node, prune, wan) => forceLeave(pools, node, prune, wan),
    reload: () => asRefusal(parts.reload),

    services: () => local.services(),
    checks: () => local.checks(),
    isFloating: (serviceId) => local.isFloating(serviceId),
    sharingInstance: (kind, id) => local.sharingInstance(kind, id),
    recentCallers: (checkId) => local.recentCallers(checkId),
    predecessors: (checkId, generation) => local.predecessors(checkId, generation),
    ownDefinition: (serviceId) => local.ownDefinition(serviceId),
    previousRelease: previousRelease({
      ...local.previousRelease,
      local,
      backend: core.backend,
      env,
      datacenter: config.datacenter,
      address: () => pools.lan.localMember().address,
      members: () => pools.lan.members(),
    }),
    placementChanged: (change) => local.placementChanged(change),
    awaitPlacement: (...wanted) => local.awaitPlacement(...wanted),
    awaitSync: (checkId) => local.awaitSync(checkId),
    onServiceChange: (serviceId, changed) => local.onServiceChange(serviceId, changed),
    registerService: (caller, definition, options) =>
      local.registerService(caller, definition, { source: 'api', ...options }),
    patchService: (caller, update) => local.patchService(caller, update),
    address: () => pools.lan.localMember().address,
    deregisterService: (caller, serviceId, options) => local.deregisterService(caller, serviceId, options),
    registerCheck: (caller, definition) => local.registerCheck(caller, definition, { source: 'api' }),
    deregisterCheck: (caller, checkId) => local.deregisterCheck(caller, checkId),
    updateTtl: (...args) => local.updateTtl(...args),
    relayTtl: (...args) => local.relayTtl(...args),
    recheck: (...args) => local.recheck(...args),
    relayRecheck: (...args) => local.relayRecheck(...args),
    reportGateway: (...args) => local.reportGateway(...args),
    isIsolated: (checkId) => local.isIsolated(checkId),
    setNodeMaintenance: (...request) => local.setNodeMaintenance(...request),
    setServiceMaintenance: (...request) => local.setServiceMaintenance(...request),

    fireEvent: (event, options) => fireUserEvent(core.backend, env.random, event, options),
    events: () => parts.events.list(),
    onEvent: (arrived) => parts.events.onNext(arrived),

    saveSnapshot: (options) => core.snapshots.saveSnapshot(options),
    restoreSnapshot: (options, archive) => core.snapshots.restoreSnapshot(options, archive),

    keyring(args, isLocalOnly, token) {
      const { datacenter, isServer } = config;
      const keyring = { isServer, datacenter, pools, backend: core.backend };
      return asRefusal(() => keyringOperation(keyring, args, isLocalOnly, token));
    },

    monitor: parts.monitor,
    metrics: () => parts.metrics.report(),
    onMetrics: (finished) => parts.metrics.onFinished(finished),
    prometheusMetrics: () =>
      parts.metrics.isPrometheusOn ? prometheusText(parts.metrics) + processMetricsText() : undefined,
    host: () => hostFacts(config.dataDir, env.clock),
  };
}

/** Without a server, nothing speaks against this agent's own level. */
function serversLevel(members: readonly GossipMember[]): number {
  const servers = members.filter((member) => isServerMember(member) && member.status === 'alive');
  return Math.min(SUPPORTED_LEVEL, ...servers.map(memberLevel));
}

/** The leader's RPC address, or '' if there is no leader or no reachable server. */
async function leaderAddress(core: Core): Promise<string> {
  try {
    const options = { datacenter: '', token: '', consistency: 'stale' } as const;
    return (await core.backend.read(statusLeader, {}, options)).value;
  } catch (error) {
    // The member list is still useful when no server is reachable.
    if (error instanceof ConsulError) return '';
    throw error;
  }
}

function poolAgent(member: GossipMember, isSuspect: boolean, leader: string): PoolAgent {
  const isServer = member.tags.role === 'consul';
  const { [HTTP_ADDRESS_TAG]: http, [HTTPS_ADDRESS_TAG]: https } = member.tags;
  return {
    node: member.name,
    id: member.tags.id ?? '',
    role: isServer ? 'server' : 'client',
    status: member.status,
    isSuspect,
    ...(SYNC_REFUSED_TAG in member.tags && { isSyncRefused: true }),
    ...(SYNC_STALLED_TAG in member.tags && { isSyncStalled: true }),
    ...(LOST_LINES_TAG in member.tags && { hasLostLogLines: true }),
    ...(takesNoFloating(member) && { isDraining: true }),
    address: member.address,
    ...(SCRIPTS_TAG in member.tags && { runsScripts: true }),
    ...(META_KEYS_TAG in member.tags && { allowsMetaKeys: true }),
    cluster: member.tags[CLUSTER_TAG]?.split('.')[0],
    rejectedToken: member.tags[REJECTED_TOKEN_TAG],
    orphans: member.tags[ORPHANS_TAG],
    version: member.tags[VERSION_TAG] ?? '',
    httpAddress: http === undefined ? '' : `http://${http}`,
    httpsAddress: https === undefined ? '' : `https://${https}`,
    isLeader: isServer && leader !== '' && leader === joinHostPort(member.address, member.tags.port ?? ''),
  };
}

async function forceLeave(pools: Pools, node: string, prune: boolean, isWan: boolean): Promise<void> {
  const hasMember = (pool: GossipPool | undefined) =>
    pool?.members().some((member) => member.name === node) ?? false;
  const known = [isWan ? undefined : pools.lan, pools.wan].filter(
    (pool) => pool !== undefined && hasMember(pool),
  );
  if (known.length === 0) throw refused(`agent: No node found with name '${isWan ? '' : node}'`);
  for (const pool of known) await asRefusal(async () => pool?.forceLeave(node, prune));
}

/** Converts plain gossip and configuration errors to status 500 with the same message. */
async function asRefusal<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw error instanceof ConsulError ? error : refused(messageOf(error));
  }
}
