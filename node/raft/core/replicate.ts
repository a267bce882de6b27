/** Builds the leader's messages at the end of a turn: heartbeats, appends and commit index updates. */

import type { LogIndex, NodeId } from '../types.ts';
import { asIndex, entryBytes } from './entry.ts';
import type { Append, Stamp } from './messages.ts';
import type { Progress } from './progress.ts';
import { confirmReads, openReadRound } from './read-index.ts';
import { type CachedAppend, type CoreState, type Leadership, send } from './state.ts';

/** Sends a heartbeat round if one is due, and appends to each peer with room in its window. */
export function flushLeader(state: CoreState, leadership: Leadership): void {
  openReadRound(state, leadership);
  if (leadership.isHeartbeatDue) broadcastHeartbeat(state, leadership);
  for (const [id, progress] of leadership.progress) {
    sendAppends(state, leadership, id, progress);
  }
  sendCommitIndex(state, leadership);
  confirmReads(state);
}

/** Lets the leader announce the commit of the entries that it has applied. */
export function onApplied(state: CoreState, index: LogIndex): void {
  const { leadership } = state;
  if (leadership === undefined || index <= leadership.announcedIndex) return;
  leadership.announcedIndex = index;
  for (const { departing } of leadership.progress.values()) {
    if (departing !== undefined) leadership.commitNoticeAtMs = state.nowMs;
    leadership.commitNoticeAtMs ??= state.nowMs + (state.options.timing.commitNoticeMs ?? 0);
  }
}

/** Sends the commit index in a heartbeat unless an append carries it within `commitNoticeMs`. */
function sendCommitIndex(state: CoreState, leadership: Leadership): void {
  const delayMs = state.options.timing.commitNoticeMs ?? 0;
  let waits = false;
  for (const [id, progress] of leadership.progress) {
    const known = Math.min(leadership.announcedIndex, progress.match);
    if (known <= progress.sentCommitIndex) continue;
    const isDue = delayMs === 0 || state.nowMs >= (leadership.commitNoticeAtMs ?? Number.POSITIVE_INFINITY);
    // Notify a removed peer immediately, since it may be about to shut down.
    if (isDue || progress.departing !== undefined) sendHeartbeat(state, leadership, id, progress);
    else waits = true;
  }
  if (!waits) leadership.commitNoticeAtMs = undefined;
  else leadership.commitNoticeAtMs ??= state.nowMs + delayMs;
}

export function broadcastHeartbeat(state: CoreState, leadership: Leadership): void {
  leadership.isHeartbeatDue = false;
  leadership.round++;
  for (const [id, progress] of leadership.progress) sendHeartbeat(state, leadership, id, progress);
}

function sendHeartbeat(state: CoreState, leadership: Leadership, id: NodeId, progress: Progress): void {
  const { announcedIndex, firstIndex } = leadership;
  progress.sentCommitIndex = asIndex(Math.min(announcedIndex, progress.match));
  const commitIndex = progress.match >= firstIndex ? announcedIndex : progress.sentCommitIndex;
  send(state, id, { kind: 'heartbeat', term: state.term, commitIndex, stamp: stampOf(state, leadership) });
}

function sendAppends(state: CoreState, leadership: Leadership, id: NodeId, progress: Progress): void {
  const { limits } = state.options;
  if (progress.state === 'snapshot') return;
  if (progress.state === 'probe') {
    if (!progress.isProbeInFlight) sendAppend(state, leadership, id, progress, limits.maxEntriesPerAppend);
    return;
  }
  if (progress.isCheckDue) {
    progress.isCheckDue = false;
    sendAppend(state, leadership, id, progress, 0);
  }
  while (progress.next <= state.log.lastIndex && progress.hasRoom(limits) && progress.state === 'replicate')
    sendAppend(state, leadership, id, progress, limits.maxEntriesPerAppend);
}

/** Sends entries from `progress.next` on, or a snapshot when they are compacted. */
function sendAppend(
  state: CoreState,
  leadership: Leadership,
  id: NodeId,
  progress: Progress,
  maxEntries: number,
): void {
  const append = appendAfter(state, leadership, asIndex(progress.next - 1), maxEntries);
  if (append === undefined) {
    sendSnapshot(state, id, progress);
    return;
  }
  const { message, bytes } = append;
  const last = message.entries[message.entries.length - 1];
  if (progress.state === 'probe') progress.isProbeInFlight = true;
  else if (last !== undefined) progress.sent(last.index, bytes, state.nowMs);
  progress.sentCommitIndex = asIndex(
    Math.max(progress.sentCommitIndex, Math.min(message.commitIndex, progress.match)),
  );
  send(state, id, message);
}

/**
 * Builds the append that follows `prevIndex`. Peers at the same position in a turn share one object, so it is
 * encoded once. Returns undefined if those entries are compacted.
 */
function appendAfter(
  state: CoreState,
  leadership: Leadership,
  prevIndex: LogIndex,
  maxEntries: number,
): CachedAppend | undefined {
  const { log, nowMs } = state;
  const commitIndex = leadership.announcedIndex;
  const before = leadership.lastAppend;
  const isSame =
    before !== undefined &&
    before.maxEntries === maxEntries &&
    before.logEnd === log.lastIndex &&
    before.message.prevIndex === prevIndex &&
    before.message.commitIndex === commitIndex &&
    before.message.stamp.round === leadership.round &&
    before.message.stamp.sentAtMs === nowMs;
  if (isSame) return before;
  const prevTerm = log.termAt(prevIndex);
  if (prevTerm === undefined) return undefined;
  const entries = log.from(prevIndex + 1, maxEntries, state.options.limits.maxBytesPerAppend);
  const message: Append = {
    kind: 'append',
    term: state.term,
    prevIndex,
    prevTerm,
    entries,
    commitIndex,
    stamp: stampOf(state, leadership),
  };
  let bytes = 0;
  for (const entry of entries) bytes += entryBytes(entry);
  leadership.lastAppend = { message, bytes, maxEntries, logEnd: log.lastIndex };
  return leadership.lastAppend;
}

function sendSnapshot(state: CoreState, id: NodeId, progress: Progress): void {
  const { snapshot } = state;
  if (snapshot === undefined) return;
  progress.becomeSnapshot(snapshot.index);
  send(state, id, { kind: 'install-snapshot', term: state.term, meta: snapshot });
}

function stampOf(state: CoreState, leadership: Leadership): Stamp {
  return { round: leadership.round, sentAtMs: state.nowMs };
}
