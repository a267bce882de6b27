/** Whether another cluster has taken the place of a silent one. One machine of several is no evidence: it may have been reinstalled. */

import type { ListedAgent } from './pool-listing.ts';

export type Place = Pick<ListedAgent, 'name' | 'role' | 'url' | 'address'>;

/** The survey results for the other cluster. */
export interface Newcomer {
  /** Its live agents, as far as the gateway's token may list them. */
  readonly agents: readonly Place[];
  /** The gateway's URLs at which one of its agents has responded. */
  readonly urls: ReadonlySet<string>;
  /** Its servers that responded at a configured address, as they list themselves. */
  readonly seedServers: readonly Place[];
}

/** A gateway remembers no more agents of other clusters. */
export const MAX_FOREIGN = 256;

/** @param former the live agents of the silent cluster, when it last had a leader */
export function hasTakenOver(newcomer: Newcomer, former: readonly Place[], seedCount: number): boolean {
  const { agents, seedServers, urls } = newcomer;
  const servers = former.filter(({ role }) => role === 'server');
  const clients = former.filter(({ role }) => role === 'client');
  const newServers = agents.filter(({ role }) => role === 'server');

  // A configured name leads to a machine that the former cluster did not have, as after a new deployment.
  const isFormer = placeTest(former);
  const redeployed = seedServers.filter((server) => !isFormer(server));
  const formerNames = new Set(former.map(({ name }) => name));
  if (2 * redeployed.filter(({ name }) => !formerNames.has(name)).length > seedCount) return true;

  // Staging often has production's node names, so they count only after a redeployment.
  const names = new Set(redeployed.length > 0 ? newServers.map(({ name }) => name) : []);
  const isServer = placeTest(newServers);
  const replaced = servers.filter((each) => urls.has(each.url) || isServer(each) || names.has(each.name));
  if (2 * replaced.length > servers.length) return true;

  const isMember = placeTest(agents);
  const moved = clients.filter((client) => urls.has(client.url) || isMember(client)).length;
  return moved >= 2 && (2 * moved > clients.length || moved >= MAX_FOREIGN);
}

/** Agents on one machine share the gossip address, and those that listen on loopback share the URL, or have none. */
function placeTest(places: readonly Place[]): (place: Place) => boolean {
  const whole = new Set(places.map(({ address = '', url }) => `${address} ${url}`));
  const urls = new Set(places.map(({ url }) => url));
  return ({ address, url }) =>
    address
      ? whole.has(`${address} ${url}`) || (url !== '' && whole.has(` ${url}`))
      : url !== '' && urls.has(url);
}
