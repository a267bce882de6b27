/** Nested setting blocks, and settings shared by the LAN and WAN pools. See `settings.ts`. */

import { parseLogLevel } from '../../shared/log.ts';
import { anything, mapOf, struct, transformed, unused } from '../../shared/model/schema.ts';
import {
  bool,
  checked,
  collector,
  collectorOrSocket,
  durationMs,
  inBlock,
  int,
  joinAddresses,
  listOf,
  oneOf,
  port,
  rejected,
  stringList,
  text,
  unsupportedSecurity,
} from './setting-kinds.ts';

const HOUR_MS = 3_600_000;

export const PORTS = struct('Listener ports. A value of 0 or less disables the listener.', {
  dns: port('UDP and TCP port for DNS. -1 disables it.', 8600, { flag: 'dns-port', self: 'DNSPort' }),
  http: port('Port of the HTTP API. -1 disables it.', 8500, { flag: 'http-port', self: 'HTTPPort' }),
  https: port('Port of the HTTPS API. -1 disables it.', -1, { flag: 'https-port', self: 'HTTPSPort' }),
  server: port('Port on which a server accepts RPC and Raft traffic.', 8300, {
    flag: 'server-port',
    self: 'ServerPort',
  }),
  serfLan: port('UDP and TCP port for LAN gossip.', 8301, { flag: 'serf-lan-port', self: 'SerfPortLAN' }),
  serfWan: port('UDP and TCP port for WAN gossip between servers.', 8302, {
    flag: 'serf-wan-port',
    self: 'SerfPortWAN',
  }),
  sidecarMin: port('Lowest port assigned to sidecars that do not specify one.', 21_000, {
    self: 'ConnectSidecarMinPort',
    file: 'sidecar_min_port',
  }),
  sidecarMax: port('Highest port assigned to sidecars that do not specify one.', 21_255, {
    self: 'ConnectSidecarMaxPort',
    file: 'sidecar_max_port',
  }),
  ...unused('there is no gRPC and no service mesh', {
    grpc: port('Ignored: there is no gRPC listener.', -1, { flag: 'grpc-port' }),
    grpcTls: port('Ignored: there is no gRPC listener.', -1, { flag: 'grpc-tls-port' }),
    proxyMinPort: int('', { default: 20_000 }),
    proxyMaxPort: int('', { default: 20_255 }),
    exposeMinPort: int('', { default: 21_500 }),
    exposeMaxPort: int('', { default: 21_755 }),
  }),
});

/** @param wan suffix that selects the WAN pool's keys and flags */
export function joinSettings(wan: '' | '-wan') {
  const named = (key: string) => ({
    file: `${key}${wan.replace('-', '_')}`,
    flag: `${key.replace('_', '-')}${wan}`,
  });
  const join = wan === '' ? 'join' : 'WAN join';
  return struct(
    '',
    {
      startJoin: joinAddresses(`Deprecated alias of \`${named('retry_join').file}\`.`, {
        ...named('start_join'),
        flag: `join${wan}`,
        warning: `The '${named('start_join').file}' field is deprecated. Use the '${named('retry_join').file}' field instead.`,
      }),
      retryJoin: joinAddresses(
        `Existing member to contact at startup. A failed ${join} is retried.`,
        named('retry_join'),
      ),
      retryIntervalMs: durationMs(`Delay before a failed ${join} is retried.`, {
        ...named('retry_interval'),
        default: 30_000,
      }),
      retryMax: int(`Retry limit for the ${join} at startup. 0 means no limit.`, named('retry_max')),
    },
    { file: '' },
  );
}

export function gossip(gossipMs: number, probeMs: number, timeoutMs: number, suspicionMult: number) {
  return struct('Timers of a gossip pool.', {
    gossipNodes: int('Number of members to send gossip to in each round.', { default: 3 }),
    gossipIntervalMs: durationMs('Interval between gossip rounds.', { default: gossipMs, dev: 100 }),
    probeIntervalMs: durationMs('Interval between failure detection probes.', { default: probeMs, dev: 100 }),
    probeTimeoutMs: durationMs('Time to wait for a probe acknowledgement before probing indirectly.', {
      default: timeoutMs,
      dev: 100,
    }),
    suspicionMult: int('Multiplier for the time a suspected member has to refute the suspicion.', {
      default: suspicionMult,
      dev: 3,
    }),
    retransmitMult: int('Scales how often each gossip message is retransmitted.', {
      default: 4,
    }),
  });
}

export const LOGGING = struct(
  '',
  {
    level: transformed(
      text('Lowest severity that is logged.', {
        file: 'log_level',
        flag: 'log-level',
        default: 'INFO',
        dev: 'DEBUG',
        self: 'Logging.LogLevel',
      }),
      (given) => {
        const level = parseLogLevel(given);
        if (level !== undefined) return level;
        throw new Error(
          `Invalid log level: ${given}. Valid log levels are: [TRACE DEBUG INFO WARN ERR ERROR]`,
        );
      },
    ),
    json: bool('Writes each log line as a JSON object.', {
      file: 'log_json',
      flag: 'log-json',
      self: 'Logging.LogJSON',
    }),
    file: text('Also writes the log to files at this path.', {
      file: 'log_file',
      flag: 'log-file',
      self: 'Logging.LogFilePath',
    }),
    rotateDurationMs: durationMs('Age at which a log file is rotated.', {
      file: 'log_rotate_duration',
      flag: 'log-rotate-duration',
      default: 24 * HOUR_MS,
    }),
    rotateBytes: int('Size at which a log file is rotated.', {
      file: 'log_rotate_bytes',
      flag: 'log-rotate-bytes',
    }),
    rotateMaxFiles: int('How many rotated log files are retained.', {
      file: 'log_rotate_max_files',
      flag: 'log-rotate-max-files',
    }),
  },
  { file: '' },
);

const LOCAL_STORAGE = struct('', {
  path: text('Snapshot directory. Each snapshot is stored on the server that was the leader at the time.'),
});

const AWS_STORAGE = struct('', {
  s3Bucket: text('Bucket in Amazon S3 or an S3-compatible store.'),
  s3Endpoint: text('Endpoint of an S3-compatible store. Use `http://` to connect without TLS.'),
  s3Region: text('Region of the bucket. Defaults to the region of the host.'),
  s3KeyPrefix: text('Key prefix for snapshots in the bucket.', { default: 'consul-snapshot' }),
  s3ForcePathStyle: bool('Uses path-style instead of virtual-hosted-style bucket URLs.'),
  s3ServerSideEncryption: bool('Requests server-side encryption of snapshots.'),
  accessKeyId: text(
    'AWS access key ID. Defaults to the credential chain that `retry_join` uses for `provider=aws`.',
  ),
  secretAccessKey: text('AWS secret access key for `access_key_id`.'),
  sessionToken: text('AWS session token for a temporary `access_key_id`.'),
  s3EnableKms: bool('Requests server-side encryption with AWS KMS.'),
  s3KmsKey: text('KMS key to use instead of the default key. Implies `s3_enable_kms`.'),
  ...rejected('configure roles in an AWS profile or with the AWS_* environment variables', {
    iamEndpoint: text(''),
    roleArn: text(''),
    roleSessionName: text(''),
    stsEndpoint: text(''),
    webIdentityTokenFile: text(''),
  }),
});

const OTHER_STORAGE = rejected('snapshots can be saved only to a directory or an S3-compatible bucket', {
  azureBlobStorage: anything(''),
  googleStorage: anything(''),
});

export const SNAPSHOT_AGENT = struct(
  'Scheduled snapshots, which the leader saves to a directory or an S3 bucket.',
  {
    snapshot: struct('', {
      intervalMs: checked(
        durationMs('Interval between scheduled snapshots.', { default: HOUR_MS }),
        (given, key) => given < 1000 && `${key} must be at least 1s`,
      ),
      retain: int(
        'Number of snapshots to retain. Further ones stay until they are this many intervals old. 0 retains all.',
        { default: 30, min: 0 },
      ),
      localScratchPath: text('Directory for staging a snapshot before upload. Defaults to `data_dir`.'),
      ...unused('the leader takes scheduled snapshots; there is no separate snapshot agent', {
        deregisterAfter: text('', { default: '72h' }),
        lockKey: text('', { default: 'consul-snapshot/lock' }),
        maxFailures: int('', { default: 3 }),
        service: text('', { default: 'consul-snapshot' }),
        stale: bool(''),
      }),
    }),
    defaultStorage: struct('', {
      enabled: bool('Saves snapshots in a directory of limited size, unless another destination is set.'),
      path: text('That directory. Defaults to `backups` in `data_dir`.'),
      maxBytes: int(
        'Total size above which its oldest snapshots are deleted. The newest is always retained.',
        {
          default: 1024 ** 3,
          min: 1,
        },
      ),
    }),
    localStorage: LOCAL_STORAGE,
    awsStorage: AWS_STORAGE,
    ...OTHER_STORAGE,
    backupDestinations: struct('', {
      localStorage: listOf(LOCAL_STORAGE, 'Further directories, each with the keys of `local_storage`.'),
      awsStorage: listOf(AWS_STORAGE, 'Further buckets, each with the keys of `aws_storage`.'),
      ...OTHER_STORAGE,
    }),
    ...unused('the leader takes scheduled snapshots; there is no separate snapshot agent', {
      datacenter: text(''),
      httpAddr: text(''),
      caFile: text(''),
      caPath: text(''),
      certFile: text(''),
      keyFile: text(''),
      tlsServerName: text(''),
      licensePath: text(''),
      log: anything(''),
      login: anything(''),
      token: text(''),
    }),
  },
);

const AUDIT_SINK = struct('A file of the audit log.', {
  type: oneOf('Kind of sink.', 'invalid audit sink type', { default: 'file', known: ['file'] }),
  format: oneOf('Format of each entry.', 'invalid audit sink format', { default: 'json', known: ['json'] }),
  path: checked(
    text('Path of the audit log file.'),
    (given, key) => given === '' && `${key} cannot be empty`,
  ),
  deliveryGuarantee: oneOf(
    'Entries are dropped when the disk cannot keep up, and the loss is logged.',
    'invalid audit delivery guarantee',
    { default: 'best-effort', known: ['best-effort'] },
  ),
  mode: transformed(text('File permissions in octal.', { default: '0600' }), (given, _, key) => {
    if (!/^[0-7]{3,4}$/.test(given)) throw new Error(`${key}: invalid mode specified: ${given}`);
    return Number.parseInt(given, 8);
  }),
  rotateDurationMs: durationMs('Age at which the file is rotated.', { default: 24 * HOUR_MS }),
  rotateBytes: int('Size in bytes at which the file is rotated.', { default: 25_165_824, min: 0 }),
  rotateMaxFiles: int('Number of rotated files to retain. 0 retains all.', { min: 0 }),
});

export const AUDIT = struct('Audit log of API requests, their callers and their results.', {
  enabled: bool('Enables the audit log.'),
  ...unsupportedSecurity('only HTTP requests are audited', { rpcEnabled: bool('') }),
  sink: mapOf(
    AUDIT_SINK,
    'Named file sinks. Each accepts `path`, `mode`, `rotate_duration`, `rotate_bytes`, `rotate_max_files`.',
  ),
});

export const DOCKER = struct('Registration of labelled Docker containers.', {
  enabled: bool('Registers containers that have a `SERVICE_NAME` label as services of this agent.'),
  host: checked(
    text("The daemon's address: `unix://PATH` or `tcp://HOST:PORT`.", {
      default: 'unix:///var/run/docker.sock',
    }),
    (given, key) =>
      !/^unix:\/\/./.test(given) &&
      !(/^tcp:\/\/[^/@]+:\d+$/.test(given) && URL.canParse(given)) &&
      `${key} must be unix://PATH or tcp://HOST:PORT, not ${JSON.stringify(given)}`,
  ),
  address: oneOf(
    "`host` registers published ports at the host's address. `container` registers exposed ports at the container's.",
    'docker.address must be "host" or "container", not',
    { known: ['host', 'container'], default: 'host' },
  ),
  network: text('With `address = "container"`, the network whose address is registered.'),
  token: text(
    'ACL token that limits the names of containers. Default: `acl.tokens.config_file_service_registration`.',
  ),
});

export const TELEMETRY = struct('Metrics sinks and filters.', {
  prefix: text('Prefix of every metric name.', {
    file: 'metrics_prefix',
    default: 'consul',
    self: 'Telemetry.MetricsPrefix',
  }),
  disableHostname: bool('Omits the hostname from gauge names.', {
    dev: true,
    self: 'Telemetry.DisableHostname',
  }),
  ...unused('certificate expiry is always monitored', { certificate: anything('') }),
  filterDefault: bool('Whether to emit metrics that match no `prefix_filter` rule.', {
    default: true,
    self: 'Telemetry.FilterDefault',
  }),
  prefixFilter: stringList('`+prefix` keeps metrics, `-prefix` drops them.'),
  prometheusRetentionMs: durationMs('A positive value enables `/v1/agent/metrics?format=prometheus`.', {
    file: 'prometheus_retention_time',
    self: 'Telemetry.PrometheusRetentionTime',
  }),
  statsd: collector('Address of a statsd server (UDP, default port 8125).', {
    file: 'statsd_address',
    self: 'Telemetry.StatsdAddr',
  }),
  statsite: collector('Address of a statsite server (TCP, default port 8125).', {
    file: 'statsite_address',
    self: 'Telemetry.StatsiteAddr',
  }),
  dogstatsd: collectorOrSocket(
    'Address of a DogStatsD server (UDP, default port 8125), or `unix://path` on Linux.',
    {
      file: 'dogstatsd_addr',
      self: 'Telemetry.DogstatsdAddr',
    },
  ),
  dogstatsdTags: stringList('Tags added to every DogStatsD metric.', { self: 'Telemetry.DogstatsdTags' }),
  ...unused('Circonus is not supported', {
    circonusApiApp: text(''),
    circonusApiToken: text(''),
    circonusApiUrl: text(''),
    circonusBrokerId: text(''),
    circonusBrokerSelectTag: text(''),
    circonusCheckDisplayName: text(''),
    circonusCheckForceMetricActivation: text(''),
    circonusCheckId: text(''),
    circonusCheckInstanceId: text(''),
    circonusCheckSearchTag: text(''),
    circonusCheckTags: text(''),
    circonusSubmissionInterval: text(''),
    circonusSubmissionUrl: text(''),
  }),
  ...unused('connections to collectors are always retried', {
    retryFailedConnection: bool('', { default: true }),
  }),
  ...unused('these metrics do not exist here', {
    disableCompat19: bool('', { file: 'disable_compat_1_9', default: true }),
    enableHostMetrics: bool(''),
    disablePerTenancyUsageMetrics: bool(''),
  }),
});

export const ACL = struct(
  'Access control.',
  {
    ...inBlock('acl', {
      enabled: bool('Enables ACLs. Must be the same on all agents.'),
      defaultPolicy: oneOf(
        'Policy that applies when no rule matches: `allow` or `deny`.',
        'invalid default ACL policy',
        {
          old: ['acl_default_policy'],
          default: 'allow',
          known: ['allow', 'deny'],
        },
      ),
      downPolicy: oneOf(
        'Policy that applies while tokens cannot be resolved: `extend-cache`, `async-cache`, `allow` or `deny`.',
        'invalid ACL down policy',
        {
          old: ['acl_down_policy'],
          default: 'extend-cache',
          known: ['allow', 'deny', 'extend-cache', 'async-cache'],
        },
      ),
      tokenTtlMs: durationMs(
        'How long an agent uses a token that it cannot revalidate, before `down_policy` applies.',
        {
          old: ['acl_ttl'],
          default: 30_000,
        },
      ),
      policyTtlMs: durationMs('Like `token_ttl`, for policies. The shortest TTL applies.', {
        default: 30_000,
      }),
      roleTtlMs: durationMs('Like `token_ttl`, for roles.'),
      enableKeyListPolicy: bool('Requires the `list` permission to read keys by prefix.', {
        old: ['acl_enable_key_list_policy'],
      }),
      enableTokenPersistence: bool('Persists agent tokens that are set through the API.'),
      enableTokenReplication: bool(
        'Replicates tokens from the primary datacenter to this secondary datacenter.',
        {
          old: ['enable_acl_replication'],
        },
      ),
    }),
    tokens: struct(
      'Token secrets used by this agent.',
      inBlock('acl.tokens', {
        initialManagement: text(
          'Secret of a management token that a new leader creates, unless it exists or was deleted.',
          {
            old: ['acl.tokens.master', 'acl_master_token'],
          },
        ),
        initialAgent: text(
          'Secret of a token with the permissions agents need, created before ACLs are bootstrapped.',
        ),
        initialGateway: text('Like `initial_agent`, with the permissions gateways need.'),
        initialDiscovery: text('Like `initial_agent`, with permission to discover services and nodes.'),
        agentRecovery: text('Token that grants access to this agent even when no server is reachable.', {
          old: ['acl.tokens.agent_master', 'acl_agent_master_token'],
        }),
        default: text('Token for requests that carry no token.', { old: ['acl_token'] }),
        dns: text('Token for DNS queries.'),
        agent: text("Token for the agent's internal operations.", { old: ['acl_agent_token'] }),
        replication: text('Token for replication from the primary datacenter.'),
        configFileServiceRegistration: text(
          'Token for registering services and checks defined in config files.',
        ),
      }),
      { file: '' },
    ),
  },
  { file: '' },
);
