/** Options of the Raft core: timing, limits and the source of jitter. */

import type { NodeId } from '../types.ts';
import type { InflightLimits } from './progress.ts';

/** All in milliseconds of the local monotonic clock. */
export interface CoreTiming {
  /** The heartbeat interval. A shorter one detects failures sooner and sends more messages. */
  readonly heartbeatMs: number;
  /**
   * The election timeout, randomized between one and two times this value. Must span several heartbeats,
   * or load alone causes elections.
   */
  readonly electionMs: number;
  /**
   * Extra time for stalled voters to reply. A leader steps down after `electionMs` plus this without a quorum's replies,
   * and a candidate with no rejected vote request waits this much longer. Safety does not depend on it, but a leader
   * that can send and not receive is replaced this much later. Default: 0.
   */
  readonly replyGraceMs?: number | undefined;
  /**
   * How long a server withholds its vote after leader contact. Also the earliest it campaigns after the
   * leader's stream closes, which suggests a crash. The default and maximum is `electionMs`.
   */
  readonly voteHoldMs?: number | undefined;
  /**
   * The leader lease, measured from the last quorum contact. Followers withhold votes for `voteHoldMs` on
   * their own clocks, so the lease is safe unless a clock runs faster than the leader's by more than the
   * factor `voteHoldMs / leaseMs`. At most `voteHoldMs × (1 − MIN_CLOCK_ERROR)`.
   */
  readonly leaseMs: number;
  /**
   * How long a commit index update waits to piggyback on an append. A shorter delay makes writes visible on
   * followers sooner. The default, 0, costs two extra messages per batch under load.
   */
  readonly commitNoticeMs?: number | undefined;
}

/** The minimum relative clock drift that a lease must tolerate. */
export const MIN_CLOCK_ERROR = 0.1;

export interface CoreLimits extends InflightLimits {
  readonly maxEntriesPerAppend: number;
  /** May be exceeded by one entry. */
  readonly maxBytesPerAppend: number;
  /** The leader rejects proposals once its uncommitted entries would exceed this size. */
  readonly maxUncommittedBytes: number;
}

export interface CoreOptions {
  readonly id: NodeId;
  readonly timing: CoreTiming;
  readonly limits: CoreLimits;
  /** 0 ≤ x < 1; the only randomness of the core. */
  readonly random: () => number;
}

/** @throws Error describing the invalid setting */
export function checkTiming(timing: CoreTiming): void {
  const { heartbeatMs, electionMs, leaseMs } = timing;
  const holdMs = voteHoldMs(timing);
  if (!(heartbeatMs > 0)) throw new Error(`raft: heartbeatMs must be positive, is ${heartbeatMs}`);
  if (!(electionMs >= 2 * heartbeatMs))
    throw new Error(`raft: electionMs must be at least twice heartbeatMs, is ${electionMs}`);
  if (!(holdMs >= 2 * heartbeatMs && holdMs <= electionMs))
    throw new Error(`raft: voteHoldMs must be between ${2 * heartbeatMs} and ${electionMs}, is ${holdMs}`);
  if (!(leaseMs >= 0 && leaseMs <= holdMs * (1 - MIN_CLOCK_ERROR)))
    throw new Error(`raft: leaseMs must be between 0 and ${holdMs * (1 - MIN_CLOCK_ERROR)}, is ${leaseMs}`);
}

export function voteHoldMs(timing: CoreTiming): number {
  return timing.voteHoldMs ?? timing.electionMs;
}
