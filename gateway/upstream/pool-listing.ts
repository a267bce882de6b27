/** Fetches pool membership from Proconsul's pool endpoint, or from standard endpoints where that is hidden or missing. */

import { inParallel } from '../../shared/async/in-parallel.ts';
import {
  ANCESTORS_HEADER,
  CLUSTER_HEADER,
  type ClusterReport,
  parseReport,
} from '../../shared/cluster-identity.ts';
import { AGENT_HEADER, SHARED_CHECK_HEADER, VIRTUAL_AGENT_LEVEL } from '../../shared/http/virtual-agent.ts';
import { type Backend, backendOfPool, POOL_PATH } from '../../shared/model/api/support.ts';
import { levelOfRelease } from '../../shared/wire/protocol-level.ts';
import {
  type HeaderList,
  headerOf,
  isRecord,
  jsonOf,
  parseJson,
  type UpstreamResponse,
} from '../http/message.ts';
import { UpstreamError } from './transport.ts';

export interface ListedAgent {
  /** Node name, '' when not known yet. */
  readonly name: string;
  readonly role: 'server' | 'client';
  readonly isAlive: boolean;
  /** Base URL without a trailing slash; '' if the agent advertises none. */
  readonly url: string;
  readonly isLeader: boolean;
  /** It takes no new floating services. */
  readonly isDraining?: boolean;
  /** The protocol level of its release. Undefined for Consul. */
  readonly level?: number;
  /** The address that it advertises; '' if it is not known. */
  readonly address?: string;
  /** Its `agentKey`, if the gateway's token may not list the agents. */
  readonly key?: string;
  /** A Consul client that responds, but cannot name the leader. */
  readonly isCutOff?: boolean;
  /** The ID of its cluster. */
  readonly cluster?: string;
  /** A filter of the names of the floating services that it keeps from a lost cluster. */
  readonly orphans?: string;
}

export interface PoolListing {
  readonly agents: readonly ListedAgent[];
  /** The live agents that are left out because they are not configured, by lower-case name. */
  readonly excluded?: ReadonlySet<string>;
  /** Whether the cluster has a leader, even when no agent of the list is marked as it. */
  readonly hasLeader: boolean;
  /** True for Consul, where the listing is assembled from the configured agents. */
  readonly isPlain: boolean;
  /** The gateway's token cannot read the pool, so it is treated like Consul. */
  readonly isHidden?: boolean;
  readonly source: 'pool-endpoint' | 'configured-agents';
  /** Undefined if the responses do not show what the agents run. */
  readonly backend?: Backend | undefined;
  /** The size of a Consul cluster, including agents that are not configured; 0 if it is not known. */
  readonly members?: number;
  /** Consul's own DNS answers NXDOMAIN for an address that the catalog lacks. */
  readonly deniesUnknownAddresses?: boolean | undefined;
  /** The sender's cluster. Consul reports none. */
  readonly cluster?: ClusterReport | undefined;
  /** See `ANCESTORS_HEADER`. Only a leader since 0.11.0 reports them. */
  readonly ancestors?: readonly string[] | undefined;
  /** See `SHARED_CHECK_HEADER`. */
  readonly sharedCheckIndex?: string | undefined;
  /** The cluster's protocol level. Agents of 0.11.0 report none. */
  readonly level?: number | undefined;
  /** The name and node ID of the agent that sent the listing. */
  readonly selfName?: string | undefined;
  readonly selfId?: string | undefined;
  /** The headers that agents put on every API response. */
  readonly commonHeaders?: HeaderList | undefined;
}

/**
 * Sends a GET to an agent.
 * @throws UpstreamError
 */
export type Get = (url: string, target: string) => Promise<UpstreamResponse>;

export { POOL_PATH };

/** Longer listings are truncated. */
const MAX_AGENTS = 10_000;

/**
 * @param width the most requests to have open at once
 * @param listConsul used if the agent has no pool endpoint
 * @returns undefined if the response is not a listing
 * @throws UpstreamError if the agent is unreachable
 */
export async function listPool(
  url: string,
  seeds: readonly string[],
  get: Get,
  width: number,
  listConsul = (sending: Get) => listConfigured(seeds, sending, width),
): Promise<PoolListing | undefined> {
  const response = await get(url, POOL_PATH);
  if (response.status === 404) return listConsul(get);
  // Never downgrade from HTTPS to HTTP.
  const isSecure = seeds.some((seed) => seed.startsWith('https:'));
  const json = response.status === 200 ? jsonOf(response) : undefined;
  const listing = parsePool(json, isSecure);
  const backend = backendOfPool(
    json,
    headerOf(response.headers, 'x-consul-results-filtered-by-acls') === 'true',
  );
  const cluster = parseReport(headerOf(response.headers, CLUSTER_HEADER));
  const reported = parseJson(headerOf(response.headers, ANCESTORS_HEADER) ?? '');
  const sharedCheckIndex = headerOf(response.headers, SHARED_CHECK_HEADER);
  const sender = {
    backend,
    cluster,
    sharedCheckIndex,
    level: identityOf(response)?.clusterLevel,
    ...(Array.isArray(reported) && { ancestors: reported.map(String) }),
  };
  // An agent always lists itself, so an empty listing was filtered by ACLs.
  if (listing?.agents.length === 0)
    return { ...(await listConfigured(seeds, get, width, '?identify')), isHidden: true, ...sender };
  return listing && { ...listing, ...sender, commonHeaders: commonHeadersOf(response) };
}

/**
 * Parses `[{"node","id","role","status","httpAddress","httpsAddress","isLeader"}]`, skipping malformed
 * entries.
 *
 * @param isSecure use only HTTPS addresses
 * @returns undefined if the value is not an array
 */
export function parsePool(parsed: unknown, isSecure = false): PoolListing | undefined {
  if (!Array.isArray(parsed)) return undefined;
  const agents = parsed.slice(0, MAX_AGENTS).flatMap((entry): ListedAgent[] => {
    if (!isRecord(entry)) return [];
    const { node, role, status, httpAddress, httpsAddress = '', isLeader } = entry;
    if (typeof node !== 'string' || (role !== 'server' && role !== 'client')) return [];
    if (typeof status !== 'string' || typeof httpAddress !== 'string') return [];
    const address = URL.parse(String(isSecure ? httpsAddress : httpAddress));
    const url = address?.protocol === (isSecure ? 'https:' : 'http:') ? address.origin : '';
    const traits = {
      ...(typeof entry.cluster === 'string' && { cluster: entry.cluster }),
      ...(typeof entry.orphans === 'string' && { orphans: entry.orphans }),
      ...(entry.isDraining === true && { isDraining: true }),
      ...(typeof entry.address === 'string' && { address: entry.address }),
      level: levelOfRelease(String(entry.version ?? '')),
    };
    return [{ name: node, role, url, isAlive: status === 'alive', isLeader: isLeader === true, ...traits }];
  });
  const hasLeader = agents.some(({ isLeader, isAlive }) => isLeader && isAlive);
  const sender = parsed.find((entry) => fieldOf(entry, 'isSelf') === true);
  const [self, selfId] = [fieldOf(sender, 'node'), fieldOf(sender, 'id')];
  return {
    agents,
    hasLeader,
    isPlain: false,
    source: 'pool-endpoint',
    selfName: typeof self === 'string' ? self : undefined,
    selfId: typeof selfId === 'string' ? selfId : undefined,
  };
}

/** Uses the configured agents as the pool, and identifies the leader by the host of its Raft address. */
async function listConfigured(
  seeds: readonly string[],
  get: Get,
  width: number,
  query = '',
): Promise<PoolListing> {
  let commonHeaders: HeaderList | undefined;
  // Each agent takes two requests.
  const described = await inParallel(seeds, Math.ceil(width / 2), async (url) => {
    try {
      const [self, leader] = await Promise.all([
        get(url, '/v1/agent/self'),
        get(url, `/v1/status/leader${query}`),
      ]);
      commonHeaders ??= commonHeadersOf(leader);
      const config = fieldOf(jsonOf(self), 'Config');
      // Without permission for agent/self the name stays unknown; requests still work.
      const name = fieldOf(config, 'NodeName') ?? '';
      const role = config === undefined || fieldOf(config, 'Server') === true ? 'server' : 'client';
      const leaderHost = String(jsonOf(leader) ?? '').replace(/:\d+$/, '');
      const key = identityOf(leader)?.key;
      const traits = key === undefined ? {} : { key, level: VIRTUAL_AGENT_LEVEL };
      return { name: String(name), role, url, isAlive: true, leaderHost, ...traits } as const;
    } catch (error) {
      if (!(error instanceof UpstreamError)) throw error;
      return { name: '', role: 'server', url, isAlive: false, leaderHost: '' } as const;
    }
  });
  // Servers on the same host are indistinguishable, but any of them forwards to the leader.
  const leading = described.find(
    ({ url, role, leaderHost }) => role === 'server' && new URL(url).hostname === leaderHost,
  );
  return {
    agents: described.map(({ leaderHost: _, ...agent }) => ({
      ...agent,
      isLeader: agent.url === leading?.url,
    })),
    hasLeader: described.some(({ leaderHost }) => leaderHost !== ''),
    isPlain: true,
    source: 'configured-agents',
    commonHeaders,
  };
}

function identityOf({ headers }: UpstreamResponse): { key: string; clusterLevel: number } | undefined {
  const [key, level] = headerOf(headers, AGENT_HEADER)?.split(' ') ?? [];
  return key === undefined ? undefined : { key, clusterLevel: Number(level) };
}

export function commonHeadersOf({ headers }: UpstreamResponse): HeaderList {
  return headers.filter((_, i) =>
    /^(access-control-|x-consul-default-acl-policy$)/i.test(headers[i - (i % 2)] ?? ''),
  );
}

export function fieldOf(value: unknown, name: string): unknown {
  return isRecord(value) ? value[name] : undefined;
}
