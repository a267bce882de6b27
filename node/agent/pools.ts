/** The agent's gossip pools: LAN for every agent, WAN for servers. */

import { join } from 'node:path';
import type { Env } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { inNetworks } from '../config/addresses.ts';
import type { Config } from '../config/config.ts';
import { createGossipPool } from '../gossip/gossip-pool.ts';
import { createSocketTransport } from '../gossip/transport.ts';
import {
  type GossipConfig,
  type GossipMember,
  type GossipPool,
  type GossipTimers,
  LAN_TIMERS,
  WAN_TIMERS,
} from '../gossip/types.ts';
import type { Metrics } from '../lib/metrics.ts';
import { ClientCluster } from '../rpc/identity/client-cluster.ts';
import { wanJoinProblem } from '../rpc/identity/datacenter-names.ts';
import type { OwnCluster, OwnClusterOptions } from '../rpc/identity/own-cluster.ts';
import type { Probe } from '../rpc/identity/probe.ts';
import { ServerCluster } from '../rpc/identity/server-cluster.ts';
import { countingTransport } from './counting-transport.ts';
import { lanTags, wanTags } from './gossip-tags.ts';
import { collectForeignServers } from './identity/cluster-metrics.ts';
import { identityFile } from './identity/identity-file.ts';
import { cachedJoinAddresses } from './joining.ts';

export interface Pools {
  readonly lan: GossipPool;
  /** undefined on clients and where `ports.serf_wan` is off. */
  readonly wan: GossipPool | undefined;
  /** The cluster that the LAN pool belongs to. */
  readonly cluster?: OwnCluster;
}

/** @param log `agent.server` or `agent.client` */
export function createPools(
  config: Config,
  nodeId: string,
  env: Env,
  metrics: Metrics,
  log: Logger,
  probe: Probe,
): Required<Pools> {
  const transport = () => countingTransport(createSocketTransport(env.clock), metrics);
  const create = (pool: GossipConfig) =>
    createGossipPool(pool, { env, log, metrics, transport: transport() });
  const cluster = createOwnCluster(config, {
    nodeId,
    store: identityFile(config),
    lan: () => lan,
    probe,
    env,
    log,
  });
  const lan: GossipPool = create(lanConfig(config, nodeId, cluster));
  if (cluster instanceof ServerCluster) collectForeignServers(metrics, cluster);
  const hasWan = config.isServer && config.ports.serfWan > 0;
  const wan: GossipPool | undefined = hasWan
    ? create(wanConfig(config, nodeId, () => wan?.members() ?? []))
    : undefined;
  return { lan, wan, cluster };
}

export function createOwnCluster(
  { datacenter, isServer, lanJoin, nodeName }: Config,
  parts: Omit<OwnClusterOptions, 'datacenter' | 'joinAddresses' | 'nodeName'>,
): OwnCluster {
  const joinAddresses = cachedJoinAddresses(lanJoin, parts.env.clock, parts.log);
  const options = { ...parts, datacenter, joinAddresses, nodeName };
  return isServer ? new ServerCluster(options) : new ClientCluster(options);
}

export function lanConfig(config: Config, nodeId: string, cluster: OwnCluster): GossipConfig {
  const self = { nodeName: config.nodeName, nodeId, datacenter: config.datacenter };
  return {
    ...commonConfig(config),
    pool: 'lan',
    nodeName: config.nodeName,
    bindAddress: config.serfLanBind,
    bindPort: config.ports.serfLan,
    advertiseAddress: config.advertiseAddress,
    advertisePort: config.ports.serfLan,
    tags: lanTags(config, nodeId),
    timers: tuned(LAN_TIMERS, config.gossipLan, config.reconnectTimeoutMs),
    snapshotPath: dataFile(config, 'local.snapshot'),
    keyringPath: keyringFile(config, 'local.keyring'),
    mergeCheck: (members, isJoin) => lanMergeProblem(self, members) ?? cluster.gossipProblem(members, isJoin),
    isAllowedAddress: allowed(config.serfLanAllowedCidrs),
  };
}

function wanConfig(config: Config, nodeId: string, known: GossipPool['members']): GossipConfig {
  return {
    ...commonConfig(config),
    pool: 'wan',
    nodeName: `${config.nodeName}.${config.datacenter}`,
    bindAddress: config.serfWanBind,
    bindPort: config.ports.serfWan,
    advertiseAddress: config.advertiseAddressWan,
    advertisePort: config.ports.serfWan,
    tags: wanTags(config, nodeId),
    timers: tuned(WAN_TIMERS, config.gossipWan, config.reconnectTimeoutWanMs),
    snapshotPath: dataFile(config, 'remote.snapshot'),
    remoteServersPath: dataFile(config, 'remote.servers'),
    keyringPath: keyringFile(config, 'remote.keyring'),
    mergeCheck: (members, isJoin) =>
      wanMergeProblem(members) ?? (isJoin ? wanJoinProblem(known(), members) : undefined),
    isAllowedAddress: allowed(config.serfWanAllowedCidrs),
  };
}

function commonConfig(config: Config) {
  return {
    keys: config.encrypt === '' ? [] : [Buffer.from(config.encrypt, 'base64')],
    encryptVerifyIncoming: config.encryptVerifyIncoming,
    encryptVerifyOutgoing: config.encryptVerifyOutgoing,
    rejoinAfterLeave: config.rejoinAfterLeave,
  };
}

function allowed(networks: readonly string[]): ((address: string) => boolean) | undefined {
  return networks.length === 0 ? undefined : inNetworks(networks);
}

function tuned(profile: GossipTimers, tuning: Config['gossipLan'], reconnectTimeoutMs: number): GossipTimers {
  return { ...profile, ...tuning, reconnectTimeoutMs };
}

function dataFile(config: Config, name: string): string | undefined {
  return config.dataDir === undefined ? undefined : join(config.dataDir, 'serf', name);
}

function keyringFile(config: Config, name: string): string | undefined {
  return config.disableKeyringFile ? undefined : dataFile(config, name);
}

interface Self {
  readonly nodeName: string;
  readonly nodeId: string;
  readonly datacenter: string;
}

/** @returns the reason to reject the merge, or undefined to accept it */
export function lanMergeProblem(self: Self, members: readonly GossipMember[]): string | undefined {
  const nameById = new Map<string, string>();
  for (const member of members) {
    const { id = '', role = '', dc = '', segment = '' } = member.tags;
    if (id !== '' && member.status !== 'left') {
      if (id === self.nodeId && member.name !== self.nodeName) {
        return `Member '${member.name}' has conflicting node ID '${id}' with this agent's ID`;
      }
      const other = nameById.get(id);
      if (other !== undefined && other !== member.name) {
        return `Member '${member.name}' has conflicting node ID '${id}' with member '${other}'`;
      }
      nameById.set(id, member.name);
    }
    if (role !== 'node' && role !== 'consul') continue;
    if (dc !== self.datacenter) return `Member '${member.name}' part of wrong datacenter '${dc}'`;
    if (segment !== '') return `Member '${member.name}' part of wrong segment '${segment}' (expected '')`;
  }
  return undefined;
}

/** Only servers belong to the WAN pool. */
export function wanMergeProblem(members: readonly GossipMember[]): string | undefined {
  const nonServer = members.find((member) => member.tags.role !== 'consul');
  return nonServer === undefined ? undefined : `Member '${nonServer.name}' is not a server`;
}
