/**
 * The last line of a suspended check's output. The catalog stores only a status and an output, so this line is also the
 * form in which the suspension reaches the check's next agent.
 */

import type { SuspendedStatus } from '../checks/types.ts';

const SUSPENSION = /\nThe check is (passing|warning) again if the port opens before the TTL expires\.$/;

/** Replaces the line, or removes it if there is no status. */
export function withSuspension(output: string, status: SuspendedStatus | undefined): string {
  const line = status && `\nThe check is ${status} again if the port opens before the TTL expires.`;
  return output.replace(SUSPENSION, '') + (line ?? '');
}

/** The inverse of `withSuspension`, for a check that comes from the catalog. */
export function suspendedStatusOf(storedOutput: string): SuspendedStatus | undefined {
  return SUSPENSION.exec(storedOutput)?.[1] as SuspendedStatus | undefined;
}
