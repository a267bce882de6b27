/** Keeps a server that cannot write its log, or whose state is wrong, from leading or campaigning until it recovers. */

import { becomeFollower, restartElectionTimer } from './roles.ts';
import { type CoreState, isSoleVoter } from './state.ts';
import { startTransfer } from './transfer.ts';

/** How long a server delays its campaigns after its disk recovers, in election timeouts. */
const DEGRADED_ELECTION_TIMEOUTS = 20;

/**
 * Handles storage becoming stuck (full disk or stalled write) or recovering.
 *
 * A follower's acknowledgements already wait for the write. A leader transfers leadership to an up-to-date
 * peer, and steps down if that takes longer than an election timeout (`tickLeader`).
 */
export function onStorage(state: CoreState, isStuck: boolean): void {
  const { storage } = state;
  if (storage.isStuck === isStuck) return;
  storage.isStuck = isStuck;
  storage.degradedUntilMs = state.nowMs + DEGRADED_ELECTION_TIMEOUTS * state.options.timing.electionMs;
  if (isStuck) relinquishLeadership(state);
  else if (state.role === 'follower') restartElectionTimer(state);
}

export function onDiverged(state: CoreState, isDiverged: boolean): void {
  state.isDiverged = isDiverged;
  if (isDiverged) relinquishLeadership(state);
}

/** A sole voter remains leader, since no other server could take over. */
function relinquishLeadership(state: CoreState): void {
  const { leadership } = state;
  if (leadership === undefined) {
    if (state.role !== 'follower') becomeFollower(state, state.term, undefined);
    return;
  }
  if (isSoleVoter(state)) return;
  if (state.storage.isStuck) state.outbox.notice({ kind: 'storage-stuck', term: state.term });
  if (startTransfer(state, leadership, undefined) !== undefined) becomeFollower(state, state.term, undefined);
}

/** Steps down after a failed transfer if the server still cannot lead, so that the followers hold an election. */
export function stepDownIfStuck(state: CoreState): void {
  if (!(state.storage.isStuck || state.isDiverged) || state.leadership === undefined || isSoleVoter(state))
    return;
  becomeFollower(state, state.term, undefined);
}
