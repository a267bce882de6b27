/** Validity periods of certificates, and when to renew them. All rules tolerate a wrong wall clock. */

import type { X509Certificate } from 'node:crypto';
import type { Clock } from '../../shared/env.ts';

/** In Unix milliseconds. */
export interface Validity {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The built-in CA backdates certificates by this much, to allow for clock skew. */
export const BACKDATE_MS = 60_000;
/** The pause between renewals while an agent's clock disagrees with the issuer's. */
const RETRY_MS = 15_000;
const MIN_PAUSE_MS = 6000;

export function validityOf({ validFromDate, validToDate }: X509Certificate): Validity {
  return { fromMs: validFromDate.getTime(), toMs: validToDate.getTime() };
}

/**
 * The validity of a long-lived certificate's successor. It contains the previous period, so a peer that accepted the
 * old certificate accepts the new one, even if either clock is wrong.
 */
export function extended({ fromMs, toMs }: Validity, nowMs: number, lifetimeMs: number): Validity {
  return { fromMs: Math.min(fromMs, nowMs - BACKDATE_MS), toMs: Math.max(toMs, nowMs + lifetimeMs) };
}

/** Whether at most a third of the lifetime remains, or the certificate is not valid yet. */
export function needsExtension({ fromMs, toMs }: Validity, nowMs: number, lifetimeMs: number): boolean {
  return nowMs < fromMs || toMs - nowMs <= Math.min(lifetimeMs, toMs - fromMs) / 3;
}

export interface LeafSchedule {
  /** Milliseconds until the next request, ≤ 0 once it is due. It changes when the wall clock jumps. */
  dueInMs(): number;
  /** Whether the leaf is still fresh by the clock that has just issued `next`. If so, postpones the next request. */
  keepsOver(next: Validity): boolean;
}

/**
 * Schedules the renewal of a leaf that the built-in CA has just issued.
 *
 * @param share of the lifetime after which to renew, 0 < share < 1
 */
export function leafSchedule(clock: Clock, { fromMs, toMs }: Validity, share: number): LeafSchedule {
  const freshMs = (toMs - fromMs - BACKDATE_MS) * share;
  const renewAtMs = fromMs + BACKDATE_MS + freshMs;
  const pauseMs = Math.max(MIN_PAUSE_MS, Math.min(RETRY_MS, freshMs));
  const latestMs = clock.monotonicMs() + freshMs;
  let earliestMs = clock.monotonicMs() + pauseMs;
  return {
    dueInMs() {
      const [nowMs, monotonicMs] = [clock.nowMs(), clock.monotonicMs()];
      const byDateMs = nowMs < fromMs ? 0 : renewAtMs - nowMs;
      return Math.max(earliestMs - monotonicMs, Math.min(latestMs - monotonicMs, byDateMs));
    },
    keepsOver(next) {
      const issuedMs = next.fromMs + BACKDATE_MS;
      // The margin keeps ordinary skew from postponing a regular renewal.
      if (issuedMs < fromMs || issuedMs >= renewAtMs - BACKDATE_MS) return false;
      earliestMs = clock.monotonicMs() + pauseMs;
      return true;
    },
  };
}
