/** Announces the agent's cluster in gossip, and runs its surveys. */

import { type Env, repeat } from '../../../shared/env.ts';
import type { GossipPool } from '../../gossip/types.ts';
import { ClientCluster } from '../../rpc/identity/client-cluster.ts';
import { type OwnCluster, SURVEY_MS } from '../../rpc/identity/own-cluster.ts';
import { CLUSTER_TAG } from '../../rpc/server-members.ts';
import { setTag } from '../gossip-tags.ts';

/** Call once the pools have started. @returns a function that stops it */
export function gossipCluster(
  cluster: OwnCluster,
  lan: GossipPool,
  { clock }: Env,
  wan?: GossipPool,
): () => void {
  const announce = () => {
    for (const pool of [lan, wan]) if (pool !== undefined) setTag(pool, CLUSTER_TAG, cluster.tag);
  };
  announce();
  const stops = [
    // Gossip may be processing a message, and gateways must learn of the agent's orphans no later than of its cluster.
    cluster.subscribe(() => clock.setTimer(0, announce)),
    repeat(clock, SURVEY_MS, () => cluster.survey()).cancel,
  ];
  if (cluster instanceof ClientCluster)
    stops.push(lan.subscribe((event) => event.kind !== 'user' && cluster.observe(event.members)));
  return () => {
    for (const stop of stops) stop();
  };
}
