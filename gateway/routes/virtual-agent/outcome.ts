/** Keeps the outcome of a write truthful, whichever of its lookups, retries, relays and agents fails last. */

import { type Applied, ConsulError } from '../../../shared/errors.ts';
import { RETRY_AFTER, unreachableText } from '../../../shared/http/virtual-agent.ts';
import { isInterrupted, isNotApplied, NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import { textResponse, type UpstreamResponse } from '../../http/message.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import { unknownAdvice } from '../../upstream/retry.ts';
import { isFailure, settlesEarlierAttempts, unwrappedError } from '../../upstream/retry-rules.ts';

export interface Outcome {
  readonly response: UpstreamResponse;
  /** What the response tells the caller about the write. */
  readonly applied: Applied | 'yes';
  /** Another attempt may succeed, because the leader was changing. */
  readonly isTransient: boolean;
}

/** The outcome of a write that was refused before it could change anything. */
export function refusal(response: UpstreamResponse): Outcome {
  return { response, applied: 'no', isTransient: false };
}

/** The ID is on these agents. It is not retried, because shutdown hooks cannot wait. */
export function unreachable(
  request: PoolRequest,
  subject: string,
  names: string,
  isInDoubt: boolean,
): Outcome {
  const mayBeApplied = isInDoubt || Boolean(request.effects?.inDoubt);
  const response = textResponse(503, unreachableText(subject, names, mayBeApplied), RETRY_AFTER);
  return { response, applied: mayBeApplied ? 'unknown' : 'no', isTransient: false };
}

/** Classifies an agent's response. Nothing else reads its text, which is all that Consul provides. */
export function outcomeOf(request: PoolRequest, response: UpstreamResponse): Outcome | Promise<Outcome> {
  if (response.status < 400) return { response, applied: 'yes', isTransient: false };
  if (request.kind.isRead || !isFailure(response)) return refusal(response);
  return unwrappedError(response).then((text) => failure(response, text));
}

function failure(response: UpstreamResponse, text: string): Outcome {
  if (isInterrupted(text)) return { response, applied: 'unknown', isTransient: true };
  if (isNotApplied(text)) return { response, applied: 'no', isTransient: true };
  // The leader responds with 503 if a heartbeat that it has relayed is not confirmed.
  const isInDoubt = response.status === 503 && !text.includes(NOTHING_CHANGED);
  return { response, applied: isInDoubt ? 'unknown' : 'no', isTransient: false };
}

/** Starts the record of what a write's upstream requests may have changed. */
export function withEffects(request: PoolRequest): PoolRequest {
  if (request.kind.idempotency === 'read-only') return request;
  return { ...request, effects: { inDoubt: 0, isPartial: false } };
}

/** Adds an upstream request to that record. */
export function recorded(
  request: PoolRequest,
  pending: Promise<UpstreamResponse>,
): Promise<UpstreamResponse> {
  const { effects } = request;
  if (effects === undefined) return pending;
  effects.inDoubt++;
  return pending.then(
    (response) => {
      const settled = ({ applied }: Outcome) => {
        if (applied !== 'unknown') effects.inDoubt--;
        effects.isPartial ||= applied === 'yes';
        return response;
      };
      const outcome = outcomeOf(request, response);
      return outcome instanceof Promise ? outcome.then(settled) : settled(outcome);
    },
    (error: unknown) => {
      if (error instanceof ConsulError && error.applied === 'no') effects.inDoubt--;
      throw error;
    },
  );
}

/**
 * @param mayBePartial a rejection is documented to cover only the agent that sent it
 * @throws ConsulError 502 instead of a failure that denies a change, if an earlier step may have made one
 */
export async function truthfully(
  request: PoolRequest,
  pending: Promise<Outcome>,
  mayBePartial = false,
): Promise<UpstreamResponse> {
  const { effects = { inDoubt: 0, isPartial: false } } = request;
  let outcome: Outcome;
  try {
    outcome = await pending;
  } catch (error) {
    const isDenial = error instanceof ConsulError && error.applied === 'no';
    throw isDenial && (effects.inDoubt > 0 || effects.isPartial) ? incomplete(request, error.message) : error;
  }
  const { response, applied, isTransient } = outcome;
  if (applied !== 'no' || settlesEarlierAttempts(response)) return response;
  const hidesChange = effects.isPartial && (isTransient || !mayBePartial);
  if (effects.inDoubt > 0 || hidesChange) throw incomplete(request, await unwrappedError(response));
  return response;
}

function incomplete({ kind }: PoolRequest, lastError: string): ConsulError {
  const detail = lastError.replace(` ${NOTHING_CHANGED}`, '');
  const text = `An agent may have received this request before it failed. ${unknownAdvice(kind)} Last error: ${detail}`;
  return new ConsulError('outcome-unknown', 502, text);
}
