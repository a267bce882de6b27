/** The gateway's settings: described once, read from flags and environment, validated up front, frozen. */

import { DNS_SETTINGS, type DnsSettings } from '../shared/dns/config.ts';
import { DurationSyntaxError, parseDurationMs } from '../shared/durations.ts';
import { type LogLevel, parseLogLevel } from '../shared/log.ts';
import { fromTree, readTree } from '../shared/model/read-tree.ts';
import { type AddressBlocks, parseBlocks } from './http/caller.ts';
import type { RateLimit } from './token-bucket.ts';

/** A setting is missing or wrong. The message says what to do. */
export class SettingsError extends Error {
  override readonly name = 'SettingsError';
}

/** @returns undefined when the text is wrong */
type Parse<T> = (text: string) => T | undefined;

interface Setting<T> {
  readonly variable: string;
  /** Command line name without the dash; '' when there is none. */
  readonly flag: string;
  /** undefined: it has to be given. */
  readonly fallback: string | undefined;
  /** What the text has to do, for whoever gave another one. */
  readonly must: string;
  readonly parse: Parse<T>;
}

/** The flag is the variable's name: `GATEWAY_LOG_LEVEL` is `-log-level`. */
function setting<T>(
  variable: string,
  fallback: string | undefined,
  [must, parse]: readonly [must: string, parse: Parse<T>],
): Setting<T> {
  const flag = variable.startsWith('GATEWAY_') ? variable.slice(8).toLowerCase().replaceAll('_', '-') : '';
  return { variable, flag, fallback, must, parse };
}

const text = ['', (given: string) => given] as const;
const flag = [
  'be true or false',
  (given: string) => (/^(true|1)$/.test(given) ? true : /^(false|0)$/.test(given) ? false : undefined),
] as const;

const SETTINGS = {
  /** Where the Node runtime listens. Port 0 takes a free one. */
  listen: setting('GATEWAY_LISTEN', '127.0.0.1:8500', ['be HOST:PORT, such as 127.0.0.1:8500', parseListen]),
  /** Path of the certificate chain (PEM) with which the Node runtime serves HTTPS; '' serves clear text. */
  tlsCertPath: setting('GATEWAY_TLS_CERT', '', text),
  /** Path of the certificate's private key (PEM); '' exactly when `tlsCertPath` is. */
  tlsKeyPath: setting('GATEWAY_TLS_KEY', '', text),
  /** Base URLs of agents to start from, without a trailing slash; at least one. The rest of the pool is discovered. */
  nodes: setting('GATEWAY_NODES', undefined, [
    'list base URLs such as http://10.0.0.1:8500, separated by commas',
    parseNodes,
  ]),
  /** Path of the authorities (PEM) that agents' certificates are checked against; '' takes the system's. */
  nodesCaPath: setting('GATEWAY_NODES_CA', '', text),
  /** Path of the certificate (PEM) that agents are shown; '' for none. */
  nodesCertPath: setting('GATEWAY_NODES_CERT', '', text),
  /** Path of its private key (PEM); '' exactly when `nodesCertPath` is. */
  nodesKeyPath: setting('GATEWAY_NODES_KEY', '', text),
  /** Names of which an agent's certificate must have one; none: the host of its URL. */
  nodesTlsNames: setting<readonly string[]>('GATEWAY_NODES_TLS_NAMES', '', [
    'list names such as server.dc1.consul, separated by commas',
    partsOf,
  ]),
  /** '' keeps last-known-good answers in this process only. */
  redisUrl: setting('REDIS_URL', '', ['start with redis:// or rediss://', matching(/^(rediss?:\/\/.*)?$/s)]),
  /** '' leaves tracing off. */
  telemetryEndpoint: setting('OTEL_EXPORTER_OTLP_ENDPOINT', '', text),
  logLevel: setting<LogLevel>('GATEWAY_LOG_LEVEL', 'INFO', [
    'be one of trace, debug, info, warn, err',
    parseLogLevel,
  ]),
  /** How often the pool is asked who belongs to it. Longer means that joins and leader changes show later. */
  pollMs: setting('GATEWAY_POLL_INTERVAL', '1s', duration(50, 60_000)),
  /** How long a request may look for a node that can serve it. An election of a plain Consul takes up to 20 s. */
  retryDeadlineMs: setting('GATEWAY_RETRY_DEADLINE', '30s', duration(0, 120_000)),
  /** How long one attempt of a read may take to its first byte; must exceed the 7 s for which an agent waits for a leader. */
  readTimeoutMs: setting('GATEWAY_READ_TIMEOUT', '9s', duration(100, 600_000)),
  /** How long a write may take to its first byte before its outcome counts as unknown. */
  writeTimeoutMs: setting('GATEWAY_WRITE_TIMEOUT', '30s', duration(100, 600_000)),
  /** Longest wait of one upstream leg of a blocking query; 0 sends waits as they came. For runtimes that cut long requests. */
  legMs: setting('GATEWAY_LEG', '0s', duration(0, 600_000)),
  /** Request bodies up to this size are kept so that they can be sent again; longer ones are streamed once. Bytes. */
  bodyLimitBytes: setting('GATEWAY_BODY_LIMIT', '1048576', integer(0, 2 ** 30)),
  /** Responses up to this size are collected, so that they can be shared, cached and retried; longer ones are streamed. */
  answerLimitBytes: setting('GATEWAY_ANSWER_LIMIT', '1048576', integer(0, 2 ** 30)),
  /** Requests in progress, waits included. Beyond it callers get 503. */
  maxInFlight: setting('GATEWAY_MAX_IN_FLIGHT', '50000', integer(1, 1e6)),
  /** Connections to one agent for requests that are answered at once. With `maxWaits` below the agent's per-address limit (200). */
  maxConnections: setting('GATEWAY_MAX_CONNECTIONS', '64', integer(1, 10_000)),
  /** Connections to one agent for blocking queries and streams. */
  maxWaits: setting('GATEWAY_MAX_WAITS', '128', integer(1, 100_000)),
  /** Processes that serve together. 0: one for each core. */
  processes: setting('GATEWAY_PROCESSES', '0', integer(0, 64)),
  /** Whether agents that offer it are reached over one multiplexed connection instead. */
  mux: setting('GATEWAY_MUX', 'true', flag),
  /** How long a request may take to arrive, body included. */
  requestTimeoutMs: setting('GATEWAY_REQUEST_TIMEOUT', '5m', duration(100, 86_400_000)),
  /** Longest request header block accepted, bytes. */
  maxHeaderBytes: setting('GATEWAY_MAX_HEADER', '65536', integer(1024, 2 ** 24)),
  /** One upstream request for identical concurrent reads. Off where requests can't share work. */
  collapse: setting('GATEWAY_COLLAPSE', 'true', flag),
  /** Kept-fresh views at most; each holds one wait at an agent. 0 turns them off. */
  maxViews: setting('GATEWAY_VIEWS', '4096', integer(0, 1e6)),
  /** Memory for views, and as much again for the topics of streams of changes, bytes. */
  viewBytes: setting('GATEWAY_VIEW_BYTES', '67108864', integer(1024, 2 ** 34)),
  /** How long a last-known-good answer may be used. */
  staleIfErrorMs: setting('GATEWAY_STALE_KEEP', '1h', duration(0, 7 * 86_400_000)),
  /** For how long agents that can't be asked are taken at their last word about a token. */
  aclCacheTtlMs: setting('GATEWAY_RIGHTS_KEEP', '1s', duration(1000, 86_400_000)),
  /** With which the gateway asks what it needs to know itself; '' for none. */
  token: setting('GATEWAY_TOKEN', '', text),
  /** DNS zone answered over HTTPS, with the final dot. */
  domain: setting('GATEWAY_DOMAIN', 'consul.', ['be a DNS zone such as consul.', parseDomain]),
  /** Second DNS zone, answered equally; '' for none. */
  altDomain: setting('GATEWAY_ALT_DOMAIN', '', [
    'be a DNS zone such as alt.',
    (given) => (given === '' ? '' : parseDomain(given)),
  ]),
  /** How agents answer DNS, so that answers over HTTPS are the same. */
  dns: setting<DnsSettings>('GATEWAY_DNS_CONFIG', '{}', [
    'be the dns_config of the agents as JSON, such as {"only_passing":true}',
    parseDnsConfig,
  ]),
  /** Name of the local datacenter in DNS names. */
  datacenter: setting('GATEWAY_DATACENTER', 'dc1', [
    'be a datacenter name (letters, digits, - and _)',
    (given) => matching(/^[A-Za-z0-9_-]+$/)(given)?.toLowerCase(),
  ]),
  /** Whether the Node runtime serves the web UI by itself; otherwise `/` and `/ui/` are the agents'. */
  ui: setting('GATEWAY_UI', 'true', flag),
  /** How long a stop waits for requests in progress. */
  drainMs: setting('GATEWAY_DRAIN', '5s', duration(0, 600_000)),
  /** Requests with one ACL token; 'none': as many as come. */
  tokenLimit: setting('GATEWAY_RATE_LIMIT_TOKEN', '', rateLimit()),
  /** Requests from one address; 'none': as many as come. */
  addressLimit: setting('GATEWAY_RATE_LIMIT_ADDRESS', '', rateLimit()),
  /** One line for each request. */
  accessLog: setting('GATEWAY_ACCESS_LOG', 'off', [
    'be off, json or common',
    (given) => (['off', 'json', 'common'] as const).find((known) => known === given),
  ]),
  /** File that the Node runtime appends them to; '' for standard output. */
  accessLogPath: setting('GATEWAY_ACCESS_LOG_FILE', '', text),
  /** Proxies whose `X-Forwarded-For` is believed when addresses are counted. */
  trustedProxies: setting<AddressBlocks>('GATEWAY_TRUSTED_PROXIES', '', [
    'list addresses or blocks such as 10.0.0.0/8, separated by commas',
    (given) => parseBlocks(partsOf(given)),
  ]),
};

type Value<S> = S extends Setting<infer T> ? T : never;
export type GatewaySettings = { readonly [K in keyof typeof SETTINGS]: Value<(typeof SETTINGS)[K]> };

/** What `-help` prints. */
export function describeSettings(): string {
  const lines = Object.values(SETTINGS).map(({ variable, flag: name, fallback }) => {
    const names = name === '' ? variable : `-${name}, ${variable}`;
    return `  ${names.padEnd(48)}${fallback === undefined ? '(required)' : `default ${fallback || 'none'}`}`;
  });
  return ['Usage: proconsul-gateway -nodes=http://HOST:PORT[,…] [options]', '', ...lines].join('\n');
}

/**
 * Reads the settings. Flags (`-name value`, `-name=value`, one dash or two) win over variables, those over defaults.
 *
 * @throws SettingsError naming the flag or variable and what it must be
 */
export function parseSettings(
  variables: Readonly<Record<string, string | undefined>>,
  args: readonly string[] = [],
): GatewaySettings {
  const flags = parseFlags(args);
  const read = ({ variable, flag: name, fallback, must, parse }: Setting<unknown>) => {
    const given = name === '' ? undefined : flags.get(name);
    const source = given === undefined ? variable : `-${name}`;
    const value = given ?? (variables[variable] || fallback);
    if (value === undefined) throw new SettingsError(NO_NODES);
    const parsed = parse(value);
    if (parsed === undefined)
      throw new SettingsError(`${source} must ${must}; got ${JSON.stringify(value)}.`);
    return parsed;
  };
  const entries = Object.entries(SETTINGS).map(([key, described]) => [key, read(described)]);
  // Each value was made by the parser of its key.
  const settings = Object.fromEntries(entries) as GatewaySettings;
  const { nodesCertPath, nodesKeyPath, tlsCertPath, tlsKeyPath } = settings;
  requireBoth('HTTPS needs', 'tls', tlsCertPath, tlsKeyPath, ', or neither for clear text');
  requireBoth('Agents are to be shown', 'nodes', nodesCertPath, nodesKeyPath, ', or neither');
  return Object.freeze(settings);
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
  const known = new Set(Object.values(SETTINGS).map(({ flag: name }) => name));
  const flags = new Map<string, string>();
  for (let at = 0; at < args.length; at++) {
    const [, name, inline] = /^--?([a-z][a-z-]*)(?:=(.*))?$/s.exec(args[at] ?? '') ?? [];
    if (name === undefined || !known.has(name))
      throw new SettingsError(
        `Unknown argument ${JSON.stringify(args[at])}. Run with -help to see the options.`,
      );
    const value = inline ?? args[++at];
    if (value === undefined) throw new SettingsError(`-${name} needs a value, as in -${name}=VALUE.`);
    flags.set(name, value);
  }
  return flags;
}

function partsOf(given: string): string[] {
  return given
    .split(',')
    .map((part) => part.trim())
    .filter((part) => part !== '');
}

function matching(pattern: RegExp): Parse<string> {
  return (given) => (pattern.test(given) ? given : undefined);
}

function parseListen(given: string): { readonly host: string; readonly port: number } | undefined {
  const [, host = '', port] = /^(\[[^\]]+\]|[^:]*):(\d{1,5})$/.exec(given) ?? [];
  if (port === undefined || Number(port) > 65_535) return undefined;
  return { host: host.replace(/^\[|\]$/g, '') || '0.0.0.0', port: Number(port) };
}

function parseNodes(given: string): readonly string[] | undefined {
  const origins = partsOf(given).map((part) => {
    const url = URL.parse(part.includes('://') ? part : `http://${part}`);
    // Nothing but scheme, host and port.
    return url !== null && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/` ? url.origin : '';
  });
  return origins.length === 0 || origins.includes('') ? undefined : origins;
}

function duration(minMs: number, maxMs: number): readonly [string, Parse<number>] {
  const must = `be a duration such as 500ms or 10s, and lie between ${minMs}ms and ${maxMs}ms`;
  return [
    must,
    (given) => {
      try {
        const ms = parseDurationMs(given);
        return ms >= minMs && ms <= maxMs ? ms : undefined;
      } catch (error) {
        if (error instanceof DurationSyntaxError) return undefined;
        throw error;
      }
    },
  ];
}

function integer(min: number, max: number): readonly [string, Parse<number>] {
  return [
    `be a whole number from ${min} to ${max}`,
    (given) =>
      /^\d+$/.test(given) && Number(given) >= min && Number(given) <= max ? Number(given) : undefined,
  ];
}

/** `RATE/BURST`, or `RATE` for a burst of one second's worth; '' and 0 for no limit. */
function rateLimit(): readonly [string, Parse<RateLimit | 'none'>] {
  return [
    'be requests per second and requests at once, such as 100/200, or 0 for no limit',
    (given) => {
      if (given === '' || given === '0') return 'none';
      const [, rate, most] = /^(\d{1,9}(?:\.\d{1,3})?)(?:\/(\d{1,9}))?$/.exec(given) ?? [];
      const perSecond = Number(rate);
      const burst = Number(most ?? Math.max(1, Math.ceil(perSecond)));
      return perSecond > 0 && burst >= 1 ? { perSecond, burst } : undefined;
    },
  ];
}

function parseDnsConfig(given: string): DnsSettings | undefined {
  try {
    const { tree, unknownKeys } = readTree(DNS_SETTINGS, JSON.parse(given));
    return unknownKeys.length === 0 ? fromTree(DNS_SETTINGS, tree) : undefined;
  } catch {
    // Whatever is wrong with it, the message shows what it should look like.
    return undefined;
  }
}

function parseDomain(given: string): string | undefined {
  return matching(/^([a-z0-9_-]{1,63}\.)+$/)(`${given.toLowerCase().replace(/\.$/, '')}.`);
}
