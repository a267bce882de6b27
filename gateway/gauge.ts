/** The total of a resource that requests in progress hold, such as slots or buffered bytes. */

import type { Clock, Timer } from '../shared/env.ts';

export interface Gauge {
  total(): number;
  /** Opens one request's share, initially 0. The request must subtract all that it has added. */
  open(): Share;
}

export interface Share {
  add(amount: number): void;
}

const RENEW_MS = 1000;
const LEASE_MS = 3000;
const IDLE_CHECK_MS = 20;

export function createGauge({
  isLongRunning,
  clock,
}: {
  readonly isLongRunning: boolean;
  readonly clock: Clock;
}): Gauge {
  if (!isLongRunning) return leasedGauge(clock);
  let total = 0;
  const share: Share = {
    add: (amount) => {
      total += amount;
    },
  };
  return { total: () => total, open: () => share };
}

/** Resolves when the total is 0, or after `limitMs`. Keeps the process alive meanwhile. */
export async function untilIdle(gauge: Pick<Gauge, 'total'>, clock: Clock, limitMs: number): Promise<void> {
  const deadlineMs = clock.monotonicMs() + limitMs;
  while (gauge.total() > 0 && clock.monotonicMs() < deadlineMs)
    await new Promise<void>((resolve) => clock.setTimer(IDLE_CHECK_MS, resolve, true));
}

/** Workers cancel a request without running `finally`. Its timers stop too, so the lease that they renew expires. */
function leasedGauge(clock: Clock): Gauge {
  const leases = new Set<{ amount: number; expiresMs: number }>();
  return {
    total: () => {
      const nowMs = clock.monotonicMs();
      let total = 0;
      for (const lease of leases) {
        if (lease.expiresMs > nowMs) total += lease.amount;
        else leases.delete(lease);
      }
      return total;
    },
    open: () => {
      const lease = { amount: 0, expiresMs: 0 };
      let timer: Timer | undefined;
      const renew = () => {
        lease.expiresMs = clock.monotonicMs() + LEASE_MS;
        leases.add(lease);
        timer = clock.setTimer(RENEW_MS, renew);
      };
      return {
        add: (amount) => {
          lease.amount += amount;
          timer?.cancel();
          if (lease.amount > 0) renew();
          else leases.delete(lease);
        },
      };
    },
  };
}
