/** Options and defaults of a Raft node. */

import type { Env } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import type { CoreLimits, CoreTiming } from '../core/options.ts';
import type { NodeId, PeerNetwork, RaftPeer, StateMachine } from '../types.ts';
import type { Disk } from '../wal/disk.ts';

/** Below this value, ordinary process pauses would cause elections even on a fast network. */
const MIN_VOTE_HOLD_MS = 250;

/**
 * Derives the timing from Consul's `performance.raft_multiplier` (default 5).
 *
 * The vote hold time is 100 ms × multiplier, at least 250 ms. Relative to it, the heartbeat interval is 0.2,
 * the lease 0.8 (tolerating 25% clock drift) and the election timeout 1.5 to 3. At multiplier 5, the
 * heartbeat is 100 ms and the lease 400 ms. A crashed leader, detected by its closed connections, is replaced
 * after 500–625 ms plus one or two round trips; a hung or partitioned one after 750 ms to 1.5 s. Consul waits
 * 5 to 10 s because it lacks pre-vote, which keeps a stalled server from disrupting the cluster when it
 * resumes. Raise the multiplier if process or network pauses approach the election timeout.
 *
 * @param multiplier 1–10
 */
export function raftTiming(multiplier: number): CoreTiming {
  const holdMs = Math.max(MIN_VOTE_HOLD_MS, 100 * multiplier);
  return {
    heartbeatMs: holdMs / 5,
    electionMs: 1.5 * holdMs,
    replyGraceMs: 3.5 * holdMs,
    voteHoldMs: holdMs,
    leaseMs: 0.8 * holdMs,
    commitNoticeMs: COMMIT_NOTICE_MS,
  };
}

/** Longer than a replication round under load, but too short for readers on followers to notice. */
const COMMIT_NOTICE_MS = 5;

export interface RaftNodeOptions {
  readonly id: NodeId;
  /** `host:port` of this server's RPC listener. */
  readonly address: string;
  /** Holds log, snapshots and `peers.info`; created when missing. Undefined keeps all in memory (`-dev`). */
  readonly directory: string | undefined;
  /** Defaults to the real file system. */
  readonly disk?: Disk;
  readonly stateMachine: StateMachine;
  readonly network: PeerNetwork;
  readonly env: Env;
  /** Named `agent.server.raft`. */
  readonly log: Logger;
  readonly timing: CoreTiming;
  /** Number of new entries that triggers a snapshot, checked every `snapshotIntervalMs`. */
  readonly snapshotThreshold: number;
  /** Entries retained after compaction, so that a slightly lagging follower needs no snapshot. */
  readonly trailingLogs: number;
  /** Jitter adds up to 100%. */
  readonly snapshotIntervalMs: number;
  /** Bytes of log held in memory before a snapshot is taken regardless of the interval. Default 64 MiB. */
  readonly snapshotThresholdBytes?: number;
  /** Maximum entries per append message. Default 512. */
  readonly maxEntriesPerAppend?: number;
  /** Size at which a log segment is rotated. Default 16 MiB. */
  readonly segmentBytes?: number;
  /** Schedules a callback after the I/O of the current event loop turn. Default `setImmediate`. */
  readonly endOfTurn?: (run: () => void) => void;
  /** Maintains and checks the marks of the log's end. */
  readonly marksLogEnd?: boolean;
  readonly replication?: ReplicationObserver;
  /** Awaited before `peers.json` takes effect, which a rejection prevents. A crash can repeat the call. */
  readonly onRecovery?:
    | ((survivors: readonly RaftPeer[], former: readonly RaftPeer[]) => Promise<void>)
    | undefined;
}

/** Receives disk and replication timings for telemetry. */
export interface ReplicationObserver {
  /**
   * Called when a batch is durable.
   *
   * @param elapsedMs duration of the write and fsync, ≥ 0
   */
  stored(
    elapsedMs: number,
    batch: { readonly entryBytes: readonly number[]; readonly isLeader: boolean },
  ): void;
  /** Called at the start and when the configuration changes. @param peers the other servers */
  configured(peers: readonly NodeId[]): void;
  /** Called when the leader's commit index advances. @param entries ≥ 1 */
  committed(entries: number): void;
  /** Called after each time slice in which entries were applied. */
  applied(elapsedMs: number, isLeader: boolean): void;
  /** Called with the time on the main thread, which excludes disk writes. */
  processed(step: ProtocolStep, elapsedMs: number): void;
  timedOut(timeout: 'heartbeat-timeout' | 'lost-quorum'): void;
  /** Called when leadership changes although no operator or shutdown asked for it. */
  failedOver(): void;
  /** @param entries number of entries in the message, ≥ 1 */
  sent(peer: NodeId, entries: number): void;
  /** @param elapsedMs round-trip time, ≥ 0 */
  replied(kind: 'append' | 'heartbeat', peer: NodeId, elapsedMs: number): void;
  /** Called when a step of taking or installing a snapshot has succeeded. */
  snapshotStep(step: SnapshotStep, elapsedMs: number): void;
}

export type ProtocolStep = 'decode' | 'append' | 'heartbeat' | 'vote-request' | 'campaign';

export type SnapshotStep = 'create' | 'persist' | 'take' | 'compact' | 'install';

const MIB = 1024 * 1024;
/** The in-memory log size that triggers a snapshot. */
export const DEFAULT_THRESHOLD_BYTES = 64 * MIB;
/** A command must fit in one peer protocol message. */
export const MAX_COMMAND_BYTES = 16 * MIB;

export const DEFAULTS = {
  snapshotThresholdBytes: DEFAULT_THRESHOLD_BYTES,
  maxEntriesPerAppend: 512,
  segmentBytes: 16 * MIB,
  endOfTurn: (run: () => void): void => void setImmediate(run),
};

export type ResolvedOptions = RaftNodeOptions & typeof DEFAULTS;

/** The leader's limits on in-flight appends and uncommitted entries. */
export function coreLimits(maxEntriesPerAppend: number): CoreLimits {
  return {
    maxEntriesPerAppend,
    maxBytesPerAppend: MIB,
    // Five seconds of batches at the longest batch delay, so that a slow disk does not keep entries from a follower's memory.
    maxInflightAppends: 256,
    // Well below the unsent bytes at which a connection is closed.
    maxInflightBytes: 8 * MIB,
    maxUncommittedBytes: 64 * MIB,
  };
}
