/** Keeps a server with failing storage or a wrong state from leading, as long as another server can do better. */

import type { NodeId } from '../types.ts';
import { quorumOf, voterIds } from './configuration.ts';
import { becomeFollower, restartElectionTimer } from './roles.ts';
import { type CoreState, isSoleVoter, type Leadership, type StorageCondition } from './state.ts';
import { bestSuccessor, startTransfer } from './transfer.ts';

/** How long a server delays its campaigns after its disk recovers, in election timeouts. */
const DEGRADED_ELECTION_TIMEOUTS = 20;

/**
 * A follower's acknowledgements already wait for the write. A leader transfers leadership to an up-to-date peer, and
 * steps down if that fails (`tickLeader`).
 */
export function onStorage(state: CoreState, condition: StorageCondition): void {
  const { leadership, storage } = state;
  if (storage.condition === condition) return;
  storage.condition = condition;
  storage.degradedUntilMs = state.nowMs + DEGRADED_ELECTION_TIMEOUTS * state.options.timing.electionMs;
  if (leadership !== undefined) handOverIfUnfit(state, leadership);
  // On a slow disk, a candidate's own vote takes this long.
  else if (condition === 'stuck' || (condition === 'slow' && state.role !== 'candidate')) endCampaign(state);
  else if (state.role === 'follower') {
    const { electionDeadlineMs } = state;
    restartElectionTimer(state);
    state.electionDeadlineMs = Math.max(state.electionDeadlineMs, electionDeadlineMs);
  }
}

export function onDiverged(state: CoreState, isDiverged: boolean): void {
  state.isDiverged = isDiverged;
  if (state.leadership !== undefined) handOverIfUnfit(state, state.leadership);
  else if (isDiverged) endCampaign(state);
}

function endCampaign(state: CoreState): void {
  if (state.role !== 'follower') becomeFollower(state, state.term, undefined);
}

export function handOverIfUnfit(state: CoreState, leadership: Leadership): void {
  if (leadership.transfer !== undefined || !isUnfitToLead(state, leadership)) return;
  if (state.storage.condition !== 'ok') state.outbox.notice({ kind: 'storage-stuck', term: state.term });
  const target = bestSuccessor(state, leadership, votersAhead(state, leadership));
  if (startTransfer(state, leadership, target) !== undefined) becomeFollower(state, state.term, undefined);
}

/**
 * A sole voter remains leader, since no other server could take over. So does a slow leader whose followers are slow
 * too, as on shared storage: an election would only interrupt reads.
 */
export function isUnfitToLead(state: CoreState, leadership: Leadership): boolean {
  const { condition } = state.storage;
  if (condition === 'stuck' || state.isDiverged) return !isSoleVoter(state);
  if (condition === 'ok') return false;
  return (
    votersAhead(state, leadership).length >= quorumOf(voterIds(state.configurations.current.peers).length)
  );
}

/** The other voters that store entries quickly, and have stored some that this server has not. */
function votersAhead(state: CoreState, leadership: Leadership): NodeId[] {
  return voterIds(state.configurations.current.peers).filter((id) => {
    const progress = leadership.progress.get(id);
    return progress?.pace(state.nowMs) === 'quick' && progress.match > state.outbox.durableIndex;
  });
}
