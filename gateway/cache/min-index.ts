/** Reads that must not be older than what the caller has seen, wherever it saw it. */

import { badRequest } from '../../shared/errors.ts';
import { headerOf, isBuffered, type UpstreamResponse } from '../http/message.ts';
import { type Dispatch, type Layer, type PoolRequest, redirected } from '../upstream/request.ts';
import { leaderTarget, mayBeStale } from './cache-key.ts';
import { indexOf } from './follow.ts';

/**
 * A request says the index that its caller has seen by `X-Proconsul-Min-Index`, or by an answer's `X-Consul-Index` sent
 * back. When a server that may be behind answers with a lower one, the leader is asked.
 *
 * @throws ConsulError 400 when it is no index
 */
export const enforceMinIndex: Layer = (dispatch) => (request) => {
  if (!request.kind.isRead) return dispatch(request);
  const { headers } = request;
  const text = headerOf(headers, 'x-proconsul-min-index') ?? headerOf(headers, 'x-consul-index');
  if (text === undefined) return dispatch(request);
  if (!/^\d{1,15}$/.test(text))
    throw badRequest('X-Proconsul-Min-Index must be an index, such as that of X-Consul-Index.');
  return readAtLeast(dispatch, request, Number(text));
};

/** An index is that of what was read, so a lower one may also mean that nothing of it changed: the leader knows. */
async function readAtLeast(
  dispatch: Dispatch,
  request: PoolRequest,
  minIndex: number,
): Promise<UpstreamResponse> {
  const response = await dispatch(request);
  const found = indexOf(response);
  if (found === undefined || found >= minIndex || !mayBeStale(request.target)) return response;
  if (!isBuffered(response)) response.body.cancel().catch(() => undefined);
  return dispatch(redirected(request, leaderTarget(request.target)));
}
