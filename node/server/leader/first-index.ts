/** Starts a new cluster's indexes apart from those of a lost predecessor, so that no watcher takes a new result for one that it has. */

import { logRetried } from '../../../shared/failure-log.ts';
import { clusterIdentity } from '../../state/cluster/cluster-identity.ts';
import { indexOffset } from '../../state/table-indexes.ts';
import { storeCommand } from '../commands/commands.ts';
import type { LeaderContext } from './leader-context.ts';

const EPOCH_MS = Date.UTC(2027, 0, 1);
const MS_PER_INDEX = 250;
/** Leaves most of a signed 32-bit integer to writes, and stays below 99999999, which scripts use as an index of the future. */
const OFFSETS = 2 ** 26;

export const indexesRaised = storeCommand(
  'index-offset',
  (store, { offset }: { offset: number }, index): true => {
    store.raiseIndexes(index, offset);
    return true;
  },
);

/**
 * Rises for 194 days, and then starts over. A predecessor can therefore be ahead, as it is after more than four writes a
 * second. `boundedWaitMs` covers its watchers.
 */
export function offsetAt(nowMs: number): number {
  const steps = Math.floor((nowMs - EPOCH_MS) / MS_PER_INDEX);
  return ((steps % OFFSETS) + OFFSETS) % OFFSETS;
}

/** Proposes nothing once the cluster has an identity. Never rejects. */
export async function commitFirstIndex({ cluster, env, log, propose, tables }: LeaderContext): Promise<void> {
  const isNew = clusterIdentity(tables()) === undefined && indexOffset(tables()) === 0;
  if (cluster === undefined || !isNew) return;
  try {
    await propose(indexesRaised({ offset: offsetAt(env.clock.nowMs()) }));
  } catch (error) {
    logRetried(log, 'failed to commit the first index of the cluster', error);
  }
}
