/** Announces the agent's cluster in gossip, and makes a client agent look for the servers that replace lost ones. */

import { type Env, repeat, shuffle } from '../../../shared/env.ts';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import type { GossipPool } from '../../gossip/types.ts';
import { ClientCluster } from '../../rpc/identity/client-cluster.ts';
import type { OwnCluster } from '../../rpc/identity/own-cluster.ts';
import { CLUSTER_TAG } from '../../rpc/server-members.ts';
import { setTag } from '../gossip-tags.ts';

const SEARCH_MS = 3000;
/** A join transfers the member list, so a large pool searches less often. */
const SEARCHES_PER_ROUND = 32;

/**
 * Call once the pool has started.
 *
 * @param joinConfigured joins the `retry_join` addresses, at most once per `retry_interval`
 * @returns a function that stops it
 */
export function gossipCluster(
  cluster: OwnCluster,
  lan: GossipPool,
  env: Env,
  joinConfigured: () => void,
): () => void {
  const announce = () => setTag(lan, CLUSTER_TAG, cluster.tag);
  announce();
  const stops = [
    // Gossip may be processing a message, and gateways must learn of the agent's orphans no later than of its cluster.
    cluster.subscribe(() => env.clock.setTimer(0, announce)),
    lan.subscribe((event) => event.kind !== 'user' && cluster.observe(event.members)),
  ];
  if (cluster instanceof ClientCluster) stops.push(searchServers(cluster, lan, env, joinConfigured));
  return () => {
    for (const stop of stops) stop();
  };
}

/** Empty servers know no client, and gossip contacts a failed member only about twice a minute. */
function searchServers(
  cluster: ClientCluster,
  lan: GossipPool,
  { clock, random }: Env,
  joinConfigured: () => void,
): () => void {
  /** A successor may have refused this agent's last join, which still named the old cluster. */
  let isUnknownToServers = false;
  const unsubscribe = cluster.subscribe((change) => {
    isUnknownToServers ||= change === 'replaced';
  });
  const timer = repeat(clock, SEARCH_MS, async () => {
    if (cluster.identity === undefined || (cluster.hasLiveServer() && !isUnknownToServers)) return;
    const members = lan.members();
    if (random.next() * members.length > SEARCHES_PER_ROUND) return;
    joinConfigured();
    const servers = shuffle(
      random,
      members.filter(({ status, tags }) => tags.role === 'consul' && status !== 'left'),
    );
    const server = servers.find(({ status }) => status === 'alive') ?? servers[0];
    if (server === undefined) return;
    const { tag } = cluster;
    try {
      await lan.join([joinHostPort(server.address, server.port)], true);
      if (tag === cluster.tag) isUnknownToServers = false;
    } catch {
      // The pool has logged the failure, and the next round tries again.
    }
  });
  return () => {
    unsubscribe();
    timer.cancel();
  };
}
