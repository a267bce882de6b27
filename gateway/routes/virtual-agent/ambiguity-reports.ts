/** Logs the ambiguous writes that this gateway accepts, and reports them to the leader for `doctor`. */

import type { Logger } from '../../../shared/log.ts';
import { AMBIGUOUS_WRITES_PATH, type AmbiguousWrite } from '../../../shared/model/ambiguous-writes.ts';
import { CLIENT_ADDRESS_HEADER } from '../../http/headers.ts';
import { credentials, headerOf } from '../../http/message.ts';
import type { Upstream } from '../../upstream/attempt.ts';
import { type Dispatch, internalRead, type PoolRequest } from '../../upstream/request.ts';
import { internalRequest } from './agents.ts';

/** Never rejects. */
export type ReportAmbiguity = (
  kind: AmbiguousWrite['Kind'],
  problem: string,
  request: PoolRequest,
) => Promise<void>;

/** Per kind, because heartbeats can be ambiguous too. */
const MIN_INTERVAL_MS = 10_000;
const TIMEOUT = { retryForMs: 0, limitMs: 2000 };

export function ambiguityReporter(live: Dispatch, upstream: Upstream, log: Logger): ReportAmbiguity {
  const { clock, isLongRunning, name, poller, settings } = upstream;
  const reportedMs = new Map<AmbiguousWrite['Kind'], number>();
  return async (Kind, problem, { headers }) => {
    if (clock.monotonicMs() - (reportedMs.get(Kind) ?? Number.NEGATIVE_INFINITY) < MIN_INTERVAL_MS) return;
    reportedMs.set(Kind, clock.monotonicMs());
    const client = headerOf(headers, CLIENT_ADDRESS_HEADER.toLowerCase()) ?? '';
    log.warn('ambiguous write; set GATEWAY_AMBIGUOUS_WRITES=refuse to reject these', { problem, client });
    if (poller.isPlainConsul()) return;
    const gateway = internalRead(AMBIGUOUS_WRITES_PATH, credentials(settings.token));
    const report = internalRequest(gateway, 'PUT', AMBIGUOUS_WRITES_PATH, { Kind, Gateway: name });
    // The log has the write, and the next one is reported again.
    const sent = live({ ...report, ...TIMEOUT }).catch(() => undefined);
    if (!isLongRunning) await sent;
  };
}
