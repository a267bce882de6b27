/** Leader logic: tracks replication, advances the commit index and checks quorum contact. */

import type { NodeId } from '../types.ts';
import { isVoterIn, quorumValue } from './configuration.ts';
import { asIndex, entryBytes } from './entry.ts';
import type { AppendReply, HeartbeatReply, Stamp } from './messages.ts';
import type { Progress } from './progress.ts';
import { broadcastHeartbeat } from './replicate.ts';
import { becomeFollower } from './roles.ts';
import type { CoreState, Leadership } from './state.ts';
import { handOverIfUnfit, isUnfitToLead } from './storage-health.ts';
import {
  abortTransfer,
  bestSuccessor,
  isTransferOverdue,
  liftFences,
  sendTimeoutNow,
  transferIfCaughtUp,
} from './transfer.ts';

export function onAppendReply(state: CoreState, from: NodeId, reply: AppendReply): void {
  const { leadership } = state;
  const progress = leadership?.progress.get(from);
  if (leadership === undefined || progress === undefined || reply.index > state.log.lastIndex) return;
  acknowledge(state, leadership, progress, reply.stamp);
  if (reply.accepted) onAccepted(state, leadership, from, progress, reply);
  else onRejected(state, from, progress, reply);
}

function onAccepted(
  state: CoreState,
  leadership: Leadership,
  from: NodeId,
  progress: Progress,
  { index, stamp }: AppendReply,
): void {
  const hasAdvanced = progress.accepted(index, state.nowMs);
  if (hasAdvanced && stamp.round > 0) progress.recordLatency(stamp.sentAtMs, state.nowMs);
  if (hasAdvanced) progress.matchedInRound = leadership.round;
  progress.isCheckDue = false;
  if (progress.state === 'probe') progress.becomeReplicate();
  else if (progress.state === 'snapshot' && progress.match >= progress.snapshotIndex)
    progress.becomeReplicate();
  if (hasAdvanced && progress.departing === undefined) advanceLeaderCommit(state);
  dismissDeparted(state, leadership, from, progress);
  transferIfCaughtUp(state);
}

/** Backtracks to the last index where the logs may match, using the follower's hint and the local terms. */
function onRejected(state: CoreState, from: NodeId, progress: Progress, reply: AppendReply): void {
  if (hasForgotten(progress, reply)) {
    state.outbox.notice({ kind: 'peer-lost-entries', id: from, acknowledged: progress.match });
    progress.forgetMatch();
  }
  if (progress.state === 'snapshot') return;
  const isStale =
    progress.state === 'replicate' ? reply.index <= progress.match : reply.index !== progress.next - 1;
  if (isStale) return;
  const hint = state.log.lastIndexWithTermAtMost(reply.hintIndex, reply.hintTerm);
  progress.becomeProbe(Math.min(reply.index, hint.index + 1));
}

/**
 * Whether the peer lacks entries that it acknowledged, as after a start from an older or empty disk. The round rules out
 * a delayed rejection from before the acknowledgement, and index 0 is the rejection of an earlier term's message.
 */
function hasForgotten(
  { match, matchedInRound }: Progress,
  { hintIndex, index, stamp }: AppendReply,
): boolean {
  return index > 0 && stamp.round > matchedInRound && Math.min(hintIndex, index - 1) < match;
}

export function onHeartbeatReply(state: CoreState, from: NodeId, reply: HeartbeatReply): void {
  const { leadership } = state;
  const progress = leadership?.progress.get(from);
  if (leadership === undefined || progress === undefined) return;
  acknowledge(state, leadership, progress, reply.stamp);
  progress.isProbeInFlight = false;
  const isOverdue = state.nowMs - progress.lastProgressAtMs >= state.options.timing.heartbeatMs;
  if (progress.state === 'replicate' && progress.inflightCount > 0 && isOverdue) progress.isCheckDue = true;
  dismissDeparted(state, leadership, from, progress);
}

/** Treats in-flight appends as lost after a connection failure. */
export function onUnreachable(state: CoreState, id: NodeId): void {
  const progress = state.leadership?.progress.get(id);
  if (progress === undefined || progress.state !== 'replicate') return;
  progress.becomeProbe(progress.match + 1);
  progress.isProbeInFlight = true;
}

export function onSnapshotSent(state: CoreState, to: NodeId, ok: boolean): void {
  const progress = state.leadership?.progress.get(to);
  if (progress === undefined || progress.state !== 'snapshot') return;
  progress.becomeProbe(ok ? progress.snapshotIndex + 1 : progress.match + 1);
  // The follower replies once the snapshot is installed. Otherwise the next heartbeat reply resumes probing.
  progress.isProbeInFlight = true;
}

function acknowledge(state: CoreState, leadership: Leadership, progress: Progress, stamp: Stamp): void {
  progress.lastReplyAtMs = state.nowMs;
  if (stamp.round === 0) return;
  progress.ackedRound = Math.max(progress.ackedRound, stamp.round);
  progress.ackedSentAtMs = Math.max(progress.ackedSentAtMs, Math.min(stamp.sentAtMs, state.nowMs));
  liftFences(state, leadership);
}

/** Stops tracking a removed peer once it knows of its removal or the deadline has passed. */
function dismissDeparted(state: CoreState, leadership: Leadership, id: NodeId, progress: Progress): void {
  const { departing } = progress;
  if (departing === undefined) return;
  const hasSeenCommit = progress.match >= departing.index && progress.sentCommitIndex >= departing.index;
  if (hasSeenCommit || state.nowMs >= departing.deadlineMs) leadership.progress.delete(id);
}

/** Commits the highest index persisted by a quorum, if that entry is from the current term (Raft, §5.4.2). */
export function advanceLeaderCommit(state: CoreState): void {
  const { leadership, log } = state;
  if (leadership === undefined) return;
  const { peers } = state.configurations.current;
  const own = state.outbox.durableIndex;
  const reached = quorumValue(peers, (id) =>
    id === state.options.id ? own : (leadership.progress.get(id)?.match ?? 0),
  );
  if (reached <= state.commitIndex || log.termAt(reached) !== state.term) return;
  for (const entry of log.between(Math.max(state.commitIndex + 1, leadership.firstIndex), reached))
    leadership.uncommittedBytes -= entryBytes(entry);
  state.commitIndex = asIndex(reached);
  liftFences(state, leadership);
  stepDownIfRemoved(state, leadership);
}

/**
 * Once its own removal or demotion commits, the leader broadcasts the commit and transfers leadership
 * (thesis, §4.2.2).
 */
function stepDownIfRemoved(state: CoreState, leadership: Leadership): void {
  const { index, peers } = state.configurations.current;
  if (index > state.commitIndex || isVoterIn(peers, state.options.id)) return;
  // This server serves no further read as the leader.
  leadership.announcedIndex = state.commitIndex;
  broadcastHeartbeat(state, leadership);
  const successor = bestSuccessor(state, leadership);
  if (successor !== undefined) sendTimeoutNow(state, leadership, successor);
  becomeFollower(state, state.term, undefined);
}

/** The latest local time at which a quorum is known to have followed this leader. */
export function quorumContactMs(state: CoreState, leadership: Leadership): number {
  return quorumValue(state.configurations.current.peers, (id) =>
    id === state.options.id
      ? state.nowMs
      : (leadership.progress.get(id)?.ackedSentAtMs ?? Number.NEGATIVE_INFINITY),
  );
}

/** Runs the leader's timers: quorum check, transfer timeout and heartbeat. */
export function tickLeader(state: CoreState, leadership: Leadership): void {
  const { timing } = state.options;
  // Unlike the lease, this counts from the arrival of replies. A busy quorum is slow, and an election adds to its load.
  const repliedMs = quorumValue(state.configurations.current.peers, (id) =>
    id === state.options.id
      ? state.nowMs
      : (leadership.progress.get(id)?.lastReplyAtMs ?? Number.NEGATIVE_INFINITY),
  );
  const contact = Math.max(repliedMs, leadership.electedAtMs);
  // After a process pause, replies may be unread. Send another heartbeat before stepping down.
  const wasPaused = state.nowMs - leadership.nextHeartbeatMs >= timing.electionMs / 2;
  if (!wasPaused && state.nowMs - contact >= timing.electionMs + (timing.replyGraceMs ?? 0)) {
    state.outbox.notice({ kind: 'lost-quorum', term: state.term });
    becomeFollower(state, state.term, undefined);
    // Another server may have led since, so `max_stale` counts from there.
    state.lastLeaderContactMs = contact;
    return;
  }
  if (isTransferOverdue(state, leadership)) {
    abortTransfer(state, leadership);
    // The followers then hold an election.
    if (isUnfitToLead(state, leadership)) becomeFollower(state, state.term, undefined);
  } else handOverIfUnfit(state, leadership);
  if (state.leadership === undefined) return;
  if (state.nowMs >= leadership.nextHeartbeatMs) {
    leadership.isHeartbeatDue = true;
    leadership.nextHeartbeatMs = state.nowMs + timing.heartbeatMs;
    for (const [id, progress] of leadership.progress) dismissDeparted(state, leadership, id, progress);
  }
}
