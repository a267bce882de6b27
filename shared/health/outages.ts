/** Reads the servers' list of outages, for `doctor` and the web UI. */

import type { Outage } from '../model/ui.ts';

export const OUTAGES_PATH = '/v1/internal/ui/outages';

/** Whether the service is down now. The list itself does not depend on the time, so that it can be cached. */
export function isCurrent({ FromMs, Removal }: Outage, nowMs: number): boolean {
  return (FromMs !== undefined && nowMs >= FromMs) || nowMs < (Removal?.UntilMs ?? 0);
}
