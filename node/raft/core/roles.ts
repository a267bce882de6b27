/** Transitions between follower, pre-candidate, candidate and leader. */

import type { NodeId, Term } from '../types.ts';
import { appendOwn } from './append-own.ts';
import { encodePeers } from './configuration.ts';
import { asIndex, asTerm, NO_BYTES } from './entry.ts';
import { Progress } from './progress.ts';
import type { CoreState } from './state.ts';

/**
 * Randomizes the deadline between one and two election timeouts, so that servers rarely campaign
 * simultaneously.
 */
export function restartElectionTimer(state: CoreState): void {
  const { electionMs } = state.options.timing;
  const factor = state.nowMs < state.storage.degradedUntilMs ? DEGRADED_TIMEOUT_FACTOR : 1;
  state.electionDeadlineMs = state.nowMs + electionMs * (factor + state.options.random());
}

/** Election timeout multiplier after a storage stall, which lets healthy servers campaign first. */
const DEGRADED_TIMEOUT_FACTOR = 3;

/** Follows `leader`. A higher `term` replaces the current one and clears the vote. */
export function becomeFollower(state: CoreState, term: Term, leader: NodeId | undefined): void {
  const wasFollower = state.role === 'follower';
  const hasChanged = !wasFollower || state.term !== term || state.leader !== leader;
  if (term > state.term) {
    state.term = term;
    state.vote = undefined;
    state.outbox.hardStateChanged();
  }
  if (hasChanged) {
    state.leaderRound = 0;
    failRemoteReads(state);
  }
  // A leader's last leader contact is the moment it steps down.
  if (state.role === 'leader') state.lastLeaderContactMs = state.nowMs;
  endLeadership(state);
  state.role = 'follower';
  state.leader = leader;
  state.isForcedElection = false;
  if (!wasFollower) restartElectionTimer(state);
  if (hasChanged && (!wasFollower || leader !== undefined))
    state.outbox.notice({ kind: 'became-follower', term, leader });
}

export function becomePreCandidate(state: CoreState): void {
  const hasChanged = state.role === 'follower';
  if (hasChanged) {
    state.outbox.notice({ kind: 'heartbeat-timeout', lastLeader: state.leader });
    state.votes.clear();
  }
  state.role = 'pre-candidate';
  state.leader = undefined;
  state.leaderRound = 0;
  failRemoteReads(state);
  state.preVotes.clear();
  state.preVotes.add(state.options.id);
  if (hasChanged)
    state.outbox.notice({ kind: 'became-candidate', term: asTerm(state.term + 1), isPreVote: true });
}

/** Raises the term and votes for itself; its own vote counts once it is durable. */
export function becomeCandidate(state: CoreState): void {
  if (state.role === 'follower') state.outbox.notice({ kind: 'heartbeat-timeout', lastLeader: state.leader });
  const isAnnounced = state.role === 'pre-candidate';
  state.role = 'candidate';
  state.leader = undefined;
  state.leaderRound = 0;
  failRemoteReads(state);
  state.term = asTerm(state.term + 1);
  state.vote = state.options.id;
  state.storage.votedAtMs = state.nowMs;
  state.outbox.hardStateChanged();
  state.votes.clear();
  const { electionMs, replyGraceMs = 0 } = state.options.timing;
  // A split vote is evident within one round trip, so retry sooner than the election timeout.
  state.electionDeadlineMs = state.nowMs + replyGraceMs + electionMs * (0.25 + state.options.random() / 2);
  if (!isAnnounced) state.outbox.notice({ kind: 'became-candidate', term: state.term, isPreVote: false });
}

/** Opens the term with a no-op, whose commit also commits the entries of earlier terms (Raft, §5.4.2). */
export function becomeLeader(state: CoreState, tally: number): void {
  const { id, timing } = state.options;
  const isTransfer = state.isForcedElection;
  state.role = 'leader';
  state.leader = id;
  state.isForcedElection = false;
  const progress = new Map<NodeId, Progress>();
  const next = asIndex(state.log.lastIndex + 1);
  for (const peer of state.configurations.current.peers)
    if (peer.id !== id) progress.set(peer.id, new Progress(next, state.nowMs));
  state.leadership = {
    electedAtMs: state.nowMs,
    firstIndex: next,
    announcedIndex: state.commitIndex,
    progress,
    round: 1,
    nextHeartbeatMs: state.nowMs + timing.heartbeatMs,
    commitNoticeAtMs: undefined,
    isHeartbeatDue: false,
    waitingReads: [],
    confirmingReads: [],
    uncommittedBytes: 0,
    lastAppend: undefined,
    transfer: undefined,
    transferFences: new Map(),
  };
  state.outbox.notice({ kind: 'won-election', term: state.term, tally, isTransfer });
  appendOwn(state, 'noop', NO_BYTES);
  publishRecoveredConfiguration(state);
}

/** Appends a configuration set by manual recovery to the log, so that followers learn it. */
function publishRecoveredConfiguration(state: CoreState): void {
  const { index, peers } = state.configurations.current;
  if (index <= state.log.baseIndex) return;
  const encoded = encodePeers(peers);
  const entry = state.log.entryAt(index);
  const isInLog = entry?.kind === 'configuration' && Buffer.compare(entry.data, encoded) === 0;
  if (!isInLog) appendOwn(state, 'configuration', encoded);
}

/** Fails follower reads after a leader change. */
function failRemoteReads(state: CoreState): void {
  if (state.remoteReads.isEmpty) return;
  state.outbox.notice({ kind: 'reads-failed', contexts: state.remoteReads.takeAll() });
}

/** Discards the leader state. Unconfirmed reads fail, and their callers retry on the next leader. */
function endLeadership(state: CoreState): void {
  const { leadership } = state;
  if (leadership === undefined) return;
  state.leadership = undefined;
  const reads = [...leadership.confirmingReads.flatMap((round) => round.reads), ...leadership.waitingReads];
  // Followers fail their own reads when they detect the leader change.
  const contexts = reads.filter((read) => read.from === undefined).map((read) => read.context);
  if (contexts.length > 0) state.outbox.notice({ kind: 'reads-failed', contexts });
}
