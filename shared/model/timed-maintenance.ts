/** Maintenance that ends by itself: how it is requested, and how its check records the end. */

import { badRequest } from '../errors.ts';
import { DurationSyntaxError, parseDurationMs } from '../formats/durations.ts';
import type { HealthCheck } from './catalog.ts';
import { isMaintenanceCheck } from './instance-state.ts';

export const TIMED_MAINTENANCE_LEVEL = 9;
/** Below this level, servers store the end only in the check's output. */
export const END_FIELD_LEVEL = 10;

/** With `for`, it means `true`. Consul and earlier agents would ignore `for`, but they refuse this value of `enable`. */
export const TEMPORARILY = 'temporarily';

export const TIMED_UNSUPPORTED =
  'Maintenance with an end needs Proconsul 0.10.0 or later on the agent. Consul and earlier releases would never end it.';

export const NEEDS_ENABLE = 'The parameter for needs enable=true.';

export const STAYS_WITHOUT_END =
  'It is already in maintenance without an end, which "for" does not change. End it with enable=false.';

/** The only record of the end in a check that 0.10.0 has written or passed on. */
const OUTPUT_OF_0_10 = /^Maintenance ends at (\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)$/;

/** @returns the query of a maintenance request @param forMs undefined for maintenance without an end */
export function maintenanceQuery(enable: boolean, forMs?: number): { enable: string; for?: string } {
  if (forMs === undefined) return { enable: String(enable) };
  return { enable: enable ? TEMPORARILY : 'false', for: `${Math.ceil(forMs)}ms` };
}

/** Whether an error's text is the refusal of an agent that does not know `TEMPORARILY`. */
export function isTimedRefusal(text: string): boolean {
  return text.includes(`Invalid value for enable: "${TEMPORARILY}"`);
}

/** Replaces the text of that refusal. The error keeps its class and status. */
export function explainTimedRefusal(error: unknown): never {
  if (error instanceof Error && isTimedRefusal(error.message)) error.message = TIMED_UNSUPPORTED;
  throw error;
}

/** @param text the value of `for` @returns whole milliseconds, > 0 @throws ConsulError 400 */
export function parseMaintenanceMs(text: string): number {
  try {
    const ms = Math.ceil(parseDurationMs(text));
    if (ms > 0) return ms;
  } catch (error) {
    if (!(error instanceof DurationSyntaxError)) throw error;
  }
  throw badRequest(
    `Invalid value for for: ${JSON.stringify(text)}. Use a positive duration such as 90s or 2h.`,
  );
}

/** The fields that give a maintenance check its end. Replicas of every release must write the same output. */
export function endFields(endMs: number): { Output: string; MaintenanceEnd: string } {
  const MaintenanceEnd = new Date(Math.ceil(endMs / 1000) * 1000).toISOString().replace('.000', '');
  return { Output: `Maintenance ends at ${MaintenanceEnd}`, MaintenanceEnd };
}

/** @returns RFC 3339, or undefined unless this is maintenance with an end */
export function maintenanceEndOf(
  check: Pick<HealthCheck, 'CheckID' | 'Output' | 'MaintenanceEnd'> | undefined,
): string | undefined {
  if (check === undefined || !isMaintenanceCheck(check)) return undefined;
  return check.MaintenanceEnd || OUTPUT_OF_0_10.exec(check.Output)?.[1];
}

export function withoutEndField<Check extends Pick<HealthCheck, 'MaintenanceEnd'>>({
  MaintenanceEnd: _,
  ...check
}: Check): Omit<Check, 'MaintenanceEnd'> {
  return check;
}

/** The duration with which a copy gets the same end, to which it is rounded up. ≤ 0 once that has come. */
export function remainingMs(end: string, nowMs: number): number {
  return Date.parse(end) - nowMs - 500;
}
