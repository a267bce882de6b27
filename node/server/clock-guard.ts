/** Decides whether a leader's wall clock is reliable enough to delete expired data. */

import type { Clock } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { quorumOf } from '../raft/core/configuration.ts';
import type { NodeId } from '../raft/types.ts';
import type { ClockReport } from '../rpc/replica-report.ts';

/** A larger step is a jump, and a larger difference between servers is a disagreement. */
export const TOLERANCE_MS = 5000;
/** The time for which a clock must keep a new setting before it counts as steady again. */
export const JUMP_HOLD_MS = 3_600_000;
/** A clock that is wrong at the start looks like time off. This leaves NTP time to correct it. */
export const START_HOLD_MS = 600_000;
const MAX_REPORT_AGE_MS = 10_000;

interface PeerClock extends ClockReport {
  /** The peer read its clock between these two local monotonic times. */
  readonly askedMs: number;
  readonly receivedMs: number;
}

/** An origin is the wall clock minus the monotonic clock, so only a jump changes it. The guard outlives terms. */
export class ClockGuard {
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #otherVoters: () => readonly NodeId[];
  readonly #startMs: number;
  readonly #peers = new Map<NodeId, PeerClock>();
  #originMs: number;
  #steadyOriginMs: number;
  #jumpedMs = Number.NEGATIVE_INFINITY;
  /** The steady origin before the latest jump backwards. */
  #setBackFromMs = Number.NEGATIVE_INFINITY;

  /** @param otherVoters empty if they cannot report their clocks */
  constructor(clock: Clock, log: Logger, otherVoters: () => readonly NodeId[]) {
    this.#clock = clock;
    this.#log = log;
    this.#otherVoters = otherVoters;
    this.#startMs = clock.monotonicMs();
    this.#originMs = clock.nowMs() - this.#startMs;
    this.#steadyOriginMs = this.#originMs;
  }

  /** The time since this server started. */
  get upMs(): number {
    return this.#clock.monotonicMs() - this.#startMs;
  }

  /** Reads the clock and notices jumps. */
  report(): ClockReport {
    const [wallMs, nowMs] = [this.#clock.nowMs(), this.#clock.monotonicMs()];
    const stepMs = wallMs - nowMs - this.#originMs;
    this.#originMs = wallMs - nowMs;
    if (Math.abs(stepMs) > TOLERANCE_MS) {
      this.#jumpedMs = nowMs;
      if (stepMs < 0) this.#setBackFromMs = this.#steadyOriginMs;
      this.#log.warn('the clock has jumped', { seconds: Math.round(stepMs / 1000) });
    }
    const isSteady =
      Math.abs(this.#originMs - this.#steadyOriginMs) <= TOLERANCE_MS ||
      nowMs - this.#jumpedMs >= JUMP_HOLD_MS;
    if (isSteady) this.#steadyOriginMs = this.#originMs;
    return { wallMs, isSteady };
  }

  /** @param askedMs when the report was requested, on the monotonic clock */
  heard(id: NodeId, report: ClockReport, askedMs: number): void {
    this.#forgetOldReports();
    this.#peers.set(id, { ...report, askedMs, receivedMs: this.#clock.monotonicMs() });
  }

  /**
   * Use the result instead of reading the clock again, which may have jumped by then.
   *
   * @param createdMs the date of the data. What this process has dated itself needs no hold after the start.
   * @returns the wall clock if a quorum agrees with it, of which one server has seen no jump
   */
  trustedNowMs(createdMs = Number.NEGATIVE_INFINITY): number | undefined {
    const { isSteady, wallMs } = this.report();
    const voters = this.#otherVoters();
    if (voters.length === 0) {
      const { upMs } = this;
      return isSteady && (upMs >= START_HOLD_MS || wallMs - createdMs <= upMs) ? wallMs : undefined;
    }
    const agreeing = this.#voterClocks().filter((peer) => this.#agrees(peer));
    const hasQuorum = agreeing.length + 1 >= quorumOf(voters.length + 1);
    return hasQuorum && (isSteady || agreeing.some((peer) => peer.isSteady)) ? wallMs : undefined;
  }

  /** The latest origin that the clocks of a quorum have reached; undefined without enough reports. */
  quorumOriginMs(): number | undefined {
    this.report();
    const origins = [this.#originMs, ...this.#voterClocks().map(originOf)].sort((a, b) => b - a);
    return origins[quorumOf(this.#otherVoters().length + 1) - 1];
  }

  /** The origins of the other voters that have seen no jump, and this server's before it was set back. */
  steadyOrigins(): number[] {
    this.report();
    const steady = this.#voterClocks().filter(({ isSteady }) => isSteady);
    return [this.#setBackFromMs, ...steady.map(originOf)];
  }

  #voterClocks(): PeerClock[] {
    this.#forgetOldReports();
    return this.#otherVoters().flatMap((id) => this.#peers.get(id) ?? []);
  }

  #agrees({ askedMs, receivedMs, wallMs }: PeerClock): boolean {
    const readMs = wallMs - this.#originMs;
    return readMs >= askedMs - TOLERANCE_MS && readMs <= receivedMs + TOLERANCE_MS;
  }

  #forgetOldReports(): void {
    const oldestMs = this.#clock.monotonicMs() - MAX_REPORT_AGE_MS;
    for (const [id, { askedMs }] of this.#peers) if (askedMs < oldestMs) this.#peers.delete(id);
  }
}

function originOf({ receivedMs, wallMs }: PeerClock): number {
  return wallMs - receivedMs;
}
