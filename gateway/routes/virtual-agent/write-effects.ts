/** Keeps the outcome of a write truthful, whichever of its lookups, retries, relays and agents fails last. */

import { ConsulError } from '../../../shared/errors.ts';
import { isInterrupted, isNotApplied, NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import type { UpstreamResponse } from '../../http/message.ts';
import type { Dispatch, PoolRequest, WriteEffects } from '../../upstream/request.ts';
import { unknownAdvice } from '../../upstream/retry.ts';
import { isFailure, settlesEarlierAttempts, unwrappedError } from '../../upstream/retry-rules.ts';

/** Replaces a failure that covers only the last step with an unknown outcome, if an earlier step may have had an effect. */
export function withTruthfulOutcome(next: Dispatch): Dispatch {
  return (request) => (request.kind.idempotency === 'read-only' ? next(request) : judged(next, request));
}

/** Records what a request that is sent on behalf of a write may have changed. */
export function recorded(
  { effects }: PoolRequest,
  pending: Promise<UpstreamResponse>,
): Promise<UpstreamResponse> {
  if (effects === undefined) return pending;
  effects.inDoubt++;
  return pending.then(
    async (response) => {
      const text = isFailure(response) ? await unwrappedError(response) : '';
      if (!isInterrupted(text)) effects.inDoubt--;
      // The leader responds with 503 if a heartbeat that it has relayed is not confirmed.
      effects.isPartial ||= response.status === 200 || response.status === 503;
      return response;
    },
    (error: unknown) => {
      if (error instanceof ConsulError && error.applied === 'no') effects.inDoubt--;
      throw error;
    },
  );
}

async function judged(next: Dispatch, request: PoolRequest): Promise<UpstreamResponse> {
  const effects: WriteEffects = { inDoubt: 0, isPartial: false };
  const response = await next({ ...request, effects }).catch((error: unknown) => {
    if (!(error instanceof ConsulError) || error.applied !== 'no') throw error;
    throw effects.inDoubt > 0 || effects.isPartial ? incomplete(request, error.message) : error;
  });
  if (settlesEarlierAttempts(response)) return response;
  const text = await unwrappedError(response);
  const deniesChange = text.includes(NOTHING_CHANGED) || isNotApplied(text);
  const isMisleading = effects.inDoubt > 0 ? !isInterrupted(text) : effects.isPartial && deniesChange;
  if (isMisleading) throw incomplete(request, text);
  return response;
}

function incomplete({ kind }: PoolRequest, lastError: string): ConsulError {
  const detail = lastError.replace(` ${NOTHING_CHANGED}`, '');
  const text = `An agent may have received this request before it failed. ${unknownAdvice(kind)} Last error: ${detail}`;
  return new ConsulError('outcome-unknown', 502, text);
}
