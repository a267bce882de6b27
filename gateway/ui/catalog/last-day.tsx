/** A bar that shows a service's failures, maintenance and configuration changes over the last 24 hours. */

import { useState } from 'preact/hooks';
import { isMaintenanceEntry, isMoveEntry } from '../../../shared/health/history-description.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import { compareStates, type InstanceState } from '../../../shared/model/instance-state.ts';
import { checkStatus } from '../components/parts.tsx';
import { span } from '../format.ts';
import { followMoves, HISTORY_LIMIT, readChanges } from '../history/history.ts';
import { useLive, useNow, useScope } from '../scope.ts';
import type { AssessedCheck } from './health.ts';
import type { AssessedInstance } from './instances.tsx';

const DAY_MS = 24 * 3600_000;

export interface LastDayProps {
  readonly service: string;
  readonly instances: readonly AssessedInstance[];
  /** When the service was removed while failing, if it has been down since. */
  readonly removedMs?: number | undefined;
}

export function LastDay({ service, instances, removedMs }: LastDayProps) {
  const { clock, dc } = useScope();
  // Changes may be newer than the last tick.
  const nowMs = Math.max(useNow(60_000), clock.nowMs());
  const query = { dc, service, kind: ['health', 'service', 'config'], since: '24h', limit: HISTORY_LIMIT };
  const changes = useLive({ path: '/v1/history', query }, (response) =>
    followMoves(readChanges(response)),
  ).value;
  const dayStartMs = nowMs - DAY_MS;
  const [until] = useState(new Date(dayStartMs).toISOString());
  const earlier = useLive(
    { path: '/v1/history', query: { dc, kind: 'health', until, limit: 1 } },
    readChanges,
  ).value;
  if (changes === undefined) return null;
  const sinceMs = knownSinceMs(changes, instances, Boolean(earlier?.length), dayStartMs) ?? nowMs;
  const percent = (ms: number) => `${Math.max(0, (100 * ms) / DAY_MS).toFixed(2)}%`;
  // Skip node checks: the service's history does not include their changes.
  const checks = instances.flatMap((instance) => instance.checks.filter(({ serviceId }) => serviceId !== ''));
  const periods = periodsOf(changes, checks, sinceMs, nowMs);
  if (removedMs !== undefined) periods.push({ fromMs: removedMs, toMs: nowMs, state: 'critical' });
  const marks = changes.flatMap((entry) =>
    entry.Kind === 'health' || isMoveEntry(entry) ? [] : percent(Date.parse(entry.Time) - dayStartMs),
  );
  const isComplete = sinceMs <= dayStartMs;
  const known = isComplete ? '24 h' : span(nowMs - sinceMs);
  const words = periods.some(({ state }) => state !== 'maintenance')
    ? 'Some checks failed'
    : 'No check failed';
  return (
    <div class="last-day">
      <div role="img" aria-label={`${words} in the last ${known}${isComplete ? '' : '; no data before'}`}>
        <span style={{ width: percent(nowMs - sinceMs) }} />
        {[...new Set(marks)].map((left) => (
          <b key={left} style={{ left }} />
        ))}
        {periods.map(({ fromMs, toMs, state }, i) => (
          <i
            key={i}
            class={state}
            style={{ left: percent(fromMs - dayStartMs), width: percent(toMs - fromMs) }}
          />
        ))}
      </div>
      <span class="quiet">last 24 h{!isComplete && `, data for ${known}`}</span>
    </div>
  );
}

/**
 * Returns the time from which `changes` is complete and the service existed, or undefined if nothing is known.
 *
 * @param changes sorted newest first
 * @param hasEarlierHistory whether the servers retain health changes from before `dayStartMs`
 */
export function knownSinceMs(
  changes: readonly HistoryEntry[],
  instances: readonly Pick<AssessedInstance, 'id' | 'node'>[],
  hasEarlierHistory: boolean,
  dayStartMs: number,
): number | undefined {
  const oldest = changes.at(-1);
  const created = new Set(
    changes.flatMap(({ Action, Kind, Node, ServiceID }) =>
      Kind === 'service' && Action === 'created' ? `${Node}\n${ServiceID}` : [],
    ),
  );
  const isNew =
    instances.every(({ id, node }) => created.has(`${node}\n${id}`)) &&
    changes.every(({ Kind, Node, ServiceID }) => Kind !== 'service' || created.has(`${Node}\n${ServiceID}`));
  if (hasEarlierHistory && changes.length < HISTORY_LIMIT && !isNew) return dayStartMs;
  return oldest && Date.parse(oldest.Time);
}

export interface Period {
  readonly fromMs: number;
  readonly toMs: number;
  readonly state: InstanceState;
}

/** In history that earlier releases stored, a new check is critical without output, and a first result that fails is missing. */
const FIRST_RESULT_MS = 60_000;

/**
 * Returns the periods of failure and maintenance. The worst come last, so that they are drawn on top.
 *
 * @param changes sorted newest first
 */
export function periodsOf(
  changes: readonly HistoryEntry[],
  checks: readonly Pick<AssessedCheck, 'id' | 'node' | 'state'>[],
  sinceMs: number,
  nowMs: number,
): Period[] {
  const periods: Period[] = [];
  const note = (state: InstanceState | undefined, fromMs: number, toMs: number) => {
    if (state === 'critical' || state === 'warning' || state === 'maintenance')
      periods.push({ fromMs, toMs, state });
  };
  /**
   * Per check: the time of the oldest change visited so far and the state before it. `ends` has the
   * deregistration time per instance.
   */
  const before = new Map<string, { state: InstanceState | undefined; toMs: number }>(
    checks.map(({ id, node, state }) => [`${node}\n${id}`, { state, toMs: nowMs }]),
  );
  const ends = new Map<string, number>();
  for (const entry of changes) {
    const { Action, CheckID, Detail, From, Kind, Node, ServiceID, Time, To } = entry;
    const [instance, check, timeMs] = [`${Node}\n${ServiceID}`, `${Node}\n${CheckID}`, Date.parse(Time)];
    if (Kind === 'service' && Action === 'deleted') ends.set(instance, timeMs);
    if (Kind !== 'health') continue;
    const stateOf = (status?: string) =>
      status === undefined ? undefined : isMaintenanceEntry(entry) ? 'maintenance' : checkStatus(status);
    const next = before.get(check);
    const toMs = Math.min(next?.toMs ?? nowMs, ends.get(instance) ?? nowMs);
    const wasPending =
      Action === 'created' &&
      stateOf(To) === 'critical' &&
      !Detail &&
      (next?.state === 'pending' || (toMs < nowMs && toMs - timeMs < FIRST_RESULT_MS));
    if (!wasPending) note(stateOf(To), timeMs, toMs);
    before.set(check, { state: stateOf(From), toMs: timeMs });
  }
  for (const { state, toMs } of before.values()) note(state, sinceMs, toMs);
  return periods.sort((a, b) => compareStates(b.state, a.state));
}
