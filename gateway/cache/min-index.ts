/** Monotonic reads across gateways and agents. */

import { badRequest } from '../../shared/errors.ts';
import { discard, type HeaderList, headerOf, type UpstreamResponse } from '../http/message.ts';
import { type Dispatch, type Layer, type PoolRequest, redirected } from '../upstream/request.ts';
import { leaderTarget, mayBeStale } from './cache-key.ts';
import { indexOf } from './follow.ts';

/**
 * A request sets its minimum index with `X-Proconsul-Min-Index` or by echoing `X-Consul-Index`. A stale read
 * that returns a lower index is resent to the leader.
 *
 * @throws ConsulError 400 if the header is not an index
 */
export const enforceMinIndex: Layer = (dispatch) => (request) => {
  if (!request.kind.isRead) return dispatch(request);
  const text = minIndexText(request.headers);
  if (text === undefined) return dispatch(request);
  if (!/^\d{1,15}$/.test(text))
    throw badRequest('X-Proconsul-Min-Index must be an index, such as that of X-Consul-Index.');
  return readAtLeast(dispatch, request, Number(text));
};

export function minIndexText(headers: HeaderList): string | undefined {
  return headerOf(headers, 'x-proconsul-min-index') ?? headerOf(headers, 'x-consul-index');
}

/**
 * Indexes are per resource, so a lower one may just mean that the resource is unchanged. The leader's
 * response is final.
 */
async function readAtLeast(
  dispatch: Dispatch,
  request: PoolRequest,
  minIndex: number,
): Promise<UpstreamResponse> {
  const response = await dispatch(request);
  const found = indexOf(response);
  if (found === undefined || found >= minIndex || !mayBeStale(request.target)) return response;
  discard(response);
  return dispatch(redirected(request, leaderTarget(request.target)));
}
