/**
 * Every key of the agent's configuration, described once. From here come the reader of files, flags with their help,
 * defaults and checks, the type `Config`, `DebugConfig` of `/v1/agent/self`, and docs/configuration.md.
 *
 * To add a key, describe it here and read it where it is needed. A test fails while nobody reads it.
 */

import { isIP } from 'node:net';
import { parseServerAddress } from '../../shared/dns/addresses.ts';
import { DNS_SETTINGS } from '../../shared/dns/config.ts';
import { metadataProblem } from '../../shared/metadata.ts';
import { AutopilotSettings, DEFAULT_AUTOPILOT } from '../../shared/model/autopilot.ts';
import { CheckDefinition, ServiceDefinition } from '../../shared/model/definitions.ts';
import { isTree } from '../../shared/model/read-tree.ts';
import { anything, made, struct, unused } from '../../shared/model/shape.ts';
import { isAnyAddress, networkList } from './addresses.ts';
import { IDLE_SETTINGS } from './idle-settings.ts';
import { ACL, AUDIT, gossip, joining, LOGGING, PORTS, SNAPSHOT_AGENT, TELEMETRY } from './setting-groups.ts';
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
  headerProblem,
  inBlock,
  int,
  listOf,
  lowerCase,
  networks,
  noSockets,
  orDefault,
  requestLimitMode,
  text,
  textMap,
  texts,
  withDefaults,
  word,
  zone,
} from './setting-kinds.ts';
import { TLS_SETTINGS } from './tls-settings.ts';

const oddAddress = (given: string, key: string) =>
  given !== '' && isIP(given) === 0 && `${key}: invalid ip address: ${given}`;
const HOUR_MS = 3_600_000;
/** Metadata services of AWS, GCE, Azure and OpenStack; of AWS over IPv6; of its containers; of Alibaba; of Oracle. */
const CREDENTIAL_SERVERS = [
  '169.254.169.254/32',
  'fd00:ec2::254/128',
  '169.254.170.2/32',
  '100.100.100.200/32',
  '192.0.0.192/32',
];
const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

export const SETTINGS = struct('', {
  // Who the agent is.
  datacenter: checked(
    lowerCase(text('Datacenter of the agent.', { flag: 'datacenter', default: 'dc1', self: 'Datacenter' })),
    (given) => {
      if (given === '') return 'datacenter cannot be empty';
      return (
        !/^[a-z0-9_-]+$/.test(given) &&
        `datacenter cannot be ${JSON.stringify(given)}. Please use only [a-z0-9-_]`
      );
    },
  ),
  primaryDatacenter: lowerCase(
    text('The datacenter that owns what all share; without it the own one.', { self: 'PrimaryDatacenter' }),
  ),
  dataDir: made(
    text('Path to a data directory to store agent state.', { flag: 'data-dir', self: 'DataDir' }),
    (given) => given || undefined,
  ),
  nodeName: checked(
    text('Name of this node. Must be unique in the cluster.', { flag: 'node', self: 'NodeName' }),
    (given) => given === '' && 'node_name cannot be empty',
  ),
  nodeId: checked(
    lowerCase(text('A unique ID for this node across space and time.', { flag: 'node-id' })),
    (given) => given !== '' && !UUID.test(given) && `node_id invalid: ${JSON.stringify(given)} is not a UUID`,
  ),
  nodeMeta: checked(
    textMap('An arbitrary metadata key/value pair for this node, of the format `key:value`.', {
      flag: 'node-meta',
      self: 'NodeMeta',
    }),
    (given) => {
      const problem = metadataProblem(given);
      return problem && `node_meta invalid: ${problem}`;
    },
  ),
  isServer: bool('Switches agent to server mode.', { file: 'server', flag: 'server', self: 'ServerMode' }),
  bootstrap: bool('Sets server to bootstrap mode.', { flag: 'bootstrap', self: 'Bootstrap' }),
  bootstrapExpect: int('Sets server to expect bootstrap mode.', {
    flag: 'bootstrap-expect',
    min: 0,
    self: 'BootstrapExpect',
  }),
  readReplica: bool(
    'A server that answers reads, and neither votes nor counts for the quorum: more readers without slower writes.',
    { flag: 'read-replica', self: 'ReadReplica' },
  ),

  // Where it listens and how others reach it.
  bindAddress: checked(
    address('Sets the bind address for cluster communication.', {
      file: 'bind_addr',
      flag: 'bind',
      default: '0.0.0.0',
      dev: '127.0.0.1',
      self: 'BindAddr',
    }),
    bindProblem,
  ),
  advertiseAddress: checked(
    address('Sets the advertise address to use.', {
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
    address('Sets address to advertise on WAN instead of -advertise address.', {
      file: 'advertise_addr_wan',
      flag: 'advertise-wan',
      self: 'AdvertiseAddrWAN',
    }),
    (given) => isAnyAddress(given) && 'Advertise WAN address cannot be 0.0.0.0, :: or [::]',
  ),
  locality: struct('', { region: text('Region that the node is in.'), zone: text('Zone of it.') }),
  taggedAddresses: textMap('Further addresses of this node, by name; `lan` and `wan` are there already.', {
    self: 'TaggedAddresses',
  }),
  translateWanAddrs: bool('Tells `wan` addresses of what is in other datacenters.', {
    self: 'TranslateWANAddrs',
  }),
  serfLanBind: checked(
    address('Address to bind Serf LAN listeners to.', { file: 'serf_lan', flag: 'serf-lan-bind' }),
    oddAddress,
  ),
  serfWanBind: checked(
    address('Address to bind Serf WAN listeners to.', { file: 'serf_wan', flag: 'serf-wan-bind' }),
    oddAddress,
  ),
  clientAddresses: noSockets(
    addresses('Sets the address to bind for client access. This includes HTTP and DNS.', {
      file: 'client_addr',
      flag: 'client',
      default: '127.0.0.1',
      self: 'ClientAddrs',
    }),
    'client_addr',
  ),
  httpAddresses: addresses('For HTTP alone; `unix://path` is a socket.', { file: 'addresses.http' }),
  httpsAddresses: addresses('For HTTPS alone.', { file: 'addresses.https' }),
  dnsAddresses: noSockets(addresses('For DNS alone.', { file: 'addresses.dns' }), 'DNS address'),
  ports: PORTS,

  // The pools of agents.
  lanJoin: joining(''),
  wanJoin: joining('-wan'),
  rejoinAfterLeave: bool('Ignores a previous leave and attempts to rejoin the cluster.', {
    self: 'RejoinAfterLeave',
    flag: 'rejoin',
  }),
  leaveOnTerminate: bool('Leaves the cluster when the process is asked to end (SIGTERM).', {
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
  encrypt: checked(text('Provides the gossip encryption key.', { flag: 'encrypt' }), gossipKeyProblem),
  encryptVerifyIncoming: bool('Refuses gossip that is not encrypted.', { default: true }),
  encryptVerifyOutgoing: bool('Encrypts all gossip that is sent.', { default: true }),
  disableKeyringFile: bool('Disables the backing up of the keyring to a file.', {
    self: 'DisableKeyringFile',
    flag: 'disable-keyring-file',
    dev: true,
  }),
  gossipLan: gossip(200, 1000, 500, 4),
  gossipWan: gossip(500, 5000, 3000, 6),
  advertiseReconnectTimeoutMs: durationMs(
    'Time after which others forget this client when it has failed; 0: as they see fit.',
    { self: 'AdvertiseReconnectTimeout' },
  ),
  reconnectTimeoutMs: durationMs('Time after which a failed member is forgotten.', {
    self: 'ReconnectTimeoutLAN',
    default: 72 * HOUR_MS,
  }),
  reconnectTimeoutWanMs: durationMs('The same in the WAN pool.', {
    self: 'ReconnectTimeoutWAN',
    default: 72 * HOUR_MS,
  }),
  disableCoordinates: bool('Keeps no network coordinates.', { self: 'DisableCoordinates' }),

  // Encryption and identity of connections.
  tls: TLS_SETTINGS,
  autoEncrypt: struct('Certificates that agents get from the servers.', {
    tls: bool('A client agent asks the servers for its certificate.', { self: 'AutoEncryptTLS' }),
    allowTls: bool('The servers give certificates to client agents.', { self: 'AutoEncryptAllowTLS' }),
    dnsSan: texts('Further DNS names in the certificate.'),
    ipSan: texts('Further addresses in it.'),
  }),
  enableAgentTlsForChecks: bool("Checks over TLS show the agent's certificate and believe its authorities.", {
    self: 'EnableAgentTLSForChecks',
  }),
  serverName: text('Name that such checks expect where they name none.', { self: 'ServerName' }),
  autoReloadConfig: bool('Watches configuration, certificates and keys, and reloads them when they change.', {
    self: 'AutoReloadConfig',
    flag: 'auto-reload-config',
  }),

  // Servers.
  serverRejoinAgeMaxMs: durationMs(
    'A server that was down for longer does not start: others may have gone on without it.',
    { self: 'ServerRejoinAgeMax', default: 168 * HOUR_MS },
  ),
  raftSnapshotThreshold: orDefault(
    int('Log entries between two snapshots.', { self: 'RaftSnapshotThreshold', default: 16_384 }),
  ),
  raftSnapshotIntervalMs: orDefault(
    durationMs('Time between two looks whether one is due.', {
      self: 'RaftSnapshotInterval',
      default: 30_000,
    }),
  ),
  raftTrailingLogs: orDefault(
    int('Log entries that a snapshot leaves behind.', { self: 'RaftTrailingLogs', default: 10_240 }),
  ),
  ...inBlock('performance', {
    raftMultiplier: int('Stretches the timings of Raft.', { default: 5, dev: 1, min: 1, max: 10 }),
    httpThreads: int(
      'Threads that take HTTP connections, and on servers up to four more that answer DNS over UDP, so that the one with the state has more time. 0: none. -1: on servers under Linux one for each core beyond the second, at most eight, elsewhere none.',
      { default: -1, dev: 0, min: -1, max: 64 },
    ),
    leaveDrainTimeMs: durationMs('Time for requests under way when a server leaves.', {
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
    'Memory of each server for what `proconsul history` shows. What the leader has counts. 0: none.',
    {
      default: 8 * 1024 * 1024,
      min: 0,
    },
  ),
  sessionTtlMinMs: durationMs('Least TTL of a session.', { default: 10_000, self: 'SessionTTLMin' }),
  floatingMoveAfterMs: durationMs('How long a failed agent keeps the floating services.'),

  ...inBlock('connect', {
    connectEnabled: bool("Answers what is asked of the servers' certificate authority and of intentions.", {
      file: 'enabled',
      default: true,
      self: 'ConnectEnabled',
    }),
    caConfig: caConfig('Of a new authority: `cluster_id` and how long certificates hold.'),
  }),
  defaultIntentionPolicy: word(
    'What holds where no intention says anything, `allow` or `deny`; without it what `acl` says.',
    'invalid default intention policy',
    { default: '', known: ['', 'allow', 'deny'] },
  ),

  // HTTP and DNS.
  unixSockets: struct('Whose the sockets at `unix://` addresses are; without it the system decides.', {
    user: text('Name or number of the user.', { self: 'UnixSocketUser' }),
    group: checked(
      text('Number of the group.', { self: 'UnixSocketGroup' }),
      (given) => !/^\d*$/.test(given) && `invalid group specified: ${given}`,
    ),
    mode: checked(
      text('Rights in octal, such as `0660`.', { self: 'UnixSocketMode' }),
      (given) => !/^[0-7]{0,4}$/.test(given) && `invalid mode specified: ${given}`,
    ),
  }),
  ...inBlock('http_config', {
    blockEndpoints: texts('Paths that begin so are refused.', { self: 'HTTPBlockEndpoints' }),
    responseHeaders: checked(
      textMap('Headers added to every answer.', { self: 'HTTPResponseHeaders' }),
      headerProblem,
    ),
    allowWriteHttpFrom: networks('Only allow write endpoint calls from given network, in CIDR format.', {
      self: 'AllowWriteHTTPFrom',
      flag: 'allow-write-http-from',
    }),
    blockCrossOrigin: bool(
      'Refuses browser requests from other origins, unless `response_headers` allows them with `Access-Control-Allow-Origin`.',
      { dev: true },
    ),
    useCache: bool('Whether `?cached` means anything.', { self: 'HTTPUseCache', default: true }),
    maxHeaderBytes: orDefault(
      int('Most bytes of the headers of a request.', {
        self: 'HTTPMaxHeaderBytes',
        default: 65_536,
        min: 0,
      }),
    ),
  }),
  ...inBlock('limits', {
    requestLimits: struct('Calls a second that a server answers, whoever makes them.', {
      mode: made(
        text('`disabled`, `permissive` (counts and logs) or `enforcing`.', { default: 'disabled' }),
        requestLimitMode,
      ),
      readRate: float('Reads; below 0: no limit.', { default: -1 }),
      writeRate: float('Writes; below 0: no limit.', { default: -1 }),
    }),
    maxConnectionsPerClient: int('Open HTTP connections of one address; 0: no limit.', {
      self: 'HTTPMaxConnsPerClient',
      file: 'http_max_conns_per_client',
      default: 200,
    }),
    kvMaxValueSize: int('Most bytes of a KV value.', { default: 524_288, self: 'KVMaxValueSize' }),
    txnMaxReqLen: int('Most bytes of a transaction.', { default: 524_288, self: 'TxnMaxReqLen' }),
    rpcRate: float('Requests that a client sends the servers in a second; 0 and below: no limit.', {
      self: 'RPCRateLimit',
      default: -1,
    }),
    rpcMaxBurst: int('How many of them may come at once.', { self: 'RPCMaxBurst', default: 1000 }),
    httpsHandshakeTimeoutMs: durationMs('Time for the handshake of an HTTPS connection.', { default: 5000 }),
    rpcHandshakeTimeoutMs: durationMs('Time until a peer at the port of servers has said who it is.', {
      default: 5000,
    }),
    rpcMaxConnsPerClient: int('Open connections of one address to the port of servers; 0: no limit.', {
      self: 'RPCMaxConnsPerClient',
      default: 100,
    }),
    ...unused('these connections have limits of their own', {
      rpcClientTimeout: durationMs('', { default: 60_000 }),
    }),
  }),
  defaultQueryTimeMs: durationMs('The amount of time a blocking query waits when the request names none.', {
    self: 'DefaultQueryTime',
    flag: 'default-query-time',
    default: 300_000,
  }),
  maxQueryTimeMs: durationMs('The maximum amount of time a blocking query can wait.', {
    self: 'MaxQueryTime',
    flag: 'max-query-time',
    default: 600_000,
  }),
  discoveryMaxStaleMs: durationMs('More than 0 lets any server answer what is asked of catalog and health.', {
    self: 'DiscoveryMaxStale',
  }),
  disableHttpUnprintableCharFilter: bool('Takes paths with characters that cannot be printed.', {
    self: 'DisableHTTPUnprintableCharFilter',
  }),
  domain: zone(
    text('Domain to use for DNS interface.', { flag: 'domain', default: 'consul.', self: 'DNSDomain' }),
    (given) => given.toLowerCase().replace(/\.?$/, '.'),
  ),
  altDomain: zone(
    text('Alternate domain to use for DNS interface.', { self: 'DNSAltDomain', flag: 'alt-domain' }),
    (given) => given.toLowerCase().replace(/^(.+?)\.?$/, '$1.'),
  ),
  recursors: listOf(
    checked(address(''), (given) => {
      if (isAnyAddress(given)) return 'DNS recursor address cannot be 0.0.0.0, :: or [::]';
      const isServer = parseServerAddress(given) !== undefined;
      return !isServer && `DNS recursor ${JSON.stringify(given)} is not an IP address with an optional port`;
    }),
    'Address of an upstream DNS server.',
    { flag: 'recursor', self: 'DNSRecursors' },
  ),
  dns: DNS_SETTINGS,
  uiEnabled: bool('Enables the built-in static web UI server.', {
    file: 'ui_config.enabled',
    old: ['ui'],
    flag: 'ui',
    dev: true,
    self: 'EnableUI',
  }),
  uiDir: text('Path to directory containing the web UI resources.', {
    self: 'UIConfig.Dir',
    file: 'ui_config.dir',
    old: ['ui_dir'],
    flag: 'ui-dir',
  }),
  uiContentPath: made(
    text('Sets the external UI path to a string. Defaults to: /ui/', {
      self: 'UIConfig.ContentPath',
      file: 'ui_config.content_path',
      old: ['ui_content_path'],
      flag: 'ui-content-path',
      default: '/ui/',
    }),
    (given) => `/${given.replace(/^\/+|\/+$/g, '')}/`.replace('//', '/'),
  ),

  // Services, checks and watches.
  services: listOf(ServiceDefinition, 'Services of this agent.', { single: 'service' }),
  checks: listOf(CheckDefinition, 'Checks of this agent.', { single: 'check' }),
  enableScriptChecks: bool('Enables health check scripts.', {
    self: 'EnableRemoteScriptChecks',
    flag: 'enable-script-checks',
  }),
  enableLocalScriptChecks: bool('Enables health check scripts from configuration file.', {
    self: 'EnableLocalScriptChecks',
    flag: 'enable-local-script-checks',
  }),
  checkUpdateIntervalMs: durationMs('Time until a check whose output alone changed is told to the servers.', {
    default: 300_000,
    self: 'CheckUpdateInterval',
  }),
  checkOutputMaxSize: checked(
    int('Sets the maximum output size for checks on this agent.', {
      flag: 'check_output_max_size',
      default: 4096,
      self: 'CheckOutputMaxSize',
    }),
    (given) =>
      given < 1 &&
      'check_output_max_size must be positive, to discard check output use the discard_check_output flag',
  ),
  discardCheckOutput: bool('Keeps no output of checks.', { self: 'DiscardCheckOutput' }),
  checkDeniedNetworks: made(
    networks(
      `Networks that checks never connect to, in CIDR format, because anybody could read there what the check did. Without any those where clouds keep credentials: ${CREDENTIAL_SERVERS.join(', ')}.`,
    ),
    (given) => networkList(given.length === 0 ? CREDENTIAL_SERVERS : given),
  ),
  disableRemoteExec: bool('Runs no commands that come from `exec`.', {
    self: 'DisableRemoteExec',
    default: true,
  }),
  watches: made(listOf(anything(), 'What handlers are called for, as `watch` takes it.'), (given) =>
    given.filter(isTree),
  ),

  // The process.
  logging: LOGGING,
  audit: AUDIT,
  telemetry: TELEMETRY,
  enableDebug: bool('Opens `/debug/pprof`.', { dev: true, self: 'EnableDebug' }),
  pidFile: text('Path to file to store agent PID.', { self: 'PidFile', flag: 'pid-file' }),

  acl: ACL,
  ...IDLE_SETTINGS,
});
