/** The agent's gossip tags: Consul's standard ones, plus Proconsul-specific ones that the API hides. */

import { EVERY_NAME } from '../../shared/collections/name-filter.ts';
import { formatDurationMs } from '../../shared/formats/durations.ts';
import { joinHostPort } from '../../shared/formats/go-errors.ts';
import { CONSUL_API_VERSION } from '../../shared/model/agent.ts';
import { SUPPORTED_LEVEL } from '../../shared/wire/protocol-level.ts';
import type { Config } from '../config/config.ts';
import type { GossipPool } from '../gossip/types.ts';
import {
  CLUSTER_TAG,
  DRAIN_TAG,
  HTTP_ADDRESS_TAG,
  HTTPS_ADDRESS_TAG,
  ISOLATED_TAG,
  LEVEL_TAG,
  LOST_LINES_TAG,
  META_KEYS_TAG,
  ORPHANS_TAG,
  REJECTED_TOKEN_TAG,
  SCRIPTS_TAG,
  SYNC_REFUSED_TAG,
  SYNC_STALLED_TAG,
  VERSION_TAG,
} from '../rpc/server-members.ts';
import { PRODUCT_VERSION } from './product-version.ts';

export function lanTags(config: Config, nodeId: string): Record<string, string> {
  const common = {
    acls: config.acl.enabled ? '1' : '0',
    build: `${CONSUL_API_VERSION}:`,
    dc: config.datacenter,
    id: nodeId,
    segment: '',
    [VERSION_TAG]: PRODUCT_VERSION,
    [LEVEL_TAG]: String(SUPPORTED_LEVEL),
    ...(!config.hostFloatingServices && { [DRAIN_TAG]: '1' }),
    ...(config.enableScriptChecks && { [SCRIPTS_TAG]: '1' }),
    ...(config.extendedMetaKeys && { [META_KEYS_TAG]: '1' }),
    vsn: '2',
    vsn_max: '3',
    vsn_min: '2',
    ...addressTag(HTTP_ADDRESS_TAG, config.httpAddresses, config.ports.http, config),
    ...addressTag(HTTPS_ADDRESS_TAG, config.httpsAddresses, config.ports.https, config),
  };
  if (!config.isServer) {
    const { advertiseReconnectTimeoutMs } = config;
    const timeout = advertiseReconnectTimeoutMs > 0 && {
      rc_tm: formatDurationMs(advertiseReconnectTimeoutMs),
    };
    return { ...common, role: 'node', ...timeout };
  }
  return {
    ...common,
    ...serverTags(config),
    ...(config.ports.serfWan > 0 ? { wan_join_port: String(config.ports.serfWan) } : {}),
  };
}

export function wanTags(config: Config, nodeId: string): Record<string, string> {
  const { wan_join_port: _lanOnly, ...tags } = lanTags(config, nodeId);
  return visibleTags(tags);
}

/** Announces a tag's value unless it is unchanged. Undefined removes the tag. */
export function setTag(pool: GossipPool, tag: string, value: string | undefined): void {
  const { [tag]: previous, ...tags } = pool.localMember().tags;
  if (value === previous) return;
  const next = value === undefined ? tags : { ...tags, [tag]: value };
  try {
    pool.setTags(next);
  } catch (error) {
    if (!(ORPHANS_TAG in next)) throw error;
    // Beside IPv6 addresses and a long datacenter name, the filter can exceed gossip's 512 bytes.
    pool.setTags({ ...next, [ORPHANS_TAG]: EVERY_NAME });
  }
}

/** Tags as `/v1/agent/members` shows them. */
export function visibleTags(tags: Readonly<Record<string, string>>): Record<string, string> {
  const {
    [HTTP_ADDRESS_TAG]: _http,
    [HTTPS_ADDRESS_TAG]: _https,
    [VERSION_TAG]: _version,
    [LEVEL_TAG]: _level,
    [SYNC_REFUSED_TAG]: _refused,
    [SYNC_STALLED_TAG]: _stalled,
    [REJECTED_TOKEN_TAG]: _token,
    [LOST_LINES_TAG]: _log,
    [DRAIN_TAG]: _drain,
    [SCRIPTS_TAG]: _scripts,
    [META_KEYS_TAG]: _meta,
    [ISOLATED_TAG]: _isolated,
    [CLUSTER_TAG]: _cluster,
    [ORPHANS_TAG]: _orphans,
    ...visible
  } = tags;
  return visible;
}

function serverTags(config: Config): Record<string, string> {
  const { caFile, caPath } = config.tls.internalRpc;
  return {
    role: 'consul',
    port: String(config.ports.server),
    raft_vsn: '3',
    ...(caFile !== '' || caPath !== '' ? { use_tls: '1' } : {}),
    ft_fs: '1',
    ...(config.bootstrap && !config.isDev ? { bootstrap: '1' } : {}),
    ...(config.readReplica ? { nonvoter: '1', read_replica: '1' } : {}),
    ...(config.bootstrapExpect > 0 ? { expect: String(config.bootstrapExpect) } : {}),
  };
}

/**
 * Replaces a wildcard listen address with the advertise address. A loopback address is usable only on this
 * host.
 */
function addressTag(
  tag: string,
  [listening]: readonly string[],
  port: number,
  { advertiseAddress }: Config,
): Record<string, string> {
  if (listening === undefined || listening.startsWith('unix://') || port <= 0) return {};
  const isAny = listening === '0.0.0.0' || listening === '::' || listening === '[::]';
  const host = isAny ? advertiseAddress : listening.replace(/^\[|\]$/g, '');
  return { [tag]: joinHostPort(host, port) };
}
