/** Nested setting blocks, and settings shared by the LAN and WAN pools. See `settings.ts`. */

import { parseLogLevel } from '../../shared/log.ts';
import { made, mapOf, struct, unused } from '../../shared/model/shape.ts';
import {
  bool,
  checked,
  collector,
  durationMs,
  inBlock,
  int,
  joinAddresses,
  port,
  text,
  texts,
  word,
} from './setting-kinds.ts';

const HOUR_MS = 3_600_000;

export const PORTS = struct('Ports. 0 and below: off.', {
  dns: port('DNS port to use.', 8600, { flag: 'dns-port', self: 'DNSPort' }),
  http: port('Sets the HTTP API port to listen on.', 8500, { flag: 'http-port', self: 'HTTPPort' }),
  https: port('Sets the HTTPS API port to listen on.', -1, { flag: 'https-port', self: 'HTTPSPort' }),
  server: port('Sets the server port to listen on.', 8300, { flag: 'server-port', self: 'ServerPort' }),
  serfLan: port('Sets the Serf LAN port to listen on.', 8301, { flag: 'serf-lan-port', self: 'SerfPortLAN' }),
  serfWan: port('Sets the Serf WAN port to listen on.', 8302, { flag: 'serf-wan-port', self: 'SerfPortWAN' }),
  sidecarMin: port('First port for sidecars that name none.', 21_000, {
    self: 'ConnectSidecarMinPort',
    file: 'sidecar_min_port',
  }),
  sidecarMax: port('Last one.', 21_255, { self: 'ConnectSidecarMaxPort', file: 'sidecar_max_port' }),
  ...unused('there is no gRPC and no service mesh', {
    grpc: port('Sets the gRPC API port to listen on.', -1, { flag: 'grpc-port' }),
    grpcTls: port('Sets the gRPC-TLS API port to listen on.', -1, { flag: 'grpc-tls-port' }),
    proxyMinPort: int('', { default: 20_000 }),
    proxyMaxPort: int('', { default: 20_255 }),
    exposeMinPort: int('', { default: 21_500 }),
    exposeMaxPort: int('', { default: 21_755 }),
  }),
});

/** @param wan suffix that selects the WAN pool's keys and flags */
export function joining(wan: '' | '-wan') {
  const named = (key: string) => ({
    file: `${key}${wan.replace('-', '_')}`,
    flag: `${key.replace('_', '-')}${wan}`,
  });
  const join = `join${wan.replace('-', ' -')}`;
  return struct(
    '',
    {
      startJoin: joinAddresses(`Old name of \`${named('retry_join').file}\`.`, {
        ...named('start_join'),
        flag: `join${wan}`,
        warning: `The '${named('start_join').file}' field is deprecated. Use the '${named('retry_join').file}' field instead.`,
      }),
      retryJoin: joinAddresses(
        `Address of an agent to ${join} at start time with retries enabled.`,
        named('retry_join'),
      ),
      retryIntervalMs: durationMs(`Time to wait between ${join} attempts.`, {
        ...named('retry_interval'),
        default: 30_000,
      }),
      retryMax: int(
        `Maximum number of ${join} attempts. Defaults to 0, which will retry indefinitely.`,
        named('retry_max'),
      ),
    },
    { file: '' },
  );
}

export function gossip(gossipMs: number, probeMs: number, timeoutMs: number, suspicionMult: number) {
  return struct('Timers of a gossip pool.', {
    gossipNodes: int('Members that news goes to at a time.', { default: 3 }),
    gossipIntervalMs: durationMs('Time between two such rounds.', { default: gossipMs, dev: 100 }),
    probeIntervalMs: durationMs('Time between two probes.', { default: probeMs, dev: 100 }),
    probeTimeoutMs: durationMs('Time until others probe it too.', { default: timeoutMs, dev: 100 }),
    suspicionMult: int('Stretches the time that a suspected member has.', { default: suspicionMult, dev: 3 }),
    retransmitMult: int('Stretches how often news is passed on.', { default: 4 }),
  });
}

export const LOGGING = struct(
  '',
  {
    level: made(
      text('Log level of the agent.', {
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
    json: bool('Output logs in JSON format.', {
      file: 'log_json',
      flag: 'log-json',
      self: 'Logging.LogJSON',
    }),
    file: text('Path to the file the logs get written to.', {
      file: 'log_file',
      flag: 'log-file',
      self: 'Logging.LogFilePath',
    }),
    rotateDurationMs: durationMs('Time after which log rotation needs to be performed.', {
      file: 'log_rotate_duration',
      flag: 'log-rotate-duration',
      default: 24 * HOUR_MS,
    }),
    rotateBytes: int('Maximum number of bytes that should be written to a log file.', {
      file: 'log_rotate_bytes',
      flag: 'log-rotate-bytes',
    }),
    rotateMaxFiles: int('Maximum number of log file archives to keep.', {
      file: 'log_rotate_max_files',
      flag: 'log-rotate-max-files',
    }),
  },
  { file: '' },
);

export const SNAPSHOT_AGENT = struct('The leader saves snapshots by itself, into a folder or a bucket.', {
  snapshot: struct('', {
    intervalMs: checked(
      durationMs('Time between two.', { default: HOUR_MS }),
      (given, key) => given < 1000 && `${key} must be at least 1s`,
    ),
    retain: int('How many are kept; 0: all.', { default: 30, min: 0 }),
    localScratchPath: text('Folder for one that is on its way to a bucket; without it the `data_dir`.'),
    ...unused('the leader saves, and nobody else', {
      deregisterAfter: text('', { default: '72h' }),
      lockKey: text('', { default: 'consul-snapshot/lock' }),
      maxFailures: int('', { default: 3 }),
      service: text('', { default: 'consul-snapshot' }),
      stale: bool(''),
    }),
  }),
  localStorage: struct('', {
    path: text('Folder, on each server: a snapshot is where the leader was.'),
  }),
  awsStorage: struct('', {
    s3Bucket: text('Bucket of Amazon S3 or of a store that is compatible with it.'),
    s3Endpoint: text('Address of such a store; `http://` if it has no TLS.'),
    s3Region: text('Region of the bucket; without it that of the machine.'),
    s3KeyPrefix: text('Folder in the bucket.', { default: 'consul-snapshot' }),
    s3ForcePathStyle: bool('Puts the name of the bucket into the path and not before the host.'),
    s3ServerSideEncryption: bool('Has the store encrypt them.'),
    accessKeyId: text('Without it what `retry_join` finds for `provider=aws`.'),
    secretAccessKey: text('Belongs to it.'),
  }),
  ...unused('the leader saves, and nobody else', {
    datacenter: text(''),
    httpAddr: text(''),
    token: text(''),
  }),
});

const AUDIT_SINK = struct('A file of the audit log.', {
  type: word('Kind of sink.', 'invalid audit sink type', { default: 'file', known: ['file'] }),
  format: word('Form of a line.', 'invalid audit sink format', { default: 'json', known: ['json'] }),
  path: checked(text('The file.'), (given, key) => given === '' && `${key} cannot be empty`),
  deliveryGuarantee: word(
    'What a disk that is too slow does not take is lost, and told.',
    'invalid audit delivery guarantee',
    { default: 'best-effort', known: ['best-effort'] },
  ),
  mode: made(text('Rights of the file in octal.', { default: '0600' }), (given, _, key) => {
    if (!/^[0-7]{3,4}$/.test(given)) throw new Error(`${key}: invalid mode specified: ${given}`);
    return Number.parseInt(given, 8);
  }),
  rotateDurationMs: durationMs('Age at which a new file is begun.', { default: 24 * HOUR_MS }),
  rotateBytes: int('Size at which one is begun.', { default: 25_165_824, min: 0 }),
  rotateMaxFiles: int('How many old ones are kept; 0: all.', { min: 0 }),
});

export const AUDIT = struct('Who asked the API for what, and with what result.', {
  enabled: bool('Writes the audit log.'),
  sink: mapOf(
    AUDIT_SINK,
    'Files, by a name of your own: `path`, `mode`, `rotate_duration`, `rotate_bytes`, `rotate_max_files`.',
  ),
});

export const TELEMETRY = struct('Where metrics go, and which.', {
  prefix: text('First word of every name.', {
    file: 'metrics_prefix',
    default: 'consul',
    self: 'Telemetry.MetricsPrefix',
  }),
  disableHostname: bool('Leaves the host out of the names of gauges.', {
    dev: true,
    self: 'Telemetry.DisableHostname',
  }),
  filterDefault: bool('Whether metrics that no prefix names are kept.', {
    default: true,
    self: 'Telemetry.FilterDefault',
  }),
  prefixFilter: texts('`+prefix` keeps metrics, `-prefix` drops them.'),
  prometheusRetentionMs: durationMs('More than 0 opens `/v1/agent/metrics?format=prometheus`.', {
    file: 'prometheus_retention_time',
    self: 'Telemetry.PrometheusRetentionTime',
  }),
  statsd: collector('A statsd server, by UDP.', { file: 'statsd_address', self: 'Telemetry.StatsdAddr' }),
  statsite: collector('A statsite server, by TCP.', {
    file: 'statsite_address',
    self: 'Telemetry.StatsiteAddr',
  }),
  dogstatsd: collector('A DogStatsD server, by UDP.', {
    file: 'dogstatsd_addr',
    self: 'Telemetry.DogstatsdAddr',
  }),
  dogstatsdTags: texts('Sent to it with every metric.', { self: 'Telemetry.DogstatsdTags' }),
  ...unused('the service is gone', {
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
  ...unused('a collector that is away is tried again', {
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
      enabled: bool('Asks everybody for a token. The same on all agents.'),
      defaultPolicy: word(
        'What is allowed where no rule says anything: `allow` or `deny`.',
        'invalid default ACL policy',
        {
          old: ['acl_default_policy'],
          default: 'allow',
          known: ['allow', 'deny'],
        },
      ),
      downPolicy: word(
        'What holds while tokens cannot be looked up: `extend-cache`, `async-cache`, `allow` or `deny`.',
        'invalid ACL down policy',
        {
          old: ['acl_down_policy'],
          default: 'extend-cache',
          known: ['allow', 'deny', 'extend-cache', 'async-cache'],
        },
      ),
      tokenTtlMs: durationMs('How long an agent may go by a token that it has looked up.', {
        old: ['acl_ttl'],
        default: 30_000,
      }),
      policyTtlMs: durationMs('The same for policies.', {
        default: 30_000,
      }),
      roleTtlMs: durationMs('The same for roles.'),
      enableKeyListPolicy: bool('Whether reading keys by prefix takes the right `list`.', {
        old: ['acl_enable_key_list_policy'],
      }),
      enableTokenPersistence: bool('Keeps tokens of this agent that the API has set.'),
      enableTokenReplication: bool('Servers outside the primary datacenter copy its tokens too.', {
        old: ['enable_acl_replication'],
      }),
    }),
    tokens: struct(
      'Secrets of this agent.',
      inBlock('acl.tokens', {
        initialManagement: text('Made at the first start, with all rights.', {
          old: ['acl.tokens.master', 'acl_master_token'],
        }),
        initialAgent: text(
          'Made before there is a management token, with what agents need for their own work.',
        ),
        initialGateway: text('The same with what gateways need.'),
        initialDiscovery: text('The same with what it takes to find services and nodes.'),
        agentRecovery: text('Opens this agent while no server can be reached.', {
          old: ['acl.tokens.agent_master', 'acl_agent_master_token'],
        }),
        default: text('For requests that bring none.', { old: ['acl_token'] }),
        dns: text('For DNS queries.'),
        agent: text("For the agent's own work.", { old: ['acl_agent_token'] }),
        replication: text('For copying from the primary datacenter.'),
        configFileServiceRegistration: text('For services and checks of files.'),
      }),
      { file: '' },
    ),
  },
  { file: '' },
);
