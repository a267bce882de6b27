/** Keys that are deprecated aliases, ignored, or rejected as unsupported security features. */

import { anything, mapOf, unused } from '../../shared/model/schema.ts';
import {
  bool,
  durationMs,
  float,
  int,
  stringList,
  stringMap,
  text,
  unsupportedSecurity,
} from './setting-kinds.ts';
import { OLD_TLS_SETTINGS } from './tls-settings.ts';

export const COMPATIBILITY_SETTINGS = {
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
    nonVotingServer: bool('Deprecated alias of `-read-replica`.', {
      flag: 'non-voting-server',
      warning: "The 'non_voting_server' field is deprecated. Use the 'read_replica' field instead.",
    }),
  }),
  ...unsupportedSecurity('only the built-in CA is supported', {
    caProvider: text('', { file: 'connect.ca_provider', default: 'consul' }),
  }),
  ...unsupportedSecurity('use auto_encrypt instead of auto_config to distribute agent certificates', {
    autoConfig: mapOf(anything(), ''),
  }),
  ...OLD_TLS_SETTINGS,
  ...unused('', {
    tlsPreferServerCipherSuites: bool('', {
      warning: "The 'tls_prefer_server_cipher_suites' field is deprecated and will be ignored.",
    }),
  }),
  ...unused('there is no service mesh', {
    meshGatewayWanFederation: bool('', { file: 'connect.enable_mesh_gateway_wan_federation' }),
    sidecarDeregisterAfter: text('', { file: 'connect.default_deregister_critical_service_after' }),
    caLeafRootChangeSpread: text('', { file: 'connect.test_ca_leaf_root_change_spread' }),
    enableCentralServiceConfig: bool('', { default: true }),
    grpcAddresses: text('', { file: 'addresses.grpc' }),
    grpcTlsAddresses: text('', { file: 'addresses.grpc_tls' }),
    grpcKeepaliveInterval: text('', { file: 'performance.grpc_keepalive_interval' }),
    grpcKeepaliveTimeout: text('', { file: 'performance.grpc_keepalive_timeout' }),
    xdsLoadBalancing: bool('', { file: 'performance.enable_xds_load_balancing', default: true }),
    federationStateAntiEntropySyncInterval: durationMs(''),
    xds: anything(''),
    primaryGateways: stringList('Ignored: there are no mesh gateways.', {
      flag: 'primary-gateway',
    }),
    primaryGatewaysInterval: durationMs('', { default: 30_000 }),
  }),
  ...unused('it belongs to Consul Enterprise', {
    aclManagedServiceProvider: anything('', { file: 'acl.tokens.managed_service_provider' }),
    aclMspDisableBootstrap: bool('', { file: 'acl.msp_disable_bootstrap' }),
    cloud: anything(''),
    licensePath: text(''),
    licensePollBaseTime: text(''),
    licensePollMaxTime: text(''),
    licenseUpdateBaseTime: text(''),
    licenseUpdateMaxTime: text(''),
    partition: text(''),
    reporting: anything(''),
    segment: text('Ignored: network segments are a Consul Enterprise feature.', { flag: 'segment' }),
    segments: anything(''),
  }),
  ...unused('', {
    disableKvKeyValidation: bool('', {
      warning:
        'disable_kv_key_validation has no effect: key names are not restricted, as in Consul before 1.22',
    }),
  }),
  ...unused('the HTTP server uses built-in timeouts', {
    httpReadTimeout: durationMs('', { file: 'http_config.read_timeout' }),
    httpReadHeaderTimeout: durationMs('', { file: 'http_config.read_header_timeout' }),
    httpWriteTimeout: durationMs('', { file: 'http_config.write_timeout' }),
    httpIdleTimeout: durationMs('', { file: 'http_config.idle_timeout' }),
  }),
  ...unused('it is internal to Consul', {
    aeInterval: text(''),
    checkDeregisterIntervalMin: text(''),
    checkReapInterval: text(''),
    consul: anything(''),
    segmentLimit: int(''),
    segmentNameLimit: int(''),
    syncCoordinateIntervalMin: text(''),
    syncCoordinateRateTarget: float(''),
  }),
  // `init` wrote it up to 0.10.0, also into Compose volumes, which nobody edits.
  ...unused('an agent serves requests on one core. Add gateways or gateway processes for more capacity', {
    httpThreads: int('', { file: 'performance.http_threads' }),
  }),
  ...unused('there is no peering', {
    peeringEnabled: bool('', { file: 'peering.enabled', default: true }),
    testAllowPeerRegistrations: bool('', { file: 'peering.test_allow_peer_registrations' }),
  }),
  ...unused('the web UI has no service mesh metrics', {
    metricsProvider: text('', { file: 'ui_config.metrics_provider' }),
    metricsProviderFiles: stringList('', { file: 'ui_config.metrics_provider_files' }),
    metricsProviderOptions: text('', { file: 'ui_config.metrics_provider_options_json' }),
    metricsProxy: anything('', { file: 'ui_config.metrics_proxy' }),
    dashboardUrlTemplates: stringMap('', { file: 'ui_config.dashboard_url_templates' }),
  }),
  ...unused('the Raft log always uses the built-in WAL, which checksums every record', {
    raftLogstore: anything('', { old: ['raft_boltdb'] }),
  }),
  ...unused('agents always receive changes immediately', {
    enableStreaming: bool('', { file: 'rpc.enable_streaming', default: true }),
    useStreamingBackend: bool('', { default: true }),
  }),
  ...unused('there are no experimental features', {
    experiments: stringList(''),
    featureGates: anything(''),
  }),
  ...unused('request bodies have built-in size limits', {
    httpMaxRequestBodySize: anything('', { file: 'limits.http_max_request_body_size' }),
  }),
  ...unused('version information is set at build time', {
    version: text(''),
    versionPrerelease: text(''),
    versionMetadata: text(''),
    revision: text(''),
    buildDate: text(''),
  }),
  ...unused('the agent never checks for updates or reports usage', {
    disableAnonymousSignature: bool('', { default: true }),
    disableUpdateCheck: bool('', { default: true }),
  }),
  ...unused('node IDs are random', {
    disableHostNodeId: bool('Ignored: generated node IDs are always random.', {
      flag: 'disable-host-node-id',
      default: true,
    }),
  }),
  ...unused('Raft pre-vote is always enabled', {
    raftPrevoteDisabled: bool(''),
  }),
  ...unused('the protocol version is not configurable', {
    protocol: int('Ignored: the protocol version is not configurable.', { flag: 'protocol', default: 2 }),
    raftProtocol: int('Ignored: the Raft version is not configurable.', {
      flag: 'raft-protocol',
      default: 3,
    }),
  }),
  ...unused('logs go to standard output and to log_file', {
    enableSyslog: bool('Ignored: logs go to standard output and to -log-file.', { flag: 'syslog' }),
    syslogFacility: text('', { default: 'LOCAL0' }),
  }),
  ...unused('use advertise_addr and tagged_addresses instead', {
    advertiseAddrIpv4: text(''),
    advertiseAddrIpv6: text(''),
    advertiseAddrWanIpv4: text(''),
    advertiseAddrWanIpv6: text(''),
  }),
  ...unused('entries are written with `config write`. A server does not start with intentions here', {
    configEntries: anything(''),
  }),
  ...unused('cache refreshes are not rate-limited', {
    cacheEntryFetchRate: float('', { file: 'cache.entry_fetch_rate' }),
    cacheEntryFetchMaxBurst: int('', { file: 'cache.entry_fetch_max_burst', default: 2 }),
  }),
};
