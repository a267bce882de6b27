/** The DNS resolver's configuration (`dns_config` and related keys), with Consul's defaults. */

import { fromTree } from '../model/read-tree.ts';
import { bool, durationMs, int, mapOf, type Static, struct, text, unused } from '../model/schema.ts';

// `self` names the field in an agent's `DebugConfig`, where `doctor` reads it.
const ENABLE_TRUNCATE = { default: false, self: 'DNSEnableTruncate' };
const UDP_ANSWER_LIMIT = { default: 3, min: 0, self: 'DNSUDPAnswerLimit' };

/** TTLs on the wire are whole seconds, rounded down. */
export const DNS_SETTINGS = struct(
  'DNS server settings.',
  {
    nodeTtlMs: durationMs('TTL of node answers, NS, glue, `.addr.` and the node-meta TXT of node queries.'),
    serviceTtlMs: mapOf(
      durationMs(),
      'TTL per service name, or per prefix ending in `*`. An exact name wins, then the longest prefix.',
      { file: 'service_ttl' },
    ),
    onlyPassing: bool('Excludes instances with a warning check as well as critical ones.'),
    localityAwareLookup: text<'off' | 'always'>(
      "With `always`, answers hold only the healthy instances in the agent's `locality.zone`, or else those in its `locality.region`, or else all.",
      { default: 'off', oneOf: ['off', 'always'] },
    ),
    enableTruncate: bool('Sets the TC flag when answers are omitted.', ENABLE_TRUNCATE),
    udpAnswerLimit: int(
      'Maximum number of answers in a 512-byte UDP response. Values above 8 are treated as 8.',
      UDP_ANSWER_LIMIT,
    ),
    aRecordLimit: int(
      'Maximum number of A or AAAA records for a service, on any transport; 0 means unlimited. Does not apply to SRV.',
      {
        min: 0,
      },
    ),
    disableCompression: bool('Disables name compression.'),
    soa: struct('The SOA record, in seconds.', {
      refresh: int('The interval at which secondary servers refresh the zone.', { default: 3600, min: 0 }),
      retry: int('The delay before a secondary server retries a failed refresh.', { default: 600, min: 0 }),
      expire: int('How long a secondary server may serve the zone without a refresh.', {
        default: 86_400,
        min: 0,
      }),
      minTtl: int('The negative-caching TTL, which is also the TTL of the SOA record.', { min: 0 }),
    }),
    enableAdditionalNodeMetaTxt: bool('Adds node metadata as TXT records to A, AAAA and SRV answers.', {
      default: true,
    }),
    recursorStrategy: text<'sequential' | 'random'>('The order in which recursors are tried.', {
      default: 'sequential',
      oneOf: ['sequential', 'random'],
    }),
    recursorTimeoutMs: durationMs('Timeout of one attempt on one recursor.', { default: 2000 }),
    allowStale: bool('Allows stale reads from any server.', { default: true }),
    maxStaleMs: durationMs('A result staler than this is read again from the leader.', {
      default: 87_600 * 3_600_000,
    }),
    ...unused('DNS lookups do not use the agent cache', { useCache: bool(), cacheMaxAgeMs: durationMs() }),
    ...unused('it belongs to Consul Enterprise', { preferNamespace: bool() }),
  },
  { file: 'dns_config' },
);

export type DnsSettings = Static<typeof DNS_SETTINGS>;

/** `dns_config` plus the top-level agent settings that the resolver needs. */
export interface DnsConfig extends DnsSettings {
  /** Zone, any case, with or without the final dot. */
  readonly domain: string;
  /** An alternative zone, or ''. Names in an answer use the zone that was queried. */
  readonly altDomain: string;
  /** The local datacenter in lower case. Used for reverse lookups and for names without a datacenter. */
  readonly datacenter: string;
  /** Where the resolver runs; '' if unknown. */
  readonly locality: { readonly region: string; readonly zone: string };
  /** Used in telemetry labels. */
  readonly nodeName: string;
  /**
   * Upstream servers (`ip[:port]`) in the order in which they are tried. An empty list disables recursion.
   */
  readonly recursors: readonly string[];
  /** Answer with `wan` addresses for nodes and services in other datacenters. */
  readonly translateWanAddrs: boolean;
}

export const DEFAULT_DNS_CONFIG: DnsConfig = {
  ...fromTree(DNS_SETTINGS, {}),
  domain: 'consul.',
  altDomain: '',
  datacenter: 'dc1',
  locality: { region: '', zone: '' },
  nodeName: '',
  recursors: [],
  translateWanAddrs: false,
};

const MAX_TTL_SECONDS = 0xffff_ffff;

/** Whole seconds for the wire, 0 ≤ n < 2^32. */
export function ttlSeconds(ms: number): number {
  return Math.min(MAX_TTL_SECONDS, Math.max(0, Math.floor(ms / 1000)));
}

/** The TTL of a service's records. `service` is the queried name in lower case. */
export function serviceTtlSeconds(config: DnsConfig, service: string): number {
  const ttls = config.serviceTtlMs;
  if (Object.hasOwn(ttls, service)) return ttlSeconds(ttls[service] ?? 0);
  let longest = '';
  for (const key of Object.keys(ttls)) {
    if (key.length > longest.length && key.endsWith('*') && service.startsWith(key.slice(0, -1)))
      longest = key;
  }
  return longest === '' ? 0 : ttlSeconds(ttls[longest] ?? 0);
}
