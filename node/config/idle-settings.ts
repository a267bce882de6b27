/** Consul keys that are deprecated aliases, ignored, or rejected as unsupported security features. */

import { anything, unused } from '../../shared/model/shape.ts';
import { bool, durationMs, float, int, promised, text, textMap, texts } from './setting-kinds.ts';
import { OLD_TLS_SETTINGS } from './tls-settings.ts';

export const IDLE_SETTINGS = {
  ...unused('', {
    aclDatacenter: text('', {
      warning: "The 'acl_datacenter' field is deprecated. Use the 'primary_datacenter' field instead.",
    }),
    aclReplicationToken: text('', {
      warning:
        "The 'acl_replication_token' field is deprecated. Use the 'acl.tokens.replication' field instead.",
    }),
    aclEnforceVersion8: bool('', {
      file: 'acl_enforce_version_8',
      default: true,
      warning: 'config key "acl_enforce_version_8" is deprecated and should be removed',
    }),
  }),
  ...unused('', {
    nonVotingServer: bool('Old name of `-read-replica`.', {
      flag: 'non-voting-server',
      warning: "The 'non_voting_server' field is deprecated. Use the 'read_replica' field instead.",
    }),
  }),
  ...promised('the servers sign certificates themselves', {
    caProvider: text('', { file: 'connect.ca_provider', default: 'consul' }),
  }),
  ...promised('there is no auto_config; auto_encrypt gives agents their certificates', {
    autoConfig: anything(''),
  }),
  ...OLD_TLS_SETTINGS,
  ...unused('', {
    tlsPreferServerCipherSuites: bool('', {
      warning: "The 'tls_prefer_server_cipher_suites' field is deprecated and will be ignored.",
    }),
  }),
  ...unused('there is no service mesh', {
    meshGatewayWanFederation: bool('', { file: 'connect.enable_mesh_gateway_wan_federation' }),
    caLeafRootChangeSpread: text('', { file: 'connect.test_ca_leaf_root_change_spread' }),
    enableCentralServiceConfig: bool('', { default: true }),
    grpcAddresses: text('', { file: 'addresses.grpc' }),
    grpcTlsAddresses: text('', { file: 'addresses.grpc_tls' }),
    grpcKeepaliveInterval: text('', { file: 'performance.grpc_keepalive_interval' }),
    grpcKeepaliveTimeout: text('', { file: 'performance.grpc_keepalive_timeout' }),
    xds: anything(''),
    primaryGateways: texts('Address of a mesh gateway in the primary datacenter.', {
      flag: 'primary-gateway',
    }),
    primaryGatewaysInterval: durationMs('', { default: 30_000 }),
  }),
  ...unused('it belongs to Consul Enterprise', {
    aclManagedServiceProvider: anything('', { file: 'acl.tokens.managed_service_provider' }),
    aclMspDisableBootstrap: bool('', { file: 'acl.msp_disable_bootstrap' }),
    cloud: anything(''),
    licensePath: text(''),
    partition: text(''),
    reporting: anything(''),
    segment: text('Only in Consul Enterprise, not here.', { flag: 'segment' }),
    segments: anything(''),
  }),
  ...unused('there is no peering', {
    peeringEnabled: bool('', { file: 'peering.enabled', default: true }),
    testAllowPeerRegistrations: bool('', { file: 'peering.test_allow_peer_registrations' }),
  }),
  ...unused('the web UI shows no metrics of the mesh', {
    metricsProvider: text('', { file: 'ui_config.metrics_provider' }),
    metricsProviderFiles: texts('', { file: 'ui_config.metrics_provider_files' }),
    metricsProviderOptions: text('', { file: 'ui_config.metrics_provider_options_json' }),
    metricsProxy: anything('', { file: 'ui_config.metrics_proxy' }),
    dashboardUrlTemplates: textMap('', { file: 'ui_config.dashboard_url_templates' }),
  }),
  ...unused('the log has a format of its own, with checksums in every record', {
    raftLogstore: anything('', { old: ['raft_boltdb'] }),
  }),
  ...unused('every agent hears of changes at once', {
    enableStreaming: bool('', { file: 'rpc.enable_streaming', default: true }),
    useStreamingBackend: bool('', { default: true }),
  }),
  ...unused('there are none', { experiments: texts('') }),
  ...unused('the program knows it', {
    version: text(''),
    versionPrerelease: text(''),
    versionMetadata: text(''),
    revision: text(''),
    buildDate: text(''),
  }),
  ...unused('nothing is sent to anybody outside', {
    disableAnonymousSignature: bool('', { default: true }),
    disableUpdateCheck: bool('', { default: true }),
  }),
  ...unused('node IDs are random', {
    disableHostNodeId: bool('Uses a random node ID instead of one derived from the host.', {
      flag: 'disable-host-node-id',
      default: true,
    }),
  }),
  ...unused('servers always ask before they stand for election', {
    raftPrevoteDisabled: bool(''),
  }),
  ...unused('there is one version', {
    protocol: int('Sets the protocol version. Defaults to latest.', { flag: 'protocol', default: 2 }),
    raftProtocol: int('Sets the Raft protocol version. Defaults to latest.', {
      flag: 'raft-protocol',
      default: 3,
    }),
  }),
  ...unused('logs go to standard output and to log_file', {
    enableSyslog: bool('Enables logging to syslog.', { flag: 'syslog' }),
    syslogFacility: text('', { default: 'LOCAL0' }),
  }),
  ...unused('advertise_addr and tagged_addresses say it', {
    advertiseAddrIpv4: text(''),
    advertiseAddrIpv6: text(''),
    advertiseAddrWanIpv4: text(''),
    advertiseAddrWanIpv6: text(''),
  }),
  ...unused('entries are written with `config write`', { configEntries: anything('') }),
  ...unused('nothing limits how often cached answers are refreshed', {
    cacheEntryFetchRate: float('', { file: 'cache.entry_fetch_rate' }),
    cacheEntryFetchMaxBurst: int('', { file: 'cache.entry_fetch_max_burst', default: 2 }),
  }),
};
