/** Commits the identity of a new, upgraded or recovered cluster. */

import type { ClusterIdentity } from '../../../shared/cluster-identity.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import { clusterIdentity, storeIdentity } from '../../state/cluster/cluster-identity.ts';
import { topic } from '../../state/topics.ts';
import { logCommand } from '../commands/commands.ts';
import type { LeaderContext } from './leader-context.ts';

export const identified = logCommand(
  'cluster-identity',
  ({ tables, watches }, { identity }: { identity: ClusterIdentity }) => {
    storeIdentity(tables, identity);
    watches.touch(topic.identity);
  },
);

/** Proposes nothing if the state is current. Never rejects. */
export async function commitIdentity({ cluster, env, log, propose, tables }: LeaderContext): Promise<void> {
  if (cluster === undefined) return;
  const [stored, own] = [clusterIdentity(tables()), cluster.raftIdentity];
  if (stored !== undefined && stored.recoveries >= (own?.recoveries ?? 0)) return;
  const identity = own ?? {
    id: Buffer.from(env.random.bytes(8)).toString('hex'),
    createdMs: Math.floor(env.clock.nowMs()),
    recoveries: 0,
    survivors: 0,
  };
  try {
    await propose(identified({ identity }));
  } catch (error) {
    logRetried(log, 'failed to commit the identity of the cluster', error);
  }
}
