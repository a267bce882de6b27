/** The leader's replication state for one peer: match index, next index and in-flight appends. */

import type { LogIndex } from '../types.ts';
import { asIndex, ZERO_INDEX } from './entry.ts';

/**
 * - `probe`: the match index is unknown; one append at a time until the peer accepts one.
 * - `replicate`: appends are pipelined within the in-flight limits.
 * - `snapshot`: the required entries are compacted; appends pause until the peer has the snapshot.
 */
export type ProgressState = 'probe' | 'replicate' | 'snapshot';

export interface InflightLimits {
  /**
   * Maximum unacknowledged appends, ≥ 1. A higher limit hides latency but uses more memory for a slow peer.
   */
  readonly maxInflightAppends: number;
  /** Maximum unacknowledged bytes, ≥ 1. May be exceeded by one append. */
  readonly maxInflightBytes: number;
}

/** Below the second after which a leader may consider its own disk slow, and above a round trip between continents. */
const SLOW_REPLY_MS = 800;
/** A struggling disk completes some writes quickly, so one quick acknowledgement does not clear a peer. */
const SLOW_MEMORY_MS = 3000;

/** Invariant: `match < next`; `inflight` ascends by index and is empty unless `state` is `replicate`. */
export class Progress {
  state: ProgressState = 'probe';
  match: LogIndex = ZERO_INDEX;
  /** The leader's heartbeat round when `match` last advanced. */
  matchedInRound = 0;
  next: LogIndex;
  /** A probe is in flight. The next one waits for an append or heartbeat reply. */
  isProbeInFlight = false;
  /** A reply is overdue, so an empty append should check the peer's position. */
  isCheckDue = false;
  /** Index of the snapshot being sent while `state` is `snapshot`. */
  snapshotIndex: LogIndex = ZERO_INDEX;
  /** The highest commit index sent to the peer. */
  sentCommitIndex: LogIndex = ZERO_INDEX;
  ackedRound = 0;
  /** Local send time of the latest message that the peer acknowledged. */
  ackedSentAtMs = Number.NEGATIVE_INFINITY;
  lastReplyAtMs: number;
  /** When the match index last advanced, or an append was sent with no others in flight. */
  lastProgressAtMs: number;
  /**
   * Set for a removed peer. Replication continues until it has the removal entry at `index` or the deadline
   * passes.
   */
  departing: { readonly index: LogIndex; readonly deadlineMs: number } | undefined;
  readonly #inflight: { readonly index: LogIndex; readonly bytes: number }[] = [];
  #inflightBytes = 0;
  /** The time of the last slow acknowledgement, and whether no quick one has followed. */
  #slowAtMs = Number.NEGATIVE_INFINITY;
  #wasLastSlow = false;

  constructor(next: LogIndex, nowMs: number) {
    this.next = next;
    this.lastReplyAtMs = nowMs;
    this.lastProgressAtMs = nowMs;
  }

  get inflightCount(): number {
    return this.#inflight.length;
  }

  hasRoom(limits: InflightLimits): boolean {
    return this.#inflight.length < limits.maxInflightAppends && this.#inflightBytes < limits.maxInflightBytes;
  }

  sent(lastIndex: LogIndex, bytes: number, nowMs: number): void {
    if (this.#inflight.length === 0) this.lastProgressAtMs = nowMs;
    this.#inflight.push({ index: lastIndex, bytes });
    this.#inflightBytes += bytes;
    this.next = asIndex(lastIndex + 1);
  }

  /**
   * Records that the peer's log matches up to `index`.
   *
   * @returns whether the match index advanced
   */
  accepted(index: LogIndex, nowMs: number): boolean {
    let freed = 0;
    while (freed < this.#inflight.length && (this.#inflight[freed]?.index ?? 0) <= index) {
      this.#inflightBytes -= this.#inflight[freed]?.bytes ?? 0;
      freed++;
    }
    this.#inflight.splice(0, freed);
    if (index > this.match) {
      this.match = index;
      this.lastProgressAtMs = nowMs;
      if (this.next <= index) this.next = asIndex(index + 1);
      return true;
    }
    return false;
  }

  /** Records the time that the peer took to store an append. */
  recordLatency(sentAtMs: number, nowMs: number): void {
    this.#wasLastSlow = nowMs - sentAtMs >= SLOW_REPLY_MS;
    if (this.#wasLastSlow) this.#slowAtMs = nowMs;
  }

  /** How quickly the peer stores entries. */
  pace(nowMs: number): 'quick' | 'slow' | 'unreachable' {
    if (this.state !== 'replicate' || nowMs - this.lastReplyAtMs >= SLOW_REPLY_MS) return 'unreachable';
    const isOverdue = this.#inflight.length > 0 && nowMs - this.lastProgressAtMs >= SLOW_REPLY_MS;
    return isOverdue || this.#wasLastSlow || nowMs - this.#slowAtMs < SLOW_MEMORY_MS ? 'slow' : 'quick';
  }

  /** Discards the peer's acknowledgements, because its disk no longer has those entries. */
  forgetMatch(): void {
    this.match = ZERO_INDEX;
    this.sentCommitIndex = ZERO_INDEX;
  }

  becomeProbe(next: number): void {
    this.state = 'probe';
    this.next = asIndex(Math.max(next, this.match + 1));
    this.isProbeInFlight = false;
    this.isCheckDue = false;
    this.#clearInflight();
  }

  becomeReplicate(): void {
    this.state = 'replicate';
    this.next = asIndex(this.match + 1);
    this.isProbeInFlight = false;
    this.isCheckDue = false;
    this.#clearInflight();
  }

  becomeSnapshot(index: LogIndex): void {
    this.state = 'snapshot';
    this.snapshotIndex = index;
    this.isProbeInFlight = false;
    this.isCheckDue = false;
    this.#clearInflight();
  }

  #clearInflight(): void {
    this.#inflight.length = 0;
    this.#inflightBytes = 0;
  }
}
