/** Leadership transfer: bring a peer up to date, then ask it to start an election at once (Raft thesis, §3.10). */

import type { NodeId } from '../types.ts';
import { isVoterIn, voterIds } from './configuration.ts';
import { type CoreState, type Leadership, send } from './state.ts';

/** A slow target must store two batches and its vote, at up to 2 s each. */
const SLOW_TARGET_MS = 6000;
/** A target that stores nothing for this long is hung or full rather than slow. */
const STALLED_TARGET_MS = 2500;

/**
 * Starts a transfer. Proposals are rejected until it completes or is aborted after one election timeout, or later if
 * the target is slow but advancing, and this server can wait.
 *
 * @returns an error message, or undefined if the transfer is in progress
 */
export function startTransfer(
  state: CoreState,
  leadership: Leadership,
  to: NodeId | undefined,
): string | undefined {
  const target = to ?? bestSuccessor(state, leadership);
  if (target === undefined) return 'cannot find peer';
  if (target === state.options.id) return 'cannot transfer leadership to itself';
  if (!isVoterIn(state.configurations.current.peers, target))
    return `cannot transfer leadership to "${target}", which is not a voter`;
  if (leadership.transfer !== undefined) {
    return leadership.transfer.to === target ? undefined : 'leadership transfer is already in progress';
  }
  const isFit = state.storage.condition !== 'stuck' && !state.isDiverged;
  const extraMs = isFit && leadership.progress.get(target)?.pace(state.nowMs) === 'slow' ? SLOW_TARGET_MS : 0;
  leadership.transfer = {
    to: target,
    startedAtMs: state.nowMs,
    deadlineMs: state.nowMs + state.options.timing.electionMs + extraMs,
    isTimeoutNowSent: false,
  };
  transferIfCaughtUp(state);
  return undefined;
}

export function transferIfCaughtUp(state: CoreState): void {
  const { leadership } = state;
  const transfer = leadership?.transfer;
  if (leadership === undefined || transfer === undefined || transfer.isTimeoutNowSent) return;
  if (leadership.progress.get(transfer.to)?.match !== state.log.lastIndex) return;
  transfer.isTimeoutNowSent = true;
  sendTimeoutNow(state, leadership, transfer.to);
}

export function sendTimeoutNow(state: CoreState, leadership: Leadership, to: NodeId): void {
  send(state, to, { kind: 'timeout-now', term: state.term, round: leadership.round });
}

/** Whether to abort the transfer. Writes wait for it, so a target that has stalled or disconnected gets no extra time. */
export function isTransferOverdue({ nowMs, options }: CoreState, leadership: Leadership): boolean {
  const { transfer } = leadership;
  if (transfer === undefined || nowMs < transfer.startedAtMs + options.timing.electionMs) return false;
  const progress = leadership.progress.get(transfer.to);
  if (nowMs >= transfer.deadlineMs || progress?.state !== 'replicate') return true;
  const { inflightCount, lastProgressAtMs } = progress;
  const waitingSinceMs =
    inflightCount > 0 ? lastProgressAtMs : Math.max(lastProgressAtMs, transfer.startedAtMs);
  return nowMs - waitingSinceMs >= STALLED_TARGET_MS;
}

/**
 * Aborts the transfer. A TimeoutNow may still be in flight, and its election bypasses the vote hold. The
 * lease therefore stays suspended until the target acknowledges a later round, after which it ignores the
 * message, or is removed.
 */
export function abortTransfer(state: CoreState, leadership: Leadership): void {
  const { transfer } = leadership;
  if (transfer === undefined) return;
  leadership.transfer = undefined;
  if (transfer.isTimeoutNowSent) {
    leadership.transferFences.set(transfer.to, leadership.round + 1);
    leadership.isHeartbeatDue = true;
  }
  state.outbox.notice({
    kind: 'transfer-aborted',
    to: transfer.to,
    isTimeoutNowSent: transfer.isTimeoutNowSent,
  });
}

/** Whether a TimeoutNow message may be in flight. */
export function isTransferPossible(leadership: Leadership): boolean {
  return leadership.transfer !== undefined || leadership.transferFences.size > 0;
}

/**
 * Lifts the fences of targets that can no longer win with a late TimeoutNow. Such a target has acknowledged a later
 * round, or its removal from the voters has committed: if it has that entry, it has seen a later round, and without it,
 * no quorum votes for it.
 */
export function liftFences(state: CoreState, { progress, transferFences }: Leadership): void {
  if (transferFences.size === 0) return;
  const { index, peers } = state.configurations.current;
  for (const [id, round] of transferFences) {
    const isRemoved = index <= state.commitIndex && !isVoterIn(peers, id);
    if (isRemoved || (progress.get(id)?.ackedRound ?? 0) >= round) transferFences.delete(id);
  }
}

/** Returns the other voter with the highest match index. */
export function bestSuccessor(
  state: CoreState,
  leadership: Leadership,
  among = voterIds(state.configurations.current.peers),
): NodeId | undefined {
  let best: NodeId | undefined;
  for (const id of among) {
    if (id === state.options.id) continue;
    const match = leadership.progress.get(id)?.match ?? 0;
    if (best === undefined || match > (leadership.progress.get(best)?.match ?? 0)) best = id;
  }
  return best;
}
