/** What agents say about the pool: by our own route, or by what a plain Consul offers instead. */

import { type HeaderList, isRecord, jsonOf, type UpstreamResponse } from '../http/message.ts';
import { UpstreamError } from './transport.ts';

export interface ListedAgent {
  /** Node name, '' when not known yet. */
  readonly name: string;
  readonly role: 'server' | 'client';
  readonly isAlive: boolean;
  /** Base URL without a trailing slash; '' when it announced none. */
  readonly url: string;
  readonly isLeader: boolean;
}

export interface PoolListing {
  readonly agents: readonly ListedAgent[];
  /** Whether the cluster has a leader, even when no agent of the list is marked as it. */
  readonly hasLeader: boolean;
  /** A plain Consul's: put together from the configured agents. */
  readonly isPlain: boolean;
  /** The gateway's token may not see who is in the pool; then it counts as a plain Consul's. */
  readonly isHidden?: boolean;
  readonly supportsRegistrationKeys?: boolean;
  /** The name of the agent that sent the listing. */
  readonly selfName?: string | undefined;
  /** The headers that agents put on every API response. */
  readonly commonHeaders?: HeaderList | undefined;
}

/** Asks an agent. @throws UpstreamError */
export type Get = (url: string, target: string) => Promise<UpstreamResponse>;

export const POOL_PATH = '/v1/internal/proconsul/pool';

/** A pool larger than this is not credible and is cut. */
const MAX_AGENTS = 10_000;

/** @returns undefined when it gives no list. @throws UpstreamError when it can't be asked */
export async function listPool(
  url: string,
  seeds: readonly string[],
  get: Get,
): Promise<PoolListing | undefined> {
  const response = await get(url, POOL_PATH);
  if (response.status === 404) return listPlainConsul(seeds, get);
  // Who was told to use TLS is not talked out of it.
  const isSecure = seeds.some((seed) => seed.startsWith('https:'));
  const listing = response.status === 200 ? parsePool(jsonOf(response), isSecure) : undefined;
  // Every agent knows itself at least: this one shows its pool to others only.
  if (listing?.agents.length === 0) return { ...(await listPlainConsul(seeds, get)), isHidden: true };
  return listing && { ...listing, commonHeaders: commonHeadersOf(response) };
}

/**
 * Reads what the pool route tells: `[{"node","id","role","status","httpAddress","httpsAddress","isLeader"}]`. Entries
 * that are not of that shape are left out.
 *
 * @param isSecure agents are to be reached over TLS only
 * @returns undefined when it is no list at all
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
    return [{ name: node, role, url, isAlive: status === 'alive', isLeader: isLeader === true }];
  });
  const hasLeader = agents.some(({ isLeader, isAlive }) => isLeader && isAlive);
  const self = fieldOf(
    parsed.find((entry) => fieldOf(entry, 'isSelf') === true),
    'node',
  );
  return {
    agents,
    hasLeader,
    isPlain: false,
    supportsRegistrationKeys: !parsed.some(ignoresRegistrationKeys),
    selfName: typeof self === 'string' ? self : undefined,
  };
}

/** The configured agents are the pool, and the leader is told by the host of its Raft address. */
async function listPlainConsul(seeds: readonly string[], get: Get): Promise<PoolListing> {
  let commonHeaders: HeaderList | undefined;
  const described = await Promise.all(
    seeds.map(async (url) => {
      try {
        const [self, leader] = await Promise.all([get(url, '/v1/agent/self'), get(url, '/v1/status/leader')]);
        commonHeaders ??= commonHeadersOf(leader);
        const config = fieldOf(jsonOf(self), 'Config');
        // Without permission for agent/self the name stays unknown; requests still work.
        const name = fieldOf(config, 'NodeName') ?? '';
        const role = config === undefined || fieldOf(config, 'Server') === true ? 'server' : 'client';
        const leaderHost = String(jsonOf(leader) ?? '').replace(/:\d+$/, '');
        return { name: String(name), role, url, isAlive: true, leaderHost } as const;
      } catch (error) {
        if (!(error instanceof UpstreamError)) throw error;
        return { name: '', role: 'server', url, isAlive: false, leaderHost: '' } as const;
      }
    }),
  );
  // Several agents on one host can't be told apart by it; any of them forwards to the leader.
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
    commonHeaders,
  };
}

/** Agents before 0.3.0; those of 0.1.0 report no version. */
function ignoresRegistrationKeys(entry: unknown): boolean {
  return (
    fieldOf(entry, 'status') === 'alive' && /^$|^0\.[12]\./.test(String(fieldOf(entry, 'version') ?? ''))
  );
}

function commonHeadersOf({ headers }: UpstreamResponse): HeaderList {
  return headers.filter((_, i) =>
    /^(access-control-|x-consul-default-acl-policy$)/i.test(headers[i - (i % 2)] ?? ''),
  );
}

function fieldOf(value: unknown, name: string): unknown {
  return isRecord(value) ? value[name] : undefined;
}
