/** Reports a gateway's warnings to the leader, where `doctor` reads them. */

import { GATEWAY_WARNINGS_PATH, type GatewayWarning } from '../../shared/model/gateway-warnings.ts';
import { credentials } from '../http/message.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { type Dispatch, internalRead } from '../upstream/request.ts';
import { internalRequest } from './virtual-agent/agents.ts';

/** Returns undefined if the kind has just been reported. Never rejects. */
export type ReportWarning = (kind: GatewayWarning['Kind']) => Promise<unknown> | undefined;

/** Per kind, because every heartbeat can cause a warning. */
const MIN_INTERVAL_MS = 10_000;
const TIMEOUT = { retryForMs: 0, limitMs: 2000 };

export function warningReporter(
  dispatch: Dispatch,
  { clock, name, poller, settings }: Upstream,
): ReportWarning {
  const reportedMs = new Map<GatewayWarning['Kind'], number>();
  return (Kind) => {
    if (clock.monotonicMs() - (reportedMs.get(Kind) ?? Number.NEGATIVE_INFINITY) < MIN_INTERVAL_MS)
      return undefined;
    reportedMs.set(Kind, clock.monotonicMs());
    if (poller.isPlainConsul()) return Promise.resolve();
    const gateway = internalRead(GATEWAY_WARNINGS_PATH, credentials(settings.token));
    const report = internalRequest(gateway, 'PUT', GATEWAY_WARNINGS_PATH, { Kind, Gateway: name });
    // The log has the warning too, and the next one is reported again.
    return dispatch({ ...report, ...TIMEOUT }).catch(() => undefined);
  };
}
