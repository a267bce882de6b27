/** The check output that names the gateway which an expired TTL check waits for. */

import { formatDurationMs } from '../formats/durations.ts';

const AWAITED = /^This status is not current: .* (?:any gateway|the gateway (\S+))\. The check waits/;

/**
 * The output of a TTL check that waits for a gateway. The catalog stores only a status and an output, so this text is
 * also the stored form of the wait, and agents of 0.5.0 depend on its wording.
 *
 * @param gateway empty if unknown
 */
export function notCurrentOutput(gateway: string, maxWaitMs: number): string {
  const through = gateway === '' ? 'any gateway' : `the gateway ${gateway}`;
  return `This status is not current: heartbeats have had no path through ${through}. The check waits for up to ${formatDurationMs(maxWaitMs)}.`;
}

/** The inverse of `notCurrentOutput`, for a check that comes from the catalog. Undefined for any other output. */
export function awaitedGatewayOf(storedOutput: string): string | undefined {
  const match = AWAITED.exec(storedOutput);
  return match === null ? undefined : (match[1] ?? '');
}
