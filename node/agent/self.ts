/** Builds the data of `/v1/agent/self` and `info`. */

import { isIPv6 } from 'node:net';
import os from 'node:os';
import { formatDurationMs } from '../../shared/formats/durations.ts';
import { CONSUL_API_VERSION, type Member } from '../../shared/model/agent.ts';
import { isTree } from '../../shared/model/read-tree.ts';
import { type Config, namedSettings } from '../config/config.ts';
import { type GossipMember, MEMBER_STATUS_NUMBER } from '../gossip/types.ts';
import { visibleTags } from './gossip-tags.ts';

export type Stats = Readonly<Record<string, Readonly<Record<string, string>>>>;

/** Converts a gossip member to the API format, without Proconsul-specific tags. */
export function toApiMember(member: GossipMember): Member {
  const [protocolMin, protocolMax, protocolCur, delegateMin, delegateMax, delegateCur] = member.versions;
  return {
    Name: member.name,
    Addr: member.address,
    Port: member.port,
    Tags: visibleTags(member.tags),
    Status: MEMBER_STATUS_NUMBER[member.status],
    ProtocolMin: protocolMin,
    ProtocolMax: protocolMax,
    ProtocolCur: protocolCur,
    DelegateMin: delegateMin,
    DelegateMax: delegateMax,
    DelegateCur: delegateCur,
  };
}

export function buildStats(): Readonly<Record<string, string>> {
  return { prerelease: '', revision: '', version: CONSUL_API_VERSION };
}

/** The `runtime` section. `goroutines` reports the closest equivalent: active libuv handles and requests. */
export function runtimeStats(): Readonly<Record<string, string>> {
  return {
    arch: process.arch === 'x64' ? 'amd64' : process.arch,
    cpu_count: String(os.cpus().length),
    goroutines: String(process.getActiveResourcesInfo().length),
    max_procs: String(os.availableParallelism()),
    os: process.platform,
    version: process.version,
  };
}

/** The settings that tools read from `DebugConfig`; secrets are hidden. */
export function debugConfig(config: Config, nodeId: string): Record<string, unknown> {
  const { Telemetry, UIConfig, ...named } = namedSettings(config);
  const { bindAddress, advertiseAddress, advertiseAddressWan, serfLanBind, serfWanBind, ports } = config;
  const tcp = (address: string, port: number) => listening('tcp', [address], port)[0] ?? '';
  return {
    ...named,
    ...accessControl(config),
    ACLDatacenter: config.primaryDatacenter,
    DNSAddrs: ['tcp', 'udp'].flatMap((network) => listening(network, config.dnsAddresses, ports.dns)),
    DevMode: config.isDev,
    // Redacted even if unset.
    EncryptKey: 'hidden',
    GRPCPort: -1,
    GRPCTLSPort: -1,
    HTTPAddrs: listening('tcp', config.httpAddresses, ports.http),
    HTTPSAddrs: listening('tcp', config.httpsAddresses, ports.https),
    NodeID: nodeId,
    Revision: '',
    RPCAdvertiseAddr: tcp(advertiseAddress, ports.server),
    RPCBindAddr: tcp(bindAddress, ports.server),
    SerfAdvertiseAddrLAN: tcp(advertiseAddress, ports.serfLan),
    SerfAdvertiseAddrWAN: tcp(advertiseAddressWan, ports.serfWan),
    SerfBindAddrLAN: tcp(serfLanBind, ports.serfLan),
    SerfBindAddrWAN: tcp(serfWanBind, ports.serfWan),
    Telemetry: {
      ...(isTree(Telemetry) && Telemetry),
      PrometheusOpts: { Expiration: formatDurationMs(config.telemetry.prometheusRetentionMs) },
    },
    UIConfig: { ...(isTree(UIConfig) && UIConfig), Enabled: config.uiEnabled },
    Version: CONSUL_API_VERSION,
    VersionPrerelease: '',
  };
}

/** Secrets are redacted even if unset. */
function accessControl({ acl, datacenter, nodeName }: Config): Record<string, unknown> {
  const hidden = 'hidden';
  return {
    ACLDefaultPolicy: acl.defaultPolicy,
    ACLEnableKeyListPolicy: acl.enableKeyListPolicy,
    ACLInitialManagementToken: hidden,
    ACLResolverSettings: {
      ACLDefaultPolicy: acl.defaultPolicy,
      ACLDownPolicy: acl.downPolicy,
      ACLPolicyTTL: formatDurationMs(acl.policyTtlMs),
      ACLRoleTTL: formatDurationMs(acl.roleTtlMs),
      ACLTokenTTL: formatDurationMs(acl.tokenTtlMs),
      ACLsEnabled: acl.enabled,
      Datacenter: datacenter,
      NodeName: nodeName,
    },
    ACLTokenReplication: acl.enableTokenReplication,
    ACLTokens: {
      ACLAgentRecoveryToken: hidden,
      ACLAgentToken: hidden,
      ACLConfigFileRegistrationToken: hidden,
      ACLDefaultToken: hidden,
      ACLReplicationToken: hidden,
      EnablePersistence: acl.enableTokenPersistence,
    },
    ACLsEnabled: acl.enabled,
  };
}

function listening(network: string, addresses: readonly string[], port: number): string[] {
  const hostOf = (address: string) => (isIPv6(address) ? `[${address}]` : address);
  // A Unix socket address already has a scheme and needs no port.
  return port <= 0
    ? []
    : addresses.map((address) =>
        address.startsWith('unix://') ? address : `${network}://${hostOf(address)}:${port}`,
      );
}
