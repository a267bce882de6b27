/** Converts between the member report and the three messages that carried its parts up to 0.6.0. */

import { type ConsumerReport, MAX_FIELD_LENGTH } from '../model/consumers.ts';
import type { GatewayStatus } from '../model/gateway-status.ts';
import { GatewayWarning } from '../model/gateway-warnings.ts';
import type { GatewayCondition, MemberReport } from '../model/member-report.ts';
import { validationError } from '../model/schema.ts';

export function fromStatus({ IsStopped, Name, TimeMs }: GatewayStatus): MemberReport {
  return {
    name: Name,
    presence: IsStopped ? 'stopped' : 'running',
    ...(TimeMs !== undefined && { wallMs: TimeMs }),
  };
}

export function toStatus({ name, presence, wallMs }: MemberReport): GatewayStatus {
  return { Name: name, IsStopped: presence === 'stopped', ...(wallMs !== undefined && { TimeMs: wallMs }) };
}

export function fromWarning({ Gateway, Kind }: GatewayWarning): MemberReport {
  return { name: Gateway, conditions: [{ kind: Kind }] };
}

/** Omits the kinds that 0.6.0 does not know. */
export function toWarnings(conditions: readonly GatewayCondition[]): GatewayWarning[] {
  return conditions
    .map(({ Gateway, Kind }) => ({ Kind, Gateway }))
    .filter((warning): warning is GatewayWarning => validationError(GatewayWarning, warning) === undefined);
}

export function fromConsumerReport({ name, wallMs, ...counts }: ConsumerReport): MemberReport {
  return { name, counts, ...(wallMs !== undefined && { wallMs }) };
}

/** Sends nothing if lookups are not counted, because an empty list would claim that there were none. */
export async function sendAsConsumerReport(
  { counts, name, wallMs }: MemberReport,
  send: (report: ConsumerReport) => Promise<unknown>,
): Promise<unknown> {
  if (!counts?.lookups) return undefined;
  const { callers, ...rest } = counts;
  const report = { ...rest, name: name.slice(0, MAX_FIELD_LENGTH), lookups: counts.lookups };
  return send(callers === undefined || wallMs === undefined ? report : { ...report, callers, wallMs });
}
