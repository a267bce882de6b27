/** Selects the services to deregister under `deregister_critical_service_after`. */

export const REAP_INTERVAL_MS = 30_000;
export const MIN_DEREGISTER_AFTER_MS = 60_000;

export interface ReapCandidate {
  readonly checkId: string;
  /** Empty for a node check, which never triggers deregistration. */
  readonly serviceId: string;
  /** Monotonic time of the report that made it critical; undefined while it is not. */
  readonly criticalSinceMs: number | undefined;
  /** 0 disables deregistration. */
  readonly deregisterAfterMs: number;
}

/** Raises a configured delay to the minimum. 0 stays disabled. */
export function deregisterAfterMs(configuredMs: number): number {
  return configuredMs <= 0 ? 0 : Math.max(configuredMs, MIN_DEREGISTER_AFTER_MS);
}

/** Maps each overdue service to the first check that triggered it. */
export function servicesToReap(candidates: Iterable<ReapCandidate>, nowMs: number): Map<string, string> {
  const overdue = new Map<string, string>();
  for (const check of candidates) {
    if (check.serviceId === '' || check.deregisterAfterMs === 0 || check.criticalSinceMs === undefined)
      continue;
    const isOverdue = nowMs - check.criticalSinceMs > check.deregisterAfterMs;
    if (isOverdue && !overdue.has(check.serviceId)) overdue.set(check.serviceId, check.checkId);
  }
  return overdue;
}
