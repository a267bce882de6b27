/** A follower's handlers for messages from the leader. */

import type { LogIndex, NodeId } from '../types.ts';
import { adoptConfiguration } from './append-own.ts';
import { campaign } from './election.ts';
import { asIndex, type LogEntry, RaftInvariantError, type SnapshotMeta } from './entry.ts';
import {
  type Append,
  type AppendReply,
  type Heartbeat,
  type InstallSnapshot,
  NO_STAMP,
  type Stamp,
  type TimeoutNow,
} from './messages.ts';
import { voteHoldMs } from './options.ts';
import { failOverdueReads } from './read-index.ts';
import { becomeFollower, restartElectionTimer } from './roles.ts';
import { type CoreState, send } from './state.ts';

/** Records contact with the current term's leader and resets the election timer. */
export function recordLeaderContact(state: CoreState, from: NodeId, round: number): void {
  if (state.role === 'leader')
    throw new RaftInvariantError(`two leaders in term ${state.term}: ${state.options.id} and ${from}`);
  if (state.role !== 'follower' || state.leader !== from) becomeFollower(state, state.term, from);
  state.lastContactMs = state.nowMs;
  state.lastLeaderContactMs = state.nowMs;
  state.leaderRound = Math.max(state.leaderRound, round);
  restartElectionTimer(state);
  failOverdueReads(state);
}

export function onHeartbeat(state: CoreState, from: NodeId, heartbeat: Heartbeat): void {
  // Only a log that ends in this term is known to match the leader's. An older disk may hold overwritten entries.
  if (state.log.lastTerm === state.term) advanceCommit(state, heartbeat.commitIndex);
  send(state, from, { kind: 'heartbeat-reply', term: state.term, stamp: heartbeat.stamp });
}

export function onAppend(state: CoreState, from: NodeId, append: Append): void {
  if (state.installing !== undefined) return;
  const { log } = state;
  if (append.prevIndex < state.commitIndex) {
    // A stale or duplicate append. Committed entries are known to match.
    accept(state, from, state.commitIndex, append.stamp);
    return;
  }
  if (log.termAt(append.prevIndex) !== append.prevTerm) {
    reject(state, from, append);
    return;
  }
  storeEntries(state, append.entries);
  const matched = asIndex(append.prevIndex + append.entries.length);
  advanceCommit(state, asIndex(Math.min(append.commitIndex, matched)));
  accept(state, from, matched, append.stamp);
}

/** Skips entries already present, truncates at the first conflict and appends the rest. */
function storeEntries(state: CoreState, entries: readonly LogEntry[]): void {
  const { log } = state;
  const fresh = entries.findIndex((entry) => log.termAt(entry.index) !== entry.term);
  if (fresh === -1) return;
  const first = entries[fresh] as LogEntry;
  if (first.index <= state.commitIndex)
    throw new RaftInvariantError(
      `entry ${first.index} of term ${first.term} conflicts with a committed one (commit index ${state.commitIndex})`,
    );
  if (first.index <= log.lastIndex) {
    log.truncateFrom(first.index);
    const before = state.configurations.current;
    state.configurations.truncateFrom(first.index);
    if (state.configurations.current !== before)
      state.outbox.notice({ kind: 'configuration', index: state.configurations.current.index });
  }
  state.outbox.entriesChangedFrom(first.index);
  for (const entry of entries.slice(fresh)) {
    log.append(entry);
    if (entry.kind === 'configuration') adoptConfiguration(state, entry);
  }
}

function accept(state: CoreState, to: NodeId, index: LogIndex, stamp: Stamp): void {
  const message: AppendReply = {
    kind: 'append-reply',
    term: state.term,
    accepted: true,
    index,
    hintIndex: asIndex(0),
    hintTerm: state.log.lastTerm,
    stamp,
  };
  state.outbox.sendOnceDurable({ to, message }, index);
}

function reject(state: CoreState, to: NodeId, append: Append): void {
  const hint = state.log.lastIndexWithTermAtMost(append.prevIndex, append.prevTerm);
  send(state, to, {
    kind: 'append-reply',
    term: state.term,
    accepted: false,
    index: append.prevIndex,
    hintIndex: hint.index,
    hintTerm: hint.term,
    stamp: append.stamp,
  });
}

/** Replies with the current term so that a stale leader steps down. */
export function rejectOldTerm(state: CoreState, to: NodeId, stamp: Stamp): void {
  send(state, to, {
    kind: 'append-reply',
    term: state.term,
    accepted: false,
    index: asIndex(0),
    hintIndex: asIndex(0),
    hintTerm: state.term,
    stamp,
  });
}

export function onInstallSnapshot(state: CoreState, from: NodeId, message: InstallSnapshot): void {
  const { meta } = message;
  if (state.installing !== undefined) return;
  if (meta.index <= state.commitIndex) {
    accept(state, from, state.commitIndex, NO_STAMP);
    return;
  }
  if (state.log.termAt(meta.index) === meta.term) {
    // The log already contains the snapshot's entries, so only the commit index has to advance.
    advanceCommit(state, meta.index);
    accept(state, from, meta.index, NO_STAMP);
    return;
  }
  state.installing = { meta, from };
  state.outbox.installSnapshot(meta);
}

/** The driver has the snapshot on disk and in the state machine, and the log file starts after it. */
export function onSnapshotInstalled(state: CoreState, meta: SnapshotMeta): void {
  const { installing } = state;
  if (installing === undefined) return;
  state.installing = undefined;
  state.log.reset(meta.index, meta.term);
  state.outbox.logReset(meta.index);
  state.configurations.reset({ index: meta.configurationIndex, peers: meta.peers });
  state.outbox.notice({ kind: 'configuration', index: meta.configurationIndex });
  state.commitIndex = meta.index;
  state.snapshot = meta;
  restartElectionTimer(state);
  accept(state, state.leader ?? installing.from, meta.index, NO_STAMP);
}

/** Handles a leadership transfer. Ignored by non-voters and after a later heartbeat round from the leader. */
export function onTimeoutNow(state: CoreState, from: NodeId, message: TimeoutNow): void {
  if (state.role !== 'follower' || state.leader !== from || state.leaderRound > message.round) return;
  campaign(state, true);
}

/** Shortens the election timeout when the leader's stream closes, since its process may have died. */
export function onLeaderStreamClosed(state: CoreState, id: NodeId): void {
  if (state.role !== 'follower' || state.leader !== id) return;
  // The leader lease requires waiting at least the vote hold time after the last contact.
  const earliest = state.lastContactMs + voteHoldMs(state.options.timing) * (1 + state.options.random() / 4);
  state.electionDeadlineMs = Math.min(state.electionDeadlineMs, Math.max(earliest, state.nowMs));
}

export function advanceCommit(state: CoreState, index: LogIndex): void {
  const reached = asIndex(Math.min(index, state.log.lastIndex));
  if (reached > state.commitIndex) state.commitIndex = reached;
}
