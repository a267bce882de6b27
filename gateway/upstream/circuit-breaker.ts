/** The per-agent circuit breaker, as a pure state machine. */

import { type Backoff, backoffMs } from '../../shared/async/backoff.ts';

/**
 * - `closed`: receives requests, with slow start after a recovery.
 * - `open`: receives none until the backoff elapses.
 * - `half-open`: one trial request is in flight, and its outcome decides.
 */
export type Circuit =
  | {
      readonly state: 'closed';
      /** Consecutive timeouts. */
      readonly timeouts: number;
      readonly recoveredAtMs: number | undefined;
    }
  | {
      readonly state: 'open';
      /** Consecutive times that the circuit has opened. */
      readonly trips: number;
      readonly untilMs: number;
      /** Opened for high latency, so a response alone does not close it. */
      readonly isSlow: boolean;
    }
  | { readonly state: 'half-open'; readonly trips: number; readonly trialEndsMs: number };

/**
 * - `answered`: any response.
 * - `broken`: a connection failed or was reset.
 * - `silent`: a timeout.
 * - `slow`: latency far above the other agents'.
 * - `trial`: a request is sent while the circuit is open.
 * - `joined`: gossip reports a new or restarted agent, so earlier failures no longer count.
 */
export type CircuitEvent = 'answered' | 'broken' | 'silent' | 'slow' | 'trial' | 'joined';

export const CLOSED: Circuit = { state: 'closed', timeouts: 0, recoveredAtMs: undefined };

/** Replacing a dead connection takes up to 6 s. With the maximum and the wait for a poll, its agent returns within 10 s. */
const OPEN_PERIOD: Backoff = { initialMs: 500, maxMs: 2000, jitter: [0.8, 1.2] };
const SLOW_START_MS = 10_000;
/** A single timeout does not eject an agent. */
const MAX_TIMEOUTS = 3;
/** A trial without an outcome expires after this time, allowing another. */
const TRIAL_MS = 3000;

/** @param jitter a fresh random number, 0 ≤ x < 1 */
export function step(circuit: Circuit, event: CircuitEvent, nowMs: number, jitter: number): Circuit {
  switch (event) {
    case 'answered':
      return onResponse(circuit, nowMs);
    case 'silent':
      if (circuit.state === 'closed' && circuit.timeouts + 1 < MAX_TIMEOUTS)
        return { ...circuit, timeouts: circuit.timeouts + 1 };
      return opened(circuit, nowMs, jitter, false);
    case 'broken':
      return opened(circuit, nowMs, jitter, false);
    case 'slow':
      return circuit.state === 'closed' ? opened(circuit, nowMs, jitter, true) : circuit;
    case 'trial':
      return circuit.state === 'closed'
        ? circuit
        : { state: 'half-open', trips: circuit.trips, trialEndsMs: nowMs + TRIAL_MS };
    case 'joined':
      return circuit.state === 'closed'
        ? circuit
        : { state: 'open', trips: 0, untilMs: nowMs, isSlow: false };
  }
}

function onResponse(circuit: Circuit, nowMs: number): Circuit {
  if (circuit.state === 'closed') return circuit.timeouts === 0 ? circuit : { ...circuit, timeouts: 0 };
  if (circuit.state === 'open' && circuit.isSlow && nowMs < circuit.untilMs) return circuit;
  return { state: 'closed', timeouts: 0, recoveredAtMs: nowMs };
}

/** Opens for 0.5 s, doubling up to 2 s, ± 20%. Failures while already open do not extend the backoff. */
function opened(circuit: Circuit, nowMs: number, jitter: number, isSlow: boolean): Circuit {
  if (circuit.state === 'open' && !circuit.isSlow && nowMs < circuit.untilMs) return circuit;
  const trips = circuit.state === 'closed' ? 1 : circuit.trips + 1;
  return { state: 'open', trips, untilMs: nowMs + backoffMs(OPEN_PERIOD, trips - 1, jitter), isSlow };
}

/** Whether a request may be sent: any, one as a trial, or none. */
export function admits(circuit: Circuit, nowMs: number): 'all' | 'trial' | 'none' {
  switch (circuit.state) {
    case 'closed':
      return 'all';
    case 'open':
      return nowMs >= circuit.untilMs ? 'trial' : 'none';
    case 'half-open':
      return nowMs >= circuit.trialEndsMs ? 'trial' : 'none';
  }
}

/** The slow-start weight, which rises from 0.1 to 1 over ten seconds after recovery. */
export function shareOf(circuit: Circuit, nowMs: number): number {
  if (circuit.state !== 'closed' || circuit.recoveredAtMs === undefined) return 1;
  return Math.min(1, Math.max(0.1, (nowMs - circuit.recoveredAtMs) / SLOW_START_MS));
}

/** Returns the earliest time of the next attempt. */
export function retryAtMs(circuit: Circuit): number {
  if (circuit.state === 'closed') return 0;
  return circuit.state === 'open' ? circuit.untilMs : circuit.trialEndsMs;
}
