/** Logs the ambiguous writes that this gateway accepts, and reports them to the leader for `doctor`. */

import type { Logger } from '../../../shared/log.ts';
import type { AmbiguityKind } from '../../../shared/model/ambiguous-writes.ts';
import { CLIENT_ADDRESS_HEADER } from '../../http/headers.ts';
import { headerOf } from '../../http/message.ts';
import type { ReportEvent } from '../../telemetry/member-reports.ts';
import type { Upstream } from '../../upstream/attempt.ts';
import type { PoolRequest } from '../../upstream/request.ts';

/** Never rejects. */
export type ReportAmbiguity = (kind: AmbiguityKind, problem: string, request: PoolRequest) => Promise<void>;

export function ambiguityReporter(report: ReportEvent, upstream: Upstream, log: Logger): ReportAmbiguity {
  return async (kind, problem, { headers }) => {
    const sent = report(kind);
    if (sent === undefined) return;
    const client = headerOf(headers, CLIENT_ADDRESS_HEADER.toLowerCase()) ?? '';
    log.warn('ambiguous write; set GATEWAY_AMBIGUOUS_WRITES=refuse to reject these', { problem, client });
    if (!upstream.isLongRunning) await sent;
  };
}
