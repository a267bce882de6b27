/** A pool of the configured URLs only, for gateways that cannot reach or must not trust the addresses that agents advertise. */

import { inParallel } from '../../shared/async/in-parallel.ts';
import type { Clock } from '../../shared/env.ts';
import { isRecord, jsonOf } from '../http/message.ts';
import type { NodePool } from './node-pool.ts';
import { type Get, type ListedAgent, POOL_PATH, type PoolListing, parsePool } from './pool-listing.ts';
import { UpstreamError } from './transport.ts';

/** Replaces the agents of a listing that came from `url` by the configured ones. */
export type RestrictListing = (listing: PoolListing, url: string) => Promise<PoolListing>;

/** The agent behind a URL may change, but checking on every poll would cost Workers a subrequest per URL. */
const NAME_TTL_MS = 10_000;

export function restrictToConfigured(
  {
    seeds,
    pool,
    clock,
  }: { readonly seeds: readonly string[]; readonly pool: NodePool; readonly clock: Clock },
  get: Get,
  width: number,
): RestrictListing {
  const names = new Map<string, { readonly name: string; readonly expiresMs: number }>();
  const nameAt = async (url: string, reported: string | undefined): Promise<string> => {
    const cached = names.get(url);
    if (reported === undefined && cached !== undefined && clock.monotonicMs() < cached.expiresMs)
      return cached.name;
    const found = reported ?? (await fetchName(url, get));
    const name = typeof found === 'string' ? found : (cached?.name ?? '');
    // Gossip says nothing about a URL without a name. Other failures are quick, and the circuit breaker suffices for them.
    const node = pool.byUrl(url);
    if (node !== undefined)
      node.isSilent =
        name === '' && !node.hasResponded && found instanceof UpstreamError && found.kind === 'timeout';
    names.set(url, { name, expiresMs: clock.monotonicMs() + NAME_TTL_MS });
    return name;
  };
  return async (listing, source) => {
    const describe = async (url: string): Promise<ListedAgent> => {
      const name = await nameAt(url, url === source ? listing.selfName : undefined);
      const listed = listing.agents.find((agent) => agent.name === name);
      return { name, role: 'server', isAlive: true, isLeader: false, ...listed, url };
    };
    const agents = await inParallel(seeds, width, describe);
    const excluded = new Set(
      listing.agents.flatMap(({ isAlive, name }) => (isAlive ? name.toLowerCase() : [])),
    );
    for (const { name } of agents) excluded.delete(name.toLowerCase());
    return { ...listing, agents, excluded, isPlain: agents.every(({ name }) => name === '') };
  };
}

async function fetchName(url: string, get: Get): Promise<string | UpstreamError | undefined> {
  try {
    const name = parsePool(jsonOf(await get(url, POOL_PATH)))?.selfName;
    if (name !== undefined) return name;
    // The token may lack `node:read` for this agent.
    const self = jsonOf(await get(url, '/v1/agent/self'));
    return isRecord(self) && isRecord(self.Config) ? String(self.Config.NodeName) : undefined;
  } catch (error) {
    if (error instanceof UpstreamError) return error;
    throw error;
  }
}
