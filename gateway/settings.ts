/** Defines the gateway's settings, and parses and validates them from flags and environment variables. */

import { parseServerAddress } from '../shared/dns/addresses.ts';
import type { DnsSettings } from '../shared/dns/config.ts';
import { closestName } from '../shared/formats/closest-name.ts';
import { MIN_MEMORY_LIMIT_BYTES } from '../shared/load/limits.ts';
import { type LogLevel, parseLogLevel } from '../shared/log.ts';
import { REPORT_INTERVAL_MS } from '../shared/model/consumers.ts';
import { otlpEndpoint } from '../shared/telemetry/otlp-endpoint.ts';
import { type AddressBlocks, parseBlocks } from './http/caller.ts';
import {
  duration,
  flag,
  integer,
  listOf,
  matching,
  orAuto,
  orZero,
  type Parse,
  parseDnsConfig,
  parseDomain,
  parseListen,
  parseNodes,
  partsOf,
  rateLimit,
  text,
} from './setting-types.ts';

/** A missing or invalid setting. The message includes the remedy. */
export class SettingsError extends Error {
  override readonly name = 'SettingsError';
}

export type Variables = Readonly<Record<string, string | undefined>>;

/** Where a setting applies: everywhere, on Node (standalone or as a library), or only in the standalone gateway or the packaged Worker. */
export type Scope = 'all' | 'node' | 'server' | 'worker';

export const SCOPE_LIMITS: Readonly<Record<Exclude<Scope, 'all'>, string>> = {
  node: 'applies only on Node.js',
  server: 'applies only to the standalone gateway',
  worker: 'applies only to proconsul/worker',
};

interface Definition<T> {
  /** Shown by `-help` and in the documentation. */
  readonly help: string;
  /** `must` completes the error message "NAME must …". */
  readonly type: readonly [must: string, parse: Parse<T>];
  readonly default?: string;
  readonly required?: true;
  readonly scope?: Scope;
}

export interface Setting<T = unknown> extends Definition<T> {
  readonly variable: string;
  /** With the dash: `GATEWAY_LOG_LEVEL` is `-log-level`. Other prefixes have no flag. */
  readonly flag: string | undefined;
}

function setting<T>(variable: string, definition: Definition<T>): Setting<T> {
  const hasFlag = variable.startsWith('GATEWAY_') && definition.scope !== 'worker';
  const name = variable.slice('GATEWAY'.length).toLowerCase().replaceAll('_', '-');
  return { ...definition, variable, flag: hasFlag ? name : undefined };
}

const SETTINGS = {
  configFile: setting('GATEWAY_CONFIG_FILE', {
    help: 'File of NAME=VALUE lines, such as the gateway.env from `proconsul init`. Flags and the environment override it.',
    type: text,
    scope: 'server',
  }),
  listen: setting('GATEWAY_LISTEN', {
    help: 'Address of the HTTP listener, as HOST:PORT. Port 0 selects a free port.',
    type: ['be HOST:PORT, such as 127.0.0.1:8500', parseListen],
    default: '127.0.0.1:8500',
    scope: 'server',
  }),
  tlsCertPath: setting('GATEWAY_TLS_CERT', {
    help: 'PEM file with the certificate chain. Enables HTTPS. Reloaded on SIGHUP.',
    type: text,
    scope: 'server',
  }),
  tlsKeyPath: setting('GATEWAY_TLS_KEY', {
    help: 'PEM file with the unencrypted private key for -tls-cert.',
    type: text,
    scope: 'server',
  }),
  nodes: setting('GATEWAY_NODES', {
    help: 'Comma-separated base URLs of agents. The other agents are discovered through them.',
    type: ['list base URLs such as http://10.0.0.1:8500, separated by commas', parseNodes],
    required: true,
  }),
  discovery: setting('GATEWAY_DISCOVERY', {
    help: 'Connect to the addresses that agents advertise. If false, only -nodes is used; this is the default on Workers if it has a host name.',
    type: flag,
    default: 'true',
  }),
  clusterId: setting('GATEWAY_CLUSTER_ID', {
    help: 'Use only the cluster with this ID, or with ID.COUNT.HASH only that recovery of it. "consul" means only Consul. Default: the cluster of the first -nodes entry that responds, and later its successor.',
    type: [
      'be "consul" or a cluster ID of 16 hexadecimal digits, optionally followed by .COUNT.HASH',
      matching(/^(?:consul|[0-9a-f]{16}(?:\.0\.0|\.[1-9]\d{0,8}\.\d{1,10})?)?$/),
    ],
  }),
  nodesCaPath: setting('GATEWAY_NODES_CA', {
    help: 'PEM file with the CAs that verify agents, instead of the system CAs. Reloaded on SIGHUP.',
    type: text,
    scope: 'node',
  }),
  nodesCertPath: setting('GATEWAY_NODES_CERT', {
    help: 'PEM file with the client certificate to present to agents. Reloaded on SIGHUP.',
    type: text,
    scope: 'node',
  }),
  nodesKeyPath: setting('GATEWAY_NODES_KEY', {
    help: 'PEM file with the unencrypted private key for -nodes-cert.',
    type: text,
    scope: 'node',
  }),
  nodesTlsNames: setting<readonly string[]>('GATEWAY_NODES_TLS_NAMES', {
    help: 'Comma-separated names, one of which an agent certificate must have, instead of the host in its URL.',
    type: ['list names such as server.dc1.consul, separated by commas', partsOf],
    scope: 'node',
  }),
  nodesAutoEncrypt: setting('GATEWAY_NODES_AUTO_ENCRYPT', {
    help: 'Also accept the certificate that auto_encrypt has issued to a discovered client agent.',
    type: flag,
    default: 'false',
    scope: 'node',
  }),
  vpcBinding: setting('GATEWAY_VPC_BINDING', {
    help: 'On Workers, the name of the VPC Network binding that carries all requests to agents. The Worker responds with 500 if it is missing.',
    type: text,
    scope: 'worker',
  }),
  redisUrl: setting('REDIS_URL', {
    help: 'Redis URL for sharing rate limits and stale-if-error responses between gateways.',
    type: [
      'start with redis:// or rediss:// and name one server (Sentinel and Redis Cluster are not supported)',
      matching(/^(rediss?:\/\/(.*@)?[^,@?]*(\?.*)?)?$/s),
    ],
    scope: 'node',
  }),
  telemetryEndpoint: setting('OTEL_EXPORTER_OTLP_ENDPOINT', {
    help: 'OTLP collector URL. Enables tracing and, in the standalone gateway, the export of spans and metrics.',
    type: text,
  }),
  logLevel: setting<LogLevel>('GATEWAY_LOG_LEVEL', {
    help: 'Log level: trace, debug, info, warn or err.',
    type: ['be one of trace, debug, info, warn, err', parseLogLevel],
    default: 'INFO',
  }),
  pollMs: setting('GATEWAY_POLL_INTERVAL', {
    help: 'Interval between refreshes of pool membership and leadership. A failure triggers an immediate refresh.',
    type: duration(50, 60_000),
    default: '1s',
  }),
  consumerReportIntervalMs: setting('GATEWAY_CONSUMER_REPORT_INTERVAL', {
    help: 'How often the gateway reports its lookups and busiest callers; with 0, it counts no lookups and reports callers every 30s.',
    type: orZero(duration(REPORT_INTERVAL_MS.min, REPORT_INTERVAL_MS.max)),
    default: '30s',
  }),
  retryDeadlineMs: setting('GATEWAY_RETRY_DEADLINE', {
    help: 'How long a request is retried. An election in Consul can take up to 20s.',
    type: duration(0, 120_000),
    default: '30s',
  }),
  readTimeoutMs: setting('GATEWAY_READ_TIMEOUT', {
    help: 'Time to first byte for each attempt of a read. Should exceed the 7s for which an agent waits for a leader.',
    type: duration(100, 600_000),
    default: '9s',
  }),
  writeTimeoutMs: setting('GATEWAY_WRITE_TIMEOUT', {
    help: 'Time to first byte for each attempt of a write.',
    type: duration(100, 600_000),
    default: '30s',
  }),
  maxUpstreamWaitMs: setting('GATEWAY_MAX_UPSTREAM_WAIT', {
    help: 'Splits blocking queries into upstream requests of at most this duration; 0 disables splitting. Defaults to 25s on Workers, Bun and Deno.',
    type: duration(0, 600_000),
    default: '0s',
  }),
  bodyLimitBytes: setting('GATEWAY_BODY_LIMIT', {
    help: 'Largest request body that is buffered for retries, in bytes. Larger bodies are streamed once.',
    type: integer(0, 2 ** 30),
    default: '1048576',
  }),
  uploadBudgetBytes: setting('GATEWAY_UPLOAD_BUDGET', {
    help: 'Memory for all buffered request bodies, in bytes, divided among the processes. Further uploads receive 503. 0 uses an eighth of `-memory-limit`, at most 128 MiB per process. Defaults to 32 MiB on Workers.',
    type: integer(0, 2 ** 34),
    default: '0',
  }),
  responseLimitBytes: setting('GATEWAY_RESPONSE_BUFFER_LIMIT', {
    help: 'Largest response that is buffered for retries and caching, in bytes. Larger responses are streamed, unless coalesced requests can share them.',
    type: integer(0, 2 ** 30),
    default: '1048576',
  }),
  maxInFlight: setting('GATEWAY_MAX_IN_FLIGHT', {
    help: 'Maximum concurrent requests per process, including blocking queries and DNS queries. Further requests receive 503 or SERVFAIL, except for a tenth more from callers that each hold under 1 % of the limit. Held requests have a separate limit of the same size.',
    type: integer(1, 1e6),
    default: '50000',
  }),
  memoryLimitBytes: setting('GATEWAY_MEMORY_LIMIT', {
    help: 'Memory within which requests and connections are admitted, in bytes, divided among the processes. 0 uses that of the machine or cgroup.',
    type: orZero(integer(MIN_MEMORY_LIMIT_BYTES, 2 ** 44)),
    default: '0',
    scope: 'server',
  }),
  maxHeldPerAddress: setting('GATEWAY_MAX_HELD_PER_ADDRESS', {
    help: 'Maximum held requests from one peer address, such as a proxy. Further ones receive 429, and their instances rely on their TTL. 0 disables the limit.',
    type: integer(0, 1e6),
    default: '0',
  }),
  maxConnections: setting('GATEWAY_MAX_CONNECTIONS', {
    help: 'Maximum connections to each agent for short requests without multiplexing, divided among the processes.',
    type: integer(1, 10_000),
    default: '64',
    scope: 'node',
  }),
  maxBlockingQueries: setting('GATEWAY_MAX_BLOCKING_QUERIES', {
    help: 'Maximum blocking queries and streams to each agent without multiplexing, divided among the processes.',
    type: integer(1, 100_000),
    default: '128',
  }),
  processes: setting('GATEWAY_PROCESSES', {
    help: 'Number of serving processes; 0 starts one per core, and auto at most eight of those.',
    type: orAuto(integer(0, 64)),
    default: 'auto',
    scope: 'server',
  }),
  mux: setting('GATEWAY_MUX', {
    help: 'Use one multiplexed connection to each agent that supports it.',
    type: flag,
    default: 'true',
    scope: 'node',
  }),
  requestTimeoutMs: setting('GATEWAY_REQUEST_TIMEOUT', {
    help: 'Time allowed for receiving an HTTP/1.1 request, after which it receives 408. Headers are allowed at most 1m. An HTTP/2 upload is reset after a pause of this length. A large response that has waited this long for memory becomes a 503.',
    type: duration(100, 86_400_000),
    default: '5m',
    scope: 'server',
  }),
  maxHeaderBytes: setting('GATEWAY_MAX_HEADER', {
    help: 'Maximum size of the request headers, in bytes.',
    type: integer(1024, 2 ** 24),
    default: '65536',
    scope: 'server',
  }),
  maxViews: setting('GATEWAY_VIEWS', {
    help: 'Maximum number of materialized views; 0 disables them. A view of a stale read holds one blocking query.',
    type: integer(0, 1e6),
    default: '4096',
  }),
  viewBytes: setting('GATEWAY_VIEW_BYTES', {
    help: 'Memory for views, and the same amount for the topics of /v1/watch, in bytes. Large services count against -memory-limit instead.',
    type: integer(1024, 2 ** 34),
    default: '67108864',
  }),
  staleIfErrorMs: setting('GATEWAY_STALE_IF_ERROR', {
    help: 'How long a stored response may serve stale reads while agents are unreachable; 0 disables this.',
    type: duration(0, 7 * 86_400_000),
    default: '1h',
  }),
  aclCacheTtlMs: setting('GATEWAY_ACL_CACHE_TTL', {
    help: 'How long a cached token validation stays valid while agents are unreachable.',
    type: duration(1000, 86_400_000),
    default: '1s',
  }),
  stateDir: setting('GATEWAY_STATE_DIR', {
    help: 'Directory that keeps the list of agents and the data for DNS and Prometheus, for a restart during an outage.',
    type: text,
    scope: 'server',
  }),
  group: setting('GATEWAY_GROUP', {
    help: 'A name shared by gateways that applications reach at the same address. TTL checks then stop waiting for one that was replaced.',
    scope: 'node',
    type: text,
  }),
  token: setting('GATEWAY_TOKEN', {
    help: 'ACL token for the requests of the gateway itself, such as pool discovery. Never used on behalf of a client.',
    type: text,
  }),
  dnsListen: setting('GATEWAY_DNS_LISTEN', {
    help: 'Address for DNS over UDP and TCP, as HOST:PORT. Off if unset.',
    type: [
      'be HOST:PORT, such as 127.0.0.1:8600',
      (given) => (given === '' ? ('none' as const) : parseListen(given)),
    ],
    scope: 'server',
  }),
  dnsToken: setting('GATEWAY_DNS_TOKEN', {
    help: 'ACL token for queries on -dns-listen. Without it they are anonymous.',
    type: text,
    scope: 'server',
  }),
  dnsRecursors: setting('GATEWAY_DNS_RECURSORS', {
    help: 'Comma-separated DNS servers, as IP or IP:PORT, to which -dns-listen forwards other zones. Without any, such queries are refused.',
    type: [
      'list IP or IP:PORT addresses, separated by commas',
      listOf((part) => parseServerAddress(part) !== undefined),
    ],
    scope: 'server',
  }),
  domain: setting('GATEWAY_DOMAIN', {
    help: 'DNS zone to serve.',
    type: ['be a DNS zone such as consul.', parseDomain],
    default: 'consul.',
  }),
  altDomain: setting('GATEWAY_ALT_DOMAIN', {
    help: 'Second DNS zone, with the same records.',
    type: ['be a DNS zone such as alt.', (given) => (given === '' ? '' : parseDomain(given))],
  }),
  dns: setting<DnsSettings>('GATEWAY_DNS_CONFIG', {
    help: 'The dns_config of the agents as JSON, so that the gateway gives the same answers.',
    type: ['be the dns_config of the agents as JSON, such as {"only_passing":true}', parseDnsConfig],
    default: '{}',
  }),
  localityZone: setting('GATEWAY_LOCALITY_ZONE', {
    help: 'Availability zone of the gateway. If set, DNS answers prefer the healthy instances in this zone.',
    type: text,
  }),
  localityRegion: setting('GATEWAY_LOCALITY_REGION', {
    help: 'Region of the gateway. If set, DNS answers prefer the healthy instances in this region, after those in -locality-zone.',
    type: text,
  }),
  datacenter: setting('GATEWAY_DATACENTER', {
    help: 'Local datacenter in DNS names. If unset, it is taken from the agents.',
    type: [
      'be a datacenter name (letters, digits, - and _)',
      (given) => matching(/^[A-Za-z0-9_-]*$/)(given)?.toLowerCase(),
    ],
  }),
  corsOrigins: setting('GATEWAY_CORS_ORIGINS', {
    help: 'Comma-separated origins whose pages may call the gateway, or * for all.',
    type: [
      'be * or list origins such as https://app.example.com, without a path and separated by commas',
      listOf((part) => part === '*' || URL.parse(part)?.origin === part),
    ],
  }),
  ui: setting('GATEWAY_UI', {
    help: 'Serve the web UI. If false, / and /ui/ are proxied to the agents.',
    type: flag,
    default: 'true',
  }),
  drainMs: setting('GATEWAY_DRAIN', {
    help: 'How long shutdown waits for requests in progress.',
    type: duration(0, 600_000),
    default: '5s',
  }),
  tokenLimit: setting('GATEWAY_RATE_LIMIT_TOKEN', {
    help: 'Rate limit per ACL token, as RATE/BURST in requests per second. Further requests receive 429, and DNS queries REFUSED.',
    type: rateLimit(),
  }),
  addressLimit: setting('GATEWAY_RATE_LIMIT_ADDRESS', {
    help: 'Rate limit per client address or IPv6 /64, as RATE/BURST.',
    type: rateLimit(),
  }),
  accessLog: setting('GATEWAY_ACCESS_LOG', {
    help: 'Access log format: off, json or common.',
    type: [
      'be off, json or common',
      (given) => (['off', 'json', 'common'] as const).find((known) => known === given),
    ],
    default: 'off',
  }),
  accessLogPath: setting('GATEWAY_ACCESS_LOG_FILE', {
    help: 'File to which the access log is appended, instead of standard output.',
    type: text,
    scope: 'server',
  }),
  trustedProxies: setting<AddressBlocks>('GATEWAY_TRUSTED_PROXIES', {
    help: 'Comma-separated addresses or CIDR blocks of proxies whose X-Forwarded-For is trusted.',
    type: [
      'list addresses or blocks such as 10.0.0.0/8, separated by commas',
      (given) => parseBlocks(partsOf(given)),
    ],
  }),
};

type Value<S> = S extends Setting<infer T> ? T : never;
export type GatewaySettings = { readonly [K in keyof typeof SETTINGS]: Value<(typeof SETTINGS)[K]> } & {
  /** The number of processes, if the divided limits above are the share of one. */
  readonly dividedAmong?: number;
};

export const ALL_SETTINGS: readonly Setting[] = Object.values(SETTINGS);

/** The text of `-help`. */
export function describeSettings(): string {
  const entries = ALL_SETTINGS.map(({ variable, flag, help, required, default: fallback = 'none' }) => {
    const names = flag === undefined ? variable : `${flag}, ${variable}`;
    const lines = help.match(/\S.{0,73}(?=\s|$)/g) ?? [];
    return [`  ${names.padEnd(47)} ${required ? '(required)' : `default ${fallback}`}`, ...lines].join(
      '\n      ',
    );
  });
  return ['Usage: proconsul-gateway -nodes=http://HOST:PORT[,…] [options]', ...entries].join('\n\n');
}

export function findSetting(variable: string): Setting | undefined {
  return ALL_SETTINGS.find((each) => each.variable === variable);
}

/** Former names that do not resemble the current ones. They only improve the suggestion. */
const SUCCESSORS = new Map(
  Object.entries({
    GATEWAY_ANSWER_LIMIT: SETTINGS.responseLimitBytes.variable,
    GATEWAY_LEG: SETTINGS.maxUpstreamWaitMs.variable,
    GATEWAY_MAX_WAITS: SETTINGS.maxBlockingQueries.variable,
    GATEWAY_RIGHTS_KEEP: SETTINGS.aclCacheTtlMs.variable,
    GATEWAY_STALE_KEEP: SETTINGS.staleIfErrorMs.variable,
  }),
);

/** @returns a sentence with a leading space, or '' if no setting has a similar name */
export function suggestionFor(unknown: string): string {
  // The common prefix would make unrelated names look similar.
  const suffixOf = (name: string) => name.replace(/^GATEWAY_/, '');
  const bySuffix = new Map(ALL_SETTINGS.map(({ variable }) => [suffixOf(variable), variable]));
  const closest = closestName(suffixOf(unknown.toUpperCase()), bySuffix.keys());
  const meant = SUCCESSORS.get(unknown) ?? bySuffix.get(closest ?? '');
  return meant === undefined ? '' : ` Did you mean ${meant}?`;
}

/** @throws SettingsError if the variable is unknown or would have no effect in `scopes` */
export function requireSupported(variable: string, scopes: readonly Scope[]): void {
  const found = findSetting(variable);
  if (found === undefined)
    throw new SettingsError(`Unknown setting "${variable}".${suggestionFor(variable)}`);
  const { scope = 'all' } = found;
  if (scope !== 'all' && !scopes.includes(scope))
    throw new SettingsError(`${variable} ${SCOPE_LIMITS[scope]}.`);
}

/**
 * Reads the settings. Flags (`-name value`, `-name=value`, one dash or two) win over variables, those over defaults.
 *
 * @throws SettingsError naming the flag or variable and what it must be
 */
export function parseSettings(
  variables: Variables,
  args: readonly string[] = [],
  runtimeDefaults: Variables = {},
): GatewaySettings {
  const flags = parseFlags(args);
  const read = ({ type: [must, parse], ...setting }: Setting) => {
    const given = findGiven(setting, variables, flags) ?? findGiven(setting, runtimeDefaults);
    if (given === undefined && setting.required) throw new SettingsError(NO_NODES);
    const [source, value = setting.default ?? ''] = given ?? [];
    const parsed = parse(value);
    if (parsed === undefined)
      throw new SettingsError(`${source} must ${must}; got ${withoutCredentials(JSON.stringify(value))}.`);
    return parsed;
  };
  const entries = Object.entries(SETTINGS).map(([key, described]) => [key, read(described)]);
  // Each value was made by the parser of its key.
  const settings = Object.fromEntries(entries) as GatewaySettings;
  const { nodesCertPath, nodesKeyPath, tlsCertPath, tlsKeyPath } = settings;
  requireBoth('HTTPS needs', 'tls', tlsCertPath, tlsKeyPath, ', or neither for clear text');
  requireBoth('Mutual TLS with agents needs', 'nodes', nodesCertPath, nodesKeyPath, ', or neither');
  return Object.freeze({
    ...settings,
    telemetryEndpoint: otlpEndpoint(variables, 'TRACES'),
  });
}

/** The settings that have a flag or variable, each with the name under which it was given. */
export function givenSettings(variables: Variables, args: readonly string[]) {
  const flags = parseFlags(args);
  return Object.entries<Setting>(SETTINGS).flatMap(([key, setting]) => {
    const [source, value] = findGiven(setting, variables, flags) ?? [];
    if (source === undefined || value === undefined) return [];
    return [{ key: key as keyof GatewaySettings, scope: setting.scope ?? 'all', source, value }];
  });
}

function findGiven(
  { flag, variable }: Pick<Setting, 'flag' | 'variable'>,
  variables: Variables,
  flags?: ReadonlyMap<string, string>,
) {
  return [
    [flag, flags?.get(flag ?? '')],
    [variable, variables[variable] || undefined],
  ].find(([, value]) => value !== undefined);
}

/** Reads only `-config-file`, since the other settings may come from that file. */
export function configFilePath(variables: Variables, args: readonly string[]): string {
  return parseFlags(args).get('-config-file') ?? variables.GATEWAY_CONFIG_FILE ?? '';
}

function requireBoth(why: string, name: string, certPath: string, keyPath: string, otherwise: string): void {
  if ((certPath === '') === (keyPath === '')) return;
  const missing = certPath === '' ? 'cert' : 'key';
  throw new SettingsError(
    `${why} a certificate and its private key, both as paths of PEM files: set -${name}-${missing} or GATEWAY_${name.toUpperCase()}_${missing.toUpperCase()} too${otherwise}.`,
  );
}

const NO_NODES =
  'No agents are configured. Set -nodes or GATEWAY_NODES to the HTTP address of at least one Consul-compatible agent, such as -nodes=http://127.0.0.1:8501; the others are found through it.';

function parseFlags(args: readonly string[]): Map<string, string> {
  const known = new Set(ALL_SETTINGS.map(({ flag }) => flag));
  const flags = new Map<string, string>();
  for (let at = 0; at < args.length; at++) {
    const [, name, inline] = /^--?([a-z][a-z-]*)(?:=(.*))?$/s.exec(args[at] ?? '') ?? [];
    if (name === undefined || !known.has(`-${name}`))
      throw new SettingsError(
        `Unknown argument ${JSON.stringify(args[at])}. Run with -help to see the options.`,
      );
    const value = inline ?? args[++at];
    if (value === undefined) throw new SettingsError(`-${name} needs a value, as in -${name}=VALUE.`);
    flags.set(`-${name}`, value);
  }
  return flags;
}

function withoutCredentials(text: string): string {
  return text.replace(/:\/\/.*@/, '://<hidden>@');
}
