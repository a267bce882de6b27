/** Keeps two clusters from sharing a datacenter's name in the WAN pool. A server without an identity conflicts with none. */

import { clusterName } from '../../../shared/cluster-identity.ts';
import { ConsulError } from '../../../shared/errors.ts';
import type { PoolMember } from '../server-members.ts';
import { identitiesOf, type LanMember } from './own-cluster.ts';

export const NAME_CONFLICT = 'Two clusters have the datacenter name';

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

/**
 * The members to which a datacenter's requests may go. They exclude the servers that a recovery has replaced.
 *
 * @throws ConsulError if a second cluster has got past `wanJoinProblem`
 */
export function forwardingTargets(datacenter: string, members: readonly PoolMember[]): PoolMember[] {
  const live = liveIn(datacenter, members);
  const known = identitiesOf(live);
  const replaced = known
    .filter(({ identity: { id, recoveries } }) =>
      known.some(({ identity }) => identity.id === id && identity.recoveries > recoveries),
    )
    .map(({ member }) => member);
  const targets = live.filter((member) => !replaced.includes(member));
  const clusters = clustersNamed(datacenter, targets);
  if (clusters.size > 1) throw new ConsulError('no-servers', 500, nameConflict(datacenter, clusters));
  return targets;
}

function liveIn(datacenter: string, members: readonly PoolMember[]): PoolMember[] {
  return members.filter(({ status, tags }) => tags.dc === datacenter && status === 'alive');
}

function clustersNamed(datacenter: string, members: readonly PoolMember[]): Set<string> {
  return new Set(identitiesOf(liveIn(datacenter, members)).map(({ identity }) => clusterName(identity)));
}

function without(members: readonly LanMember[], others: readonly LanMember[]): LanMember[] {
  const keyOf = ({ address, name, port }: LanMember) => `${name} ${address} ${port}`;
  const keys = new Set(others.map(keyOf));
  return members.filter((member) => !keys.has(keyOf(member)));
}

function nameConflict(datacenter: string, clusters: ReadonlySet<string>): string {
  return (
    `${NAME_CONFLICT} '${datacenter}': ${[...clusters].sort().join(' and ')}. ` +
    'Give each its own name. If one replaces the other, stop the former servers and try again once "proconsul members -wan" shows them as failed'
  );
}
