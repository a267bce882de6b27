/** The mutable state shared by the functions of the Raft core. */

import type { LogIndex, NodeId, Term } from '../types.ts';
import { type ConfigurationHistory, isVoterIn } from './configuration.ts';
import type { HardState, SnapshotMeta } from './entry.ts';
import type { RaftLog } from './log.ts';
import type { Append, Message } from './messages.ts';
import type { CoreOptions } from './options.ts';
import { Outbox } from './outbox.ts';
import type { Progress } from './progress.ts';
import { RemoteReads } from './remote-reads.ts';

/** `RaftRole` plus `pre-candidate`, the pre-vote phase before the term is incremented. */
export type CoreRole = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/** `slow`: a write is overdue. `stuck`: the disk is full, or has hung for so long that it is presumed broken. */
export type StorageCondition = 'ok' | 'slow' | 'stuck';

/** A local read, or a follower's batch of reads, waiting for a heartbeat round. */
export interface WaitingRead {
  readonly from: NodeId | undefined;
  readonly context: number;
}

export interface ReadRound {
  readonly round: number;
  readonly index: LogIndex;
  readonly reads: readonly WaitingRead[];
}

/** The most recently built append and its inputs, cached for reuse across peers. */
export interface CachedAppend {
  readonly message: Append;
  readonly bytes: number;
  readonly maxEntries: number;
  readonly logEnd: LogIndex;
}

/** Leader-only state. */
export interface Leadership {
  readonly electedAtMs: number;
  /**
   * Index of the term's initial no-op. Older entries commit only with it, and reads wait until it commits.
   */
  readonly firstIndex: LogIndex;
  /**
   * The commit index that followers are told. It advances only as this server applies entries, so that no follower
   * shows an entry that a later read from the leader would miss.
   */
  announcedIndex: LogIndex;
  readonly progress: Map<NodeId, Progress>;
  /** Number of the newest quorum round; every message to a peer carries it. */
  round: number;
  nextHeartbeatMs: number;
  /** Deadline for sending the commit index if no append carries it. Undefined if all followers have it. */
  commitNoticeAtMs: number | undefined;
  isHeartbeatDue: boolean;
  waitingReads: WaitingRead[];
  confirmingReads: ReadRound[];
  uncommittedBytes: number;
  lastAppend: CachedAppend | undefined;
  transfer:
    | {
        readonly to: NodeId;
        readonly startedAtMs: number;
        readonly deadlineMs: number;
        isTimeoutNowSent: boolean;
      }
    | undefined;
  /**
   * After aborted transfers, the round that each target has yet to acknowledge. Any entry suspends the lease.
   */
  readonly transferFences: Map<NodeId, number>;
}

export interface CoreState {
  readonly options: CoreOptions;
  /** Monotonic time of the current step. */
  nowMs: number;
  term: Term;
  vote: NodeId | undefined;
  role: CoreRole;
  leader: NodeId | undefined;
  readonly log: RaftLog;
  readonly configurations: ConfigurationHistory;
  commitIndex: LogIndex;
  /** The newest snapshot on disk. */
  snapshot: SnapshotMeta | undefined;
  /** The snapshot that the driver is installing. */
  installing: { readonly meta: SnapshotMeta; readonly from: NodeId } | undefined;
  /** Time of the last leader contact, or −Infinity if no lease can depend on this server. */
  lastContactMs: number;
  /** The last leader contact for status reports. Undefined if there has been none since startup. */
  lastLeaderContactMs: number | undefined;
  electionDeadlineMs: number;
  /** The highest round seen from the current leader. */
  leaderRound: number;
  /** The replies to this server's vote requests in the current term, while it is a candidate or pre-candidate. */
  readonly votes: Map<NodeId, boolean>;
  /** The voters that granted the latest pre-vote. */
  readonly preVotes: Set<NodeId>;
  /** The last term in which this server yielded to another candidate. */
  yieldedInTerm: Term | undefined;
  /** Whether the current election is part of a leadership transfer. */
  isForcedElection: boolean;
  /** Whether ineligibility to campaign has been logged since the last membership change. */
  hasLoggedIneligible: boolean;
  readonly storage: {
    condition: StorageCondition;
    /** Until when this server delays its campaigns because of a stall. */
    degradedUntilMs: number;
    /** When this server last voted, for itself or another. */
    votedAtMs: number;
  };
  /** The applied state is wrong. The server still votes and stores entries, but neither applies them nor leads. */
  isDiverged: boolean;
  /** Follower reads awaiting the leader's confirmation. */
  readonly remoteReads: RemoteReads;
  leadership: Leadership | undefined;
  readonly outbox: Outbox;
}

/** The state loaded from disk at startup. */
export interface RestoredState {
  readonly hardState: HardState;
  readonly log: RaftLog;
  readonly configurations: ConfigurationHistory;
  /** At least the snapshot's index, at most the log's last. */
  readonly commitIndex: LogIndex;
  readonly snapshot: SnapshotMeta | undefined;
}

export function createState(options: CoreOptions, restored: RestoredState, nowMs: number): CoreState {
  return {
    options,
    nowMs,
    term: restored.hardState.term,
    vote: restored.hardState.vote,
    role: 'follower',
    leader: undefined,
    log: restored.log,
    configurations: restored.configurations,
    commitIndex: restored.commitIndex,
    snapshot: restored.snapshot,
    installing: undefined,
    // A leader's lease may depend on a reply sent before the restart. Leader terms start at 2, so no lease
    // exists in earlier terms.
    lastContactMs: restored.hardState.term > 1 ? nowMs : Number.NEGATIVE_INFINITY,
    lastLeaderContactMs: undefined,
    electionDeadlineMs: nowMs,
    leaderRound: 0,
    votes: new Map(),
    preVotes: new Set(),
    yieldedInTerm: undefined,
    isForcedElection: false,
    hasLoggedIneligible: false,
    storage: { condition: 'ok', degradedUntilMs: Number.NEGATIVE_INFINITY, votedAtMs: nowMs },
    isDiverged: false,
    remoteReads: new RemoteReads(),
    leadership: undefined,
    outbox: new Outbox(restored.log.lastIndex),
  };
}

export function send(state: CoreState, to: NodeId, message: Message): void {
  state.outbox.send({ to, message });
}

/** Whether this server is the leader and has committed an entry in its own term. */
export function hasCommittedInTerm(state: CoreState): boolean {
  return state.leadership !== undefined && state.commitIndex >= state.leadership.firstIndex;
}

export function isVoter(state: CoreState): boolean {
  return isVoterIn(state.configurations.current.peers, state.options.id);
}

/**
 * Whether this server may request votes. A removed server may until it knows that the removal is committed,
 * because it can be the only one whose log is recent enough to commit it (thesis, §4.2.2).
 */
export function mayCampaign(state: CoreState): boolean {
  if (isVoter(state)) return true;
  const { current } = state.configurations;
  const isSettled = current.index <= state.commitIndex;
  return !isSettled && isVoterIn(state.configurations.at(state.commitIndex).peers, state.options.id);
}

export function isSoleVoter(state: CoreState): boolean {
  const voters = state.configurations.current.peers.filter((peer) => peer.isVoter);
  return voters.length === 1 && voters[0]?.id === state.options.id;
}
