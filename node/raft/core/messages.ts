/** Raft message types. The wire encoding is in ../transport/codec.ts. */

import type { LogIndex, NodeId, Term } from '../types.ts';
import type { LogEntry, SnapshotMeta } from './entry.ts';

/**
 * The heartbeat round and send time (on the leader's clock) of a leader message, echoed in the reply. The
 * reply proves that the peer still followed the leader at that time, which confirms reads (`round`) and
 * extends the lease (`sentAtMs`).
 */
export interface Stamp {
  readonly round: number;
  readonly sentAtMs: number;
}

export interface VoteRequest {
  readonly kind: 'vote-request';
  /** The term the sender is in, or, for a pre-vote, the one it would enter. */
  readonly term: Term;
  readonly isPreVote: boolean;
  /** Set during a leadership transfer: the receiver must vote despite recent leader contact. */
  readonly isForced: boolean;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
}

export interface VoteReply {
  readonly kind: 'vote-reply';
  /** The requested term if granted, otherwise the voter's current term. */
  readonly term: Term;
  readonly isPreVote: boolean;
  readonly granted: boolean;
}

export interface Append {
  readonly kind: 'append';
  readonly term: Term;
  readonly prevIndex: LogIndex;
  readonly prevTerm: Term;
  readonly entries: readonly LogEntry[];
  readonly commitIndex: LogIndex;
  readonly stamp: Stamp;
}

export interface AppendReply {
  readonly kind: 'append-reply';
  readonly term: Term;
  readonly accepted: boolean;
  /**
   * If accepted, the log matches and is durable up to this index. If rejected, the mismatched `prevIndex`.
   */
  readonly index: LogIndex;
  /** If rejected, the last index at which the logs may match. */
  readonly hintIndex: LogIndex;
  readonly hintTerm: Term;
  readonly stamp: Stamp;
}

export interface Heartbeat {
  readonly kind: 'heartbeat';
  readonly term: Term;
  /**
   * The leader's `announcedIndex`, capped at the receiver's match index until that reaches this term. From then on its
   * whole log matches, and the full value tells it how far behind it is.
   */
  readonly commitIndex: LogIndex;
  readonly stamp: Stamp;
}

export interface HeartbeatReply {
  readonly kind: 'heartbeat-reply';
  readonly term: Term;
  readonly stamp: Stamp;
}

/**
 * Tells the receiver to start an election immediately. Ignored if it has seen a later round from this leader.
 */
export interface TimeoutNow {
  readonly kind: 'timeout-now';
  readonly term: Term;
  readonly round: number;
}

/** A complete snapshot. The driver transfers it in chunks and delivers this message after the last one. */
export interface InstallSnapshot {
  readonly kind: 'install-snapshot';
  readonly term: Term;
  readonly meta: SnapshotMeta;
}

/** A follower's request for a read index. `batch` is the follower's ID for a group of reads. */
export interface ReadIndex {
  readonly kind: 'read-index';
  readonly term: Term;
  readonly batch: number;
}

/**
 * Sent after a quorum has confirmed leadership. The reads of `batch` may be served once `index` is applied.
 */
export interface ReadIndexReply {
  readonly kind: 'read-index-reply';
  readonly term: Term;
  readonly batch: number;
  readonly index: LogIndex;
}

export type Message =
  | VoteRequest
  | VoteReply
  | Append
  | AppendReply
  | Heartbeat
  | HeartbeatReply
  | TimeoutNow
  | ReadIndex
  | ReadIndexReply
  | InstallSnapshot;

export interface Envelope {
  readonly to: NodeId;
  readonly message: Message;
}

export const NO_STAMP: Stamp = { round: 0, sentAtMs: 0 };
