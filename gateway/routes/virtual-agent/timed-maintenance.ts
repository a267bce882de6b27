/** Passes a request for timed maintenance on in a form that no agent can mistake for maintenance without an end. */

import { parseBool } from '../../../shared/formats/parse-bool.ts';
import { REQUEST_ID_HEADER } from '../../../shared/http/request-id.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import {
  isTimedRefusal,
  NEEDS_ENABLE,
  parseMaintenanceMs,
  TEMPORARILY,
  TIMED_UNSUPPORTED,
} from '../../../shared/model/timed-maintenance.ts';
import { errorText, headerOf, textResponse, type UpstreamResponse } from '../../http/message.ts';
import { queryValue, splitTarget, withQuery } from '../../http/target.ts';
import type { Upstream } from '../../upstream/attempt.ts';
import type { Dispatch, PoolRequest } from '../../upstream/request.ts';

const UNSUPPORTED = textResponse(400, TIMED_UNSUPPORTED);

/** The value of `for`, if this request enables maintenance with one. */
export function durationOf({ kind: { operation }, target }: PoolRequest): string | undefined {
  if (operation !== OPERATIONS.agentMaintenance && operation !== OPERATIONS.agentServiceMaintenance)
    return undefined;
  return queryValue(splitTarget(target).query, 'for');
}

/** @throws ConsulError 400 for an invalid duration */
export async function sendTimed(
  { poller }: Pick<Upstream, 'poller'>,
  request: PoolRequest,
  send: Dispatch,
): Promise<UpstreamResponse> {
  const enable = queryValue(splitTarget(request.target).query, 'enable') ?? '';
  parseMaintenanceMs(durationOf(request) ?? '');
  if (enable !== TEMPORARILY && !parseBool(enable)) return textResponse(400, NEEDS_ENABLE);
  if (poller.backend().product === 'consul') return UNSUPPORTED;
  const response = await send({ ...request, target: withQuery(request.target, 'enable', TEMPORARILY) });
  return response.status === 400 && isTimedRefusal(await errorText(response)) ? UNSUPPORTED : response;
}

/** A retry keeps the first attempt's end. The servers see to that if the caller has its own idempotency key, which covers `for`. */
export function withRemainingDuration(request: PoolRequest, elapsedMs: number): PoolRequest {
  const duration = durationOf(request);
  if (duration === undefined || headerOf(request.headers, REQUEST_ID_HEADER) !== undefined) return request;
  const remainingMs = Math.max(1, Math.ceil(parseMaintenanceMs(duration) - elapsedMs));
  return { ...request, target: withQuery(request.target, 'for', `${remainingMs}ms`) };
}
