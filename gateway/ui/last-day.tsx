/** A bar that shows a service's check failures and configuration changes over the last 24 hours. */

import type { HistoryEntry } from '../../shared/model/history.ts';
import { readChanges } from './changes.tsx';
import type { Check, Instance } from './model.ts';
import { checkStatus } from './parts.tsx';
import { useLive, useNow, useScope } from './scope.ts';

const DAY_MS = 24 * 3600_000;

export interface LastDayProps {
  readonly service: string;
  readonly instances: readonly Instance[];
}

export function LastDay({ service, instances }: LastDayProps) {
  const { dc } = useScope();
  const nowMs = useNow(60_000);
  const query = { dc, service, kind: ['health', 'service', 'config'], since: '24h', limit: 1000 };
  const changes = useLive({ path: '/v1/history', query }, readChanges).value;
  if (changes === undefined) return null;
  const sinceMs = nowMs - DAY_MS;
  const place = (timeMs: number) => `${Math.max(0, (100 * (timeMs - sinceMs)) / DAY_MS)}%`;
  // Skip node checks: the service's history does not include their changes.
  const checks = instances.flatMap((instance) => instance.checks.filter(({ serviceId }) => serviceId !== ''));
  const failures = failuresOf(changes, checks, sinceMs, nowMs);
  const marks = changes.filter(({ Kind }) => Kind !== 'health');
  const words = failures.length === 0 ? 'No check failed' : 'Some checks failed';
  return (
    <div class="last-day">
      <div role="img" aria-label={`${words} in the last 24 hours`}>
        {marks.map(({ Index, Time }) => (
          <b key={Index} style={{ left: place(Date.parse(Time)) }} />
        ))}
        {failures.map(({ fromMs, toMs, status }, i) => (
          <i
            key={i}
            class={status}
            style={{ left: place(fromMs), width: `${(100 * (toMs - fromMs)) / DAY_MS}%` }}
          />
        ))}
      </div>
      <span class="quiet">last 24 h</span>
    </div>
  );
}

export interface Failure {
  readonly fromMs: number;
  readonly toMs: number;
  readonly status: 'critical' | 'warning';
}

/**
 * Returns the failure intervals. Critical ones come last, so that they are drawn on top.
 *
 * @param changes sorted newest first
 */
export function failuresOf(
  changes: readonly HistoryEntry[],
  checks: readonly Pick<Check, 'id' | 'node' | 'status'>[],
  sinceMs: number,
  nowMs: number,
): Failure[] {
  const failures: Failure[] = [];
  const note = (status: string, fromMs: number, toMs: number) => {
    const worst = checkStatus(status);
    if (worst === 'critical' || worst === 'warning') failures.push({ fromMs, toMs, status: worst });
  };
  /**
   * Per check: the time of the oldest change visited so far and the status before it. `ends` has the
   * deregistration time per instance.
   */
  const before = new Map(checks.map(({ id, node, status }) => [`${node}\n${id}`, { status, toMs: nowMs }]));
  const ends = new Map<string, number>();
  for (const { Action, CheckID, From = '', Kind, Node, ServiceID, Time, To = '' } of changes) {
    const [instance, check, timeMs] = [`${Node}\n${ServiceID}`, `${Node}\n${CheckID}`, Date.parse(Time)];
    if (Kind === 'service' && Action === 'deleted') ends.set(instance, timeMs);
    if (Kind !== 'health') continue;
    const toMs = Math.min(before.get(check)?.toMs ?? nowMs, ends.get(instance) ?? nowMs);
    if (To !== '') note(To, timeMs, toMs);
    before.set(check, { status: From, toMs: timeMs });
  }
  for (const { status, toMs } of before.values()) if (status !== '') note(status, sinceMs, toMs);
  return failures.sort((a, b) => Number(a.status === 'critical') - Number(b.status === 'critical'));
}
