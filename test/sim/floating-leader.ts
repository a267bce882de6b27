/** Runs the real leader tasks on a fake Raft node and gossip pool. */

import type { NodeId, Term } from '../../node/raft/types.ts';
import type { LeaderContext } from '../../node/server/leader/leader-context.ts';
import { LeaderDuties } from '../../node/server/leader/leader-duties.ts';
import { Leadership } from '../../node/server/leader/leadership.ts';
import { FakeRaft } from '../../node/server/testing/fake-raft.ts';
import { fakeLeaderContext } from '../../node/server/testing/leader-context.ts';
import { DEFAULT_AUTOPILOT } from '../../shared/model/autopilot.ts';

type Given = Pick<LeaderContext, 'env' | 'lan' | 'log' | 'nodeId' | 'nodeName' | 'state' | 'tables'>;

/** The caller must start the tasks. Session, tombstone and dead-server cleanup also run, but have no work. */
export function createLeaderDuties(term: number, given: Given): LeaderDuties {
  const raft = new FakeRaft();
  const parts = fakeLeaderContext({
    ...given,
    raft,
    settings: () => ({ ...DEFAULT_AUTOPILOT, CleanupDeadServers: false }),
    heartbeatMs: 1000,
    // Most faults here are shorter than the default grace period.
    floatingMoveAfterMs: 0,
    reconcileIntervalMs: 10_000,
  });
  raft.peers = parts.servers().map(({ id, address }) => ({ id: id as NodeId, address, isVoter: true }));
  const leadership = new Leadership(raft, given.env);
  leadership.update({ kind: 'leadership', role: 'leader', term: term as Term, leader: undefined });
  return new LeaderDuties(parts, leadership, async () => {});
}
