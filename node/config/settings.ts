/**
 * The schema of the agent's configuration. The file parser, flags and their help, defaults, validation, the
 * `Config` type, `DebugConfig` in `/v1/agent/self` and docs/reference/configuration.md all derive from it.
 *
 * To add a key, declare it here and read it where it is needed. A test fails if a key is never read.
 */

import { isIP } from 'node:net';
import { metadataProblem } from '../../shared/catalog/metadata.ts';
import { parseServerAddress, parseServerName } from '../../shared/dns/addresses.ts';
import { DNS_SETTINGS } from '../../shared/dns/config.ts';
import { MIN_MEMORY_LIMIT_BYTES } from '../../shared/load/limits.ts';
import { AutopilotSettings, DEFAULT_AUTOPILOT } from '../../shared/model/autopilot.ts';
import { REPORT_INTERVAL_MS } from '../../shared/model/consumers.ts';
import { CheckDefinition, ServiceDefinition } from '../../shared/model/definitions.ts';
import { isTree, type Leaf, leavesOf } from '../../shared/model/read-tree.ts';
import { anything, struct, transformed, unused } from '../../shared/model/schema.ts';
import { isAnyAddress, networkList } from './addresses.ts';
import { COMPATIBILITY_SETTINGS } from './compatibility-settings.ts';
import {
  ACL,
  AUDIT,
  DOCKER,
  gossip,
  joinSettings,
  LOGGING,
  PORTS,
  SNAPSHOT_AGENT,
  TELEMETRY,
} from './setting-groups.ts';
import {
  address,
  addresses,
  bindProblem,
  bool,
  caConfig,
  checked,
  durationMs,
  float,
  gossipKeyProblem,
  type HostFacts,
  headerProblem,
  inBlock,
  int,
  listOf,
  lowerCase,
  networks,
  noSockets,
  oneOf,
  orDefault,
  requestLimitMode,
  stringList,
  stringMap,
  text,
  withDefaults,
  zone,
} from './setting-kinds.ts';
import { TLS_SETTINGS } from './tls-settings.ts';

const ipProblem = (given: string, key: string) =>
  given !== '' && isIP(given) === 0 && `${key}: invalid ip address: ${given}`;
const HOUR_MS = 3_600_000;
/** Metadata services, in order: AWS/GCE/Azure/OpenStack, AWS IPv6, AWS ECS, Alibaba, Oracle. */
const METADATA_NETWORKS = [
  '169.254.169.254/32',
  'fd00:ec2::254/128',
  '169.254.170.2/32',
  '100.100.100.200/32',
  '192.0.0.192/32',
];
const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

export const SETTINGS = struct('', {
  // Identity and role.
  datacenter: checked(
    lowerCase(
      text('Datacenter that this node belongs to.', {
        flag: 'datacenter',
        default: 'dc1',
        self: 'Datacenter',
      }),
    ),
    (given) => {
      if (given === '') return 'datacenter cannot be empty';
      return (
        !/^[a-z0-9_-]+$/.test(given) &&
        `datacenter cannot be ${JSON.stringify(given)}. Please use only [a-z0-9-_]`
      );
    },
  ),
  primaryDatacenter: checked(
    lowerCase(
      text('Datacenter that is authoritative for replicated data such as ACLs. Defaults to `datacenter`.', {
        self: 'PrimaryDatacenter',
      }),
    ),
    (given) =>
      !/^[a-z0-9_-]*$/.test(given) &&
      `primary_datacenter can only contain lowercase alphanumeric, - or _ characters. received: ${JSON.stringify(given)}`,
  ),
  dataDir: transformed(
    text('Directory for everything that must survive a restart.', { flag: 'data-dir', self: 'DataDir' }),
    (given) => given || undefined,
  ),
  nodeName: checked(
    transformed(
      text('Node name, which no other member may share. Defaults to the host name.', {
        flag: 'node',
        self: 'NodeName',
      }),
      (given, host: HostFacts) => given || host.hostname,
    ),
    (given) => given.trim() === '' && 'node_name cannot be empty',
  ),
  nodeId: checked(
    lowerCase(text('UUID that identifies the node. Generated on first start if unset.', { flag: 'node-id' })),
    (given) => given !== '' && !UUID.test(given) && `node_id invalid: ${JSON.stringify(given)} is not a UUID`,
  ),
  nodeMeta: checked(
    stringMap('Node metadata. The flag takes `key:value`.', {
      flag: 'node-meta',
      self: 'NodeMeta',
    }),
    (given) => {
      const problem = metadataProblem(given);
      return problem && `node_meta invalid: ${problem}`;
    },
  ),
  isServer: bool('Runs a server, which takes part in Raft and stores the cluster state.', {
    file: 'server',
    flag: 'server',
    self: 'ServerMode',
    dev: true,
  }),
  bootstrap: bool('Lets this server form a cluster alone and elect itself.', {
    flag: 'bootstrap',
    self: 'Bootstrap',
  }),
  bootstrapExpect: int('Forms a new cluster once this many servers have found each other.', {
    flag: 'bootstrap-expect',
    min: 0,
    self: 'BootstrapExpect',
  }),
  readReplica: bool(
    'Runs a non-voting server, which serves reads but does not count toward the quorum. Adds read capacity without slowing writes.',
    { flag: 'read-replica', self: 'ReadReplica' },
  ),

  // Bind and advertise addresses.
  bindAddress: checked(
    address('Local address for gossip and RPC.', {
      file: 'bind_addr',
      flag: 'bind',
      default: '0.0.0.0',
      dev: '127.0.0.1',
      self: 'BindAddr',
    }),
    bindProblem,
  ),
  advertiseAddress: checked(
    address('Address at which other members reach this node.', {
      file: 'advertise_addr',
      flag: 'advertise',
      self: 'AdvertiseAddrLAN',
    }),
    (given) => {
      if (isAnyAddress(given)) return 'Advertise address cannot be 0.0.0.0, :: or [::]';
      return (
        given !== '' &&
        isIP(given) === 0 &&
        `advertise_addr must be an ip address, got ${JSON.stringify(given)}`
      );
    },
  ),
  advertiseAddressWan: checked(
    address('Address at which other datacenters reach this node. Defaults to `advertise_addr`.', {
      file: 'advertise_addr_wan',
      flag: 'advertise-wan',
      self: 'AdvertiseAddrWAN',
    }),
    (given) => {
      if (isAnyAddress(given)) return 'Advertise WAN address cannot be 0.0.0.0, :: or [::]';
      return given !== '' && isIP(given) === 0 && `advertise_addr_wan: invalid ip address: ${given}`;
    },
  ),
  locality: struct('', {
    region: text('Region that the node is in.'),
    zone: text('Zone that the node is in.'),
  }),
  taggedAddresses: stringMap(
    'Additional named addresses of this node. `lan` and `wan` are set automatically.',
    {
      self: 'TaggedAddresses',
    },
  ),
  translateWanAddrs: bool('Returns `wan` addresses for nodes and services in other datacenters.', {
    self: 'TranslateWANAddrs',
  }),
  serfLanBind: checked(
    address('Overrides `bind_addr` for LAN gossip.', { file: 'serf_lan', flag: 'serf-lan-bind' }),
    ipProblem,
  ),
  serfWanBind: checked(
    address('Overrides `bind_addr` for WAN gossip.', { file: 'serf_wan', flag: 'serf-wan-bind' }),
    ipProblem,
  ),
  clientAddresses: noSockets(
    addresses('Local addresses for the HTTP, HTTPS and DNS listeners.', {
      file: 'client_addr',
      flag: 'client',
      default: '127.0.0.1',
      self: 'ClientAddrs',
    }),
    'client_addr',
  ),
  httpAddresses: addresses('Overrides `client_addr` for HTTP. Use `unix://path` for a Unix socket.', {
    file: 'addresses.http',
  }),
  httpsAddresses: addresses('Overrides `client_addr` for HTTPS.', { file: 'addresses.https' }),
  dnsAddresses: noSockets(
    addresses('Overrides `client_addr` for DNS.', { file: 'addresses.dns' }),
    'DNS address',
  ),
  ports: PORTS,

  // Gossip pools.
  lanJoin: joinSettings(''),
  wanJoin: joinSettings('-wan'),
  rejoinAfterLeave: bool('Contacts the last known members at startup, even after a graceful leave.', {
    self: 'RejoinAfterLeave',
    flag: 'rejoin',
  }),
  leaveOnTerminate: bool('Leaves the cluster gracefully on SIGTERM.', {
    default: true,
    server: false,
    self: 'LeaveOnTerm',
  }),
  skipLeaveOnInterrupt: bool('Does not leave the cluster when it is interrupted (SIGINT).', {
    server: true,
    self: 'SkipLeaveOnInt',
  }),
  serfLanAllowedCidrs: networks('Networks (CIDR) from which LAN members are accepted.', {
    self: 'SerfAllowedCIDRsLAN',
    flag: 'serf-lan-allowed-cidrs',
  }),
  serfWanAllowedCidrs: networks('Networks (CIDR) from which WAN members are accepted.', {
    self: 'SerfAllowedCIDRsWAN',
    flag: 'serf-wan-allowed-cidrs',
  }),
  encrypt: checked(
    transformed(
      text('Base64 key that encrypts gossip, as printed by `proconsul keygen`.', { flag: 'encrypt' }),
      // A key that was read from a file ends with a line break. A blank file must not disable encryption.
      (given) => given.replace(/[\r\n]/g, '') || given,
    ),
    gossipKeyProblem,
  ),
  encryptVerifyIncoming: bool(
    'Refuses gossip that is not encrypted. `false` also lets servers with default-deny ACLs replicate without a gossip key or TLS.',
    { self: 'EncryptVerifyIncoming', default: true },
  ),
  encryptVerifyOutgoing: bool('Encrypts all gossip that is sent.', { default: true }),
  disableKeyringFile: bool('Keeps gossip keys in memory only, so a restart discards keyring changes.', {
    self: 'DisableKeyringFile',
    flag: 'disable-keyring-file',
    dev: true,
  }),
  gossipLan: gossip(200, 1000, 500, 4),
  gossipWan: gossip(500, 5000, 3000, 6),
  advertiseReconnectTimeoutMs: durationMs(
    'Time after which other agents reap this client once it has failed. 0 uses their `reconnect_timeout`.',
    { self: 'AdvertiseReconnectTimeout' },
  ),
  reconnectTimeoutMs: durationMs('Time after which a failed LAN member is reaped.', {
    self: 'ReconnectTimeoutLAN',
    default: 72 * HOUR_MS,
  }),
  reconnectTimeoutWanMs: durationMs('Time after which a failed WAN member is reaped.', {
    self: 'ReconnectTimeoutWAN',
    default: 72 * HOUR_MS,
  }),
  disableCoordinates: bool('Disables network coordinates.', { self: 'DisableCoordinates' }),

  // TLS.
  tls: TLS_SETTINGS,
  autoEncrypt: struct('Certificates that agents get from the servers.', {
    tls: bool('Makes a client agent request its TLS certificate from the servers.', {
      self: 'AutoEncryptTLS',
    }),
    allowTls: bool('Allows servers to issue TLS certificates to client agents.', {
      self: 'AutoEncryptAllowTLS',
    }),
    dnsSan: stringList('Additional DNS SANs for the requested certificate.'),
    ipSan: stringList('Additional IP SANs for the requested certificate.'),
  }),
  enableAgentTlsForChecks: bool(
    "Makes TLS health checks present the agent's certificate and trust its CAs.",
    {
      self: 'EnableAgentTLSForChecks',
    },
  ),
  serverName: text('Default TLS server name for health checks when `enable_agent_tls_for_checks` is set.', {
    self: 'ServerName',
  }),
  autoReloadConfig: bool('Watches configuration, certificates and keys, and reloads them when they change.', {
    self: 'AutoReloadConfig',
    flag: 'auto-reload-config',
  }),

  // Servers.
  serverRejoinAgeMaxMs: durationMs(
    'Maximum downtime after which a server refuses to start. 0 means no limit.',
    { self: 'ServerRejoinAgeMax' },
  ),
  raftSnapshotThreshold: orDefault(
    int('Log entries between two snapshots.', { self: 'RaftSnapshotThreshold', default: 16_384 }),
  ),
  raftSnapshotIntervalMs: orDefault(
    durationMs('How often to check whether a Raft snapshot is due.', {
      self: 'RaftSnapshotInterval',
      default: 30_000,
    }),
  ),
  raftTrailingLogs: orDefault(
    int('Log entries retained after a snapshot.', { self: 'RaftTrailingLogs', default: 10_240 }),
  ),
  ...inBlock('performance', {
    raftMultiplier: int('Multiplier for Raft heartbeat and election timeouts.', {
      default: 5,
      dev: 1,
      min: 1,
      max: 10,
    }),
    leaveDrainTimeMs: durationMs('Time a leaving server waits for in-flight requests.', {
      self: 'LeaveDrainTime',
      default: 5000,
    }),
    rpcHoldTimeoutMs: durationMs('Time that a request waits for a leader.', {
      self: 'RPCHoldTimeout',
      default: 7000,
    }),
  }),
  snapshotAgent: SNAPSHOT_AGENT,
  autopilot: withDefaults(AutopilotSettings, DEFAULT_AUTOPILOT),
  historyBytes: int(
    "Memory limit in bytes, per server, for `proconsul history`. The leader's value applies. 0 disables history.",
    {
      default: 8 * 1024 * 1024,
      min: 0,
    },
  ),
  undoWindowMs: checked(
    durationMs(
      "How long servers keep deleted and overwritten values, secrets included, for `proconsul undo`. The leader's value applies. 0 keeps none.",
      { default: 0, self: 'UndoWindow' },
    ),
    (ms, key) => ms !== 0 && ms < 1000 && `${key} must be 0, or at least 1s`,
  ),
  undoBytes: int(
    'Memory budget in bytes, per server, for those values. A burst may briefly use twice as much.',
    {
      default: 64 * 1024 * 1024,
      min: 64 * 1024,
    },
  ),
  undoExclude: listOf(text(''), 'Key prefixes whose previous values are never kept for undo.'),
  consumerReportIntervalMs: checked(
    durationMs(
      'How often the agent reports its lookups, busiest callers and clock: from 1s to 5m. 0 turns off the counting of lookups, and on the leader `proconsul consumers`; the rest is then reported every 30s.',
      { default: 30_000 },
    ),
    (ms, key) =>
      ms !== 0 &&
      (ms < REPORT_INTERVAL_MS.min || ms > REPORT_INTERVAL_MS.max) &&
      `${key} must be 0, or from 1s to 5m`,
  ),
  sessionTtlMinMs: durationMs('Minimum session TTL.', { default: 10_000, self: 'SessionTTLMin' }),
  floatingMoveAfterMs: durationMs('Delay before the floating services of a failed agent are reassigned.', {
    default: 2000,
  }),
  floatingHeartbeatWaitMs: durationMs(
    'How long an expired floating TTL check keeps its status while the gateway of its heartbeats is down. 0 disables the wait.',
    { default: 300_000 },
  ),
  resumeTtlOnListen: bool(
    'After a detected crash, an unexpired TTL check regains its status as soon as the port accepts connections, without a heartbeat.',
    { default: false, self: 'ResumeTTLOnListen' },
  ),
  extendedMetaKeys: bool(
    "Allows `.`, `/` and `:` in a service's Meta keys. An agent's value applies to its own services, and the leader's to all others.",
    { default: false },
  ),
  floatingHosts: stringList(
    "The node names of the only agents, servers included, that may run floating services. The leader's value applies. Empty allows all.",
    { self: 'FloatingHosts' },
  ),
  hostFloatingServices: bool(
    'Whether the agent runs the checks of floating services. Set it to false and reload to drain the agent.',
    { default: true },
  ),

  ...inBlock('connect', {
    connectEnabled: bool('Enables the CA and intentions endpoints.', {
      file: 'enabled',
      default: true,
      self: 'ConnectEnabled',
    }),
    caConfig: caConfig(
      'Initial CA configuration: `cluster_id`, `private_key_type`, `private_key_bits` and certificate TTLs.',
    ),
  }),
  defaultIntentionPolicy: oneOf(
    'Policy that applies when no intention matches: `allow` or `deny`. Defaults to the ACL default policy.',
    'invalid default intention policy',
    { default: '', known: ['', 'allow', 'deny'] },
  ),

  // HTTP and DNS.
  unixSockets: struct('Ownership and permissions of Unix sockets. Unset values use the system defaults.', {
    user: text('Name or ID of the user that owns the sockets.', { self: 'UnixSocketUser' }),
    group: text('Numeric ID of the group that owns the sockets.', { self: 'UnixSocketGroup' }),
    mode: text('Socket permissions in octal, such as `0660`.', { self: 'UnixSocketMode' }),
  }),
  ...inBlock('http_config', {
    blockEndpoints: stringList('Path prefixes of API endpoints to block.', { self: 'HTTPBlockEndpoints' }),
    responseHeaders: checked(
      stringMap('Headers added to every response.', { self: 'HTTPResponseHeaders' }),
      headerProblem,
    ),
    allowWriteHttpFrom: networks('Networks (CIDR) that may send HTTP write requests. Empty allows all.', {
      self: 'AllowWriteHTTPFrom',
      flag: 'allow-write-http-from',
    }),
    useCache: bool('Enables the agent cache for `?cached` requests.', {
      self: 'HTTPUseCache',
      default: true,
    }),
    maxHeaderBytes: orDefault(
      int('Maximum size of request headers in bytes.', {
        self: 'HTTPMaxHeaderBytes',
        default: 65_536,
        min: 0,
      }),
    ),
  }),
  ...inBlock('limits', {
    requestLimits: struct(
      'Per-server rate limits, shared by all callers. Session renewals, heartbeats, check results and edits of tokens, policies and roles are exempt.',
      {
        mode: transformed(
          text('`disabled`, `permissive` (counts and logs) or `enforcing`.', { default: 'disabled' }),
          requestLimitMode,
        ),
        readRate: float('Reads per second per server. A negative value disables the limit.', { default: -1 }),
        writeRate: float('Writes per second per server. A negative value disables the limit.', {
          default: -1,
        }),
      },
    ),
    maxConnectionsPerClient: int(
      'Maximum concurrent HTTP connections per client address, and separately of held requests. 0 disables the limit.',
      {
        self: 'HTTPMaxConnsPerClient',
        file: 'http_max_conns_per_client',
        default: 200,
      },
    ),
    kvMaxValueSize: int('Maximum size of a KV value in bytes.', {
      default: 524_288,
      min: 0,
      self: 'KVMaxValueSize',
    }),
    memoryMaxBytes: checked(
      int(
        'Memory within which requests and connections are admitted, in bytes. 0 uses that of the machine or cgroup.',
      ),
      (given, key) =>
        given !== 0 &&
        given < MIN_MEMORY_LIMIT_BYTES &&
        `${key} must be 0 or at least ${MIN_MEMORY_LIMIT_BYTES}`,
    ),
    stateMaxBytes: int(
      "Storage quota: above it, writes that grow the state get status 507, apart from small reserves for registrations, sessions, locks and ACLs. The leader's value applies. 0: a third of the heap limit or a quarter of the available memory, whichever is less.",
      { min: 0 },
    ),
    txnMaxReqLen: int('Maximum size of a transaction request in bytes.', {
      default: 524_288,
      min: 0,
      self: 'TxnMaxReqLen',
    }),
    rpcRate: float(
      'Maximum RPCs per second from a client agent to the servers. 0 or less disables the limit.',
      {
        self: 'RPCRateLimit',
        default: -1,
      },
    ),
    rpcMaxBurst: int('Burst size for `rpc_rate`.', { self: 'RPCMaxBurst', default: 1000 }),
    httpsHandshakeTimeoutMs: durationMs('Timeout for the TLS handshake of an HTTPS connection.', {
      default: 5000,
    }),
    rpcHandshakeTimeoutMs: durationMs('Timeout for the handshake on the server RPC port.', {
      default: 5000,
    }),
    rpcMaxConnsPerClient: int(
      'Maximum concurrent RPC connections per client address. 0 disables the limit.',
      {
        self: 'RPCMaxConnsPerClient',
        default: 100,
      },
    ),
    ...unused('RPC connections use built-in timeouts', {
      rpcClientTimeout: durationMs('', { default: 60_000 }),
    }),
  }),
  defaultQueryTimeMs: durationMs('Wait time of a blocking query that does not specify `wait`.', {
    self: 'DefaultQueryTime',
    flag: 'default-query-time',
    default: 300_000,
  }),
  maxQueryTimeMs: durationMs('Upper limit for the `wait` of a blocking query.', {
    self: 'MaxQueryTime',
    flag: 'max-query-time',
    default: 600_000,
  }),
  discoveryMaxStaleMs: durationMs(
    'A positive value allows stale catalog and health reads up to this age by default.',
    {
      self: 'DiscoveryMaxStale',
    },
  ),
  disableHttpUnprintableCharFilter: bool('Accepts URL paths that contain non-printable characters.', {
    self: 'DisableHTTPUnprintableCharFilter',
  }),
  domain: zone(
    text('DNS zone in which services and nodes are published.', {
      flag: 'domain',
      default: 'consul.',
      self: 'DNSDomain',
    }),
    (given) => given.toLowerCase().replace(/\.?$/, '.'),
  ),
  altDomain: zone(
    text('Second DNS zone with the same records.', { self: 'DNSAltDomain', flag: 'alt-domain' }),
    (given) => given.toLowerCase().replace(/^(.+?)\.?$/, '$1.'),
  ),
  recursors: transformed(
    listOf(
      checked(address(''), (given) => {
        if (given === '') return undefined;
        if (isAnyAddress(given)) return 'DNS recursor address cannot be 0.0.0.0, :: or [::]';
        const isServer = (parseServerAddress(given) ?? parseServerName(given)) !== undefined;
        return (
          !isServer &&
          `DNS recursor ${JSON.stringify(given)} is not an IP address or host name with an optional port`
        );
      }),
      "Resolver for names outside the agent's DNS zones. A host name is resolved at startup and on a reload.",
      { flag: 'recursor', self: 'DNSRecursors' },
    ),
    (given) => given.filter(Boolean),
  ),
  dns: DNS_SETTINGS,
  uiEnabled: bool('Serves the web UI.', {
    file: 'ui_config.enabled',
    old: ['ui'],
    flag: 'ui',
    dev: true,
    self: 'EnableUI',
  }),
  uiDir: text('Serves the files in this directory as the web UI.', {
    self: 'UIConfig.Dir',
    file: 'ui_config.dir',
    old: ['ui_dir'],
    flag: 'ui-dir',
  }),
  uiContentPath: checked(
    transformed(
      text('URL path of the web UI.', {
        self: 'UIConfig.ContentPath',
        file: 'ui_config.content_path',
        old: ['ui_content_path'],
        flag: 'ui-content-path',
        default: '/ui/',
      }),
      (given) => `/${given.replace(/^\/+|\/+$/g, '')}/`.replace('//', '/'),
    ),
    (given) =>
      /^\/v\d+\/$/.test(given) && `ui-content-path cannot have 'v[0-9]'. received: ${JSON.stringify(given)}`,
  ),

  // Services, checks and watches.
  services: listOf(ServiceDefinition, 'Services of this agent.', { single: 'service' }),
  checks: listOf(CheckDefinition, 'Checks of this agent.', { single: 'check' }),
  enableScriptChecks: bool('Allows checks that run commands, including those registered over HTTP.', {
    self: 'EnableRemoteScriptChecks',
    flag: 'enable-script-checks',
  }),
  enableLocalScriptChecks: bool('Allows checks that run commands, but only in config files.', {
    self: 'EnableLocalScriptChecks',
    flag: 'enable-local-script-checks',
  }),
  checkUpdateIntervalMs: durationMs(
    'Delay before a check is synced to the servers when only its output has changed.',
    {
      default: 300_000,
      self: 'CheckUpdateInterval',
    },
  ),
  checkOutputMaxSize: checked(
    int('Bytes of output that are kept per check.', {
      flag: 'check_output_max_size',
      default: 4096,
      self: 'CheckOutputMaxSize',
    }),
    (given) =>
      given < 1 &&
      'check_output_max_size must be positive, to discard check output use the discard_check_output flag',
  ),
  discardCheckOutput: bool('Discards health check output.', { self: 'DiscardCheckOutput' }),
  checkDeniedNetworks: transformed(
    networks(
      `Networks (CIDR) that health checks may not connect to, since check output would expose their responses. Defaults to the cloud metadata services: ${METADATA_NETWORKS.join(', ')}.`,
    ),
    (given) => networkList(given.length === 0 ? METADATA_NETWORKS : given),
  ),
  disableRemoteExec: bool('Ignores remote commands sent with `exec`.', {
    self: 'DisableRemoteExec',
    default: true,
  }),
  watches: transformed(
    listOf(anything(), 'Watch definitions, with the same parameters as the `watch` command.'),
    (given) => given.filter(isTree),
  ),

  docker: DOCKER,

  // The process.
  logging: LOGGING,
  audit: AUDIT,
  telemetry: TELEMETRY,
  enableDebug: bool('Enables `/debug/pprof`.', { dev: true, self: 'EnableDebug' }),
  pidFile: text('Writes the process ID to this file.', { self: 'PidFile', flag: 'pid-file' }),

  acl: ACL,
  ...COMPATIBILITY_SETTINGS,
});

/** Every setting with its dotted key. */
export const SETTING_LEAVES: readonly Leaf[] = leavesOf(SETTINGS);
