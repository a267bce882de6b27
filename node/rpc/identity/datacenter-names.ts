/** Keeps two clusters from sharing a datacenter's name in the WAN pool. A server without an identity conflicts with none. */

import { clusterName } from '../../../shared/cluster-identity.ts';
import type { PoolMember } from '../server-members.ts';
import { identitiesOf, type LanMember } from './own-cluster.ts';

/**
 * Only live servers count, so that a rebuilt or recovered datacenter can take the place of its failed predecessor.
 *
 * @returns the reason not to merge the two member lists
 */
export function wanJoinProblem(ours: readonly LanMember[], theirs: readonly LanMember[]): string | undefined {
  for (const datacenter of new Set(theirs.map(({ tags }) => tags.dc ?? ''))) {
    const known = clustersNamed(datacenter, ours);
    if (!known.isDisjointFrom(clustersNamed(datacenter, theirs))) continue;
    // One side still lists what ran on a machine before it was reinstalled.
    const here = clustersNamed(datacenter, without(ours, theirs));
    const there = clustersNamed(datacenter, without(theirs, ours));
    if (here.size > 0 && there.size > 0) return nameConflict(datacenter, here.union(there));
  }
  return undefined;
}

/** @returns the reason not to forward to the datacenter, if a second cluster has got past `wanJoinProblem` */
export function forwardingProblem(datacenter: string, members: readonly PoolMember[]): string | undefined {
  // After a recovery, gossip takes a while to notice the loss of the other servers.
  const ids = new Set([...clustersNamed(datacenter, members)].map((name) => name.split('.')[0] ?? ''));
  return ids.size > 1 ? nameConflict(datacenter, ids) : undefined;
}

function clustersNamed(datacenter: string, members: readonly PoolMember[]): Set<string> {
  const live = members.filter(({ status, tags }) => tags.dc === datacenter && status === 'alive');
  return new Set(identitiesOf(live).map(({ identity }) => clusterName(identity)));
}

function without(members: readonly LanMember[], others: readonly LanMember[]): LanMember[] {
  const keyOf = ({ address, name, port }: LanMember) => `${name} ${address} ${port}`;
  const keys = new Set(others.map(keyOf));
  return members.filter((member) => !keys.has(keyOf(member)));
}

function nameConflict(datacenter: string, clusters: ReadonlySet<string>): string {
  return (
    `Two clusters have the datacenter name '${datacenter}': ${[...clusters].sort().join(' and ')}. ` +
    'Give each its own name. If one replaces the other, stop the former servers and try again once "proconsul members -wan" shows them as failed'
  );
}
