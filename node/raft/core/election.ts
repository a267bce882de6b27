/** Leader election: pre-vote, voting and tallying. */

import type { NodeId } from '../types.ts';
import { quorumOf, voterIds } from './configuration.ts';
import { asTerm } from './entry.ts';
import type { VoteReply, VoteRequest } from './messages.ts';
import { voteHoldMs } from './options.ts';
import {
  becomeCandidate,
  becomeFollower,
  becomeLeader,
  becomePreCandidate,
  restartElectionTimer,
} from './roles.ts';
import { type CoreState, isSoleVoter, mayCampaign, send } from './state.ts';

/** Limits the delay after a disk that hung, which says nothing about the other servers' disks. */
const MAX_VOTE_WRITE_MS = 2000;

/** Campaigns after an election timeout or, if `isForced`, a leadership transfer. */
export function campaign(state: CoreState, isForced: boolean): void {
  // The election in which this server has voted cannot end before the vote is sent.
  if (state.leader === undefined && isVotePending(state)) {
    state.electionDeadlineMs = state.nowMs + state.options.timing.heartbeatMs;
    return;
  }
  // During a snapshot installation, the log's membership and last index are obsolete. With a write overdue, the
  // server's vote for itself would have to wait.
  const isUnfit = state.storage.condition !== 'ok' || state.isDiverged;
  if (state.installing !== undefined || isUnfit || !mayCampaign(state)) {
    refuseToCampaign(state);
    return;
  }
  if (isSoleVoter(state) || isForced) startElection(state, isForced);
  else requestPreVotes(state);
}

function refuseToCampaign(state: CoreState): void {
  const hadLeader = state.leader !== undefined;
  const { peers } = state.configurations.current;
  if (state.installing === undefined && !mayCampaign(state) && !state.hasLoggedIneligible) {
    state.hasLoggedIneligible = true;
    state.outbox.notice({ kind: peers.length === 0 ? 'no-known-peers' : 'not-a-voter' });
  }
  if (hadLeader || state.role !== 'follower') becomeFollower(state, state.term, undefined);
  restartElectionTimer(state);
}

/**
 * Starts a pre-vote, which does not increment the term, so that a partitioned server causes no disruption
 * when it rejoins.
 */
function requestPreVotes(state: CoreState): void {
  becomePreCandidate(state);
  // Retry soon: pre-votes are cheap, and a voter with slightly more recent leader contact rejects them only
  // briefly.
  const { heartbeatMs } = state.options.timing;
  state.electionDeadlineMs = state.nowMs + heartbeatMs * (1 + state.options.random());
  requestVotes(state, true);
}

function startElection(state: CoreState, isForced: boolean): void {
  becomeCandidate(state);
  state.isForcedElection = isForced;
  requestVotes(state, false);
}

function requestVotes(state: CoreState, isPreVote: boolean): void {
  const { id } = state.options;
  const request: VoteRequest = {
    kind: 'vote-request',
    term: isPreVote ? asTerm(state.term + 1) : state.term,
    isPreVote,
    isForced: state.isForcedElection,
    lastIndex: state.log.lastIndex,
    lastTerm: state.log.lastTerm,
  };
  for (const voter of voterIds(state.configurations.current.peers))
    if (voter !== id) send(state, voter, request);
}

export function onVoteRequest(state: CoreState, from: NodeId, request: VoteRequest): void {
  if (!request.isForced && hasRecentLeaderContact(state)) {
    refuse(state, from, request);
    return;
  }
  // The reply would arrive together with the pending vote, and help to depose the leader that it elects.
  if (request.isPreVote && isVotePending(state)) return;
  if (!request.isPreVote && request.term > state.term) becomeFollower(state, request.term, undefined);
  const isFree = request.isPreVote
    ? request.term > state.term
    : request.term === state.term && (state.vote === undefined || state.vote === from);
  if (!isFree || !state.log.isUpToDate(request.lastIndex, request.lastTerm)) {
    refuse(state, from, request);
    return;
  }
  if (!request.isPreVote) {
    if (state.vote === undefined) {
      state.outbox.hardStateChanged();
      state.storage.votedAtMs = state.nowMs;
    }
    state.vote = from;
    restartElectionTimer(state);
  } else yieldToCandidate(state, from, request);
  const reply: VoteReply = {
    kind: 'vote-reply',
    term: request.term,
    isPreVote: request.isPreVote,
    granted: true,
  };
  send(state, from, reply);
}

/**
 * After granting a pre-vote, delays this server's campaign by a heartbeat interval to avoid a costlier split
 * vote. Of two simultaneous pre-candidates, the one with the shorter log yields, or on a tie the one with the
 * greater ID. A server yields once per term, so a peer that cannot win does not block the election.
 */
function yieldToCandidate(state: CoreState, to: NodeId, request: VoteRequest): void {
  if (state.yieldedInTerm === state.term || state.role === 'leader' || state.role === 'candidate') return;
  const { log, options } = state;
  const isTie = request.lastTerm === log.lastTerm && request.lastIndex === log.lastIndex;
  if (state.role === 'pre-candidate' && isTie && options.id < to) return;
  state.yieldedInTerm = state.term;
  if (state.role === 'pre-candidate') becomeFollower(state, state.term, undefined);
  const earliestMs = state.nowMs + options.timing.heartbeatMs * (1 + options.random());
  state.electionDeadlineMs =
    state.leader === undefined ? earliestMs : Math.max(state.electionDeadlineMs, earliestMs);
}

function refuse(state: CoreState, to: NodeId, request: VoteRequest): void {
  send(state, to, { kind: 'vote-reply', term: state.term, isPreVote: request.isPreVote, granted: false });
}

/**
 * Whether a leader was active recently. If so, votes are withheld regardless of term. The leader lease
 * depends on this, and it keeps a server that cannot reach the leader from disrupting a healthy cluster.
 */
function hasRecentLeaderContact(state: CoreState): boolean {
  return state.role === 'leader' || state.nowMs - state.lastContactMs < voteHoldMs(state.options.timing);
}

export function onVoteReply(state: CoreState, from: NodeId, reply: VoteReply): void {
  if (reply.granted && reply.term !== (reply.isPreVote ? state.term + 1 : state.term)) return;
  if (reply.isPreVote) {
    // A pre-vote rejected because of recent leader contact may be granted on a retry.
    if (state.role === 'pre-candidate' && reply.granted) recordPreVote(state, from);
    return;
  }
  // A candidate that has timed out can still win its term. A slow voter's vote arrives before its next pre-vote.
  const isLate = state.role === 'pre-candidate' && state.votes.has(state.options.id);
  if (state.role === 'candidate' || isLate) recordVote(state, from, reply.granted);
}

/** Whether this server has voted in the current term, and is still writing that vote. */
export function isVotePending(state: CoreState): boolean {
  return state.vote !== undefined && !state.outbox.isHardStateDurable;
}

/**
 * The other voters may need as long for their writes, and twice that behind another write, so the election gets that
 * much more time. A candidate's vote for itself counts from now on.
 */
export function onVoteDurable(state: CoreState): void {
  const writeMs = Math.min(state.nowMs - state.storage.votedAtMs, MAX_VOTE_WRITE_MS);
  if (state.leader === undefined) state.electionDeadlineMs += 2 * writeMs;
  if (state.role === 'candidate') recordVote(state, state.options.id, true);
}

function recordPreVote(state: CoreState, from: NodeId): void {
  state.preVotes.add(from);
  const voters = voterIds(state.configurations.current.peers);
  const tally = voters.filter((voter) => state.preVotes.has(voter)).length;
  if (tally >= quorumOf(voters.length)) startElection(state, false);
}

function recordVote(state: CoreState, from: NodeId, granted: boolean): void {
  const { role, votes } = state;
  if (votes.has(from)) return;
  // The first refusal suggests a split vote rather than stalled voters, so it ends the grace period.
  if (role === 'candidate' && !granted && [...votes.values()].every(Boolean))
    state.electionDeadlineMs -= state.options.timing.replyGraceMs ?? 0;
  votes.set(from, granted);
  const voters = voterIds(state.configurations.current.peers);
  const tally = voters.filter((voter) => votes.get(voter) === true).length;
  const refusals = voters.filter((voter) => votes.get(voter) === false).length;
  if (tally >= quorumOf(voters.length)) {
    if (state.outbox.isHardStateDurable) becomeLeader(state, tally);
  } else if (role === 'candidate' && refusals >= quorumOf(voters.length)) {
    becomeFollower(state, state.term, undefined);
  }
}
