/** Decides whether clients still look up the failing services that were deregistered on request. */

import type { Retirement } from '../../../../shared/model/ui.ts';
import type { Steps } from '../../../lib/steps.ts';
import type { RetiredService } from '../../../state/catalog/outages.ts';
import { ALL } from '../../../state/collections/ordered-map.ts';
import type { Tables } from '../../../state/tables.ts';
import { CURRENT_INTERVALS } from '../members/member-table.ts';
import { ACTIVE_MS, type ConsumerRecord, stillDepends } from './listing.ts';
import { findMonitors } from './monitors.ts';

export interface KnownLookups {
  readonly records: readonly ConsumerRecord[];
  /** Whether a service without a record has no consumer. */
  readonly isComplete: boolean;
  readonly nowMs: number;
  /** The wall clock at the monotonic time 0. */
  readonly originMs: number;
}

export function* withUse(
  retired: readonly RetiredService[],
  tables: Tables,
  { records, isComplete, nowMs, originMs }: KnownLookups,
): Steps<Retirement[]> {
  const recent = new Map(
    retired.map(({ Service }): [string, ConsumerRecord[]] => [Service.toLowerCase(), []]),
  );
  for (const record of records) {
    if (nowMs - record.seenMs < ACTIVE_MS) recent.get(record.service.toLowerCase())?.push(record);
    yield;
  }
  const registered = new Set<string>();
  yield* tables.serviceTags.scanInSteps(ALL, ({ name }) => void registered.add(name.toLowerCase()));
  const isMonitor = yield* findMonitors(
    recent.values().some(({ length }) => length > 0) ? records : [],
    registered,
  );
  return retired.map(({ Service, TimeMs }) => {
    const removedMs = TimeMs - originMs;
    const clients = recent.get(Service.toLowerCase())?.filter((record) => !isMonitor(record)) ?? [];
    if (clients.some((record) => stillDepends(tables, record, removedMs, nowMs)))
      return { Service, IsInUse: true };
    const isTooEarly = clients.some((record) => nowMs - removedMs < verdictDelayMs(record));
    return isComplete && !isTooEarly ? { Service, IsInUse: false } : { Service };
  });
}

/** The time in which this client would make two more lookups, and they would be reported. */
function verdictDelayMs({ intervalMs, previousSeenMs, seenMs }: ConsumerRecord): number {
  const periodMs = seenMs - (previousSeenMs ?? seenMs);
  // After a longer pause, the lookup was probably a person's.
  return Math.max(CURRENT_INTERVALS * intervalMs, periodMs < ACTIVE_MS ? 2 * periodMs + intervalMs : 0);
}
