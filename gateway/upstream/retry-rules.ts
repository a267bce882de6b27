/**
 * Classifies failed attempts by error kind and agent message, following the table in
 * `docs/gateway/routing.md`.
 */

import { isInterrupted, isNotApplied, unwrapped } from '../../shared/http/write-outcome.ts';
import { errorText, type UpstreamResponse } from '../http/message.ts';
import type { Replay } from '../http/request-kind.ts';
import type { UpstreamErrorKind } from './transport.ts';

export type Failure =
  | { readonly kind: UpstreamErrorKind }
  /** A possibly transient error response, with its message. */
  | { readonly kind: 'answer'; readonly text: string };

/**
 * - `answer`: return the agent's response or a gateway error to the caller.
 * - `elsewhere`: retry on another agent immediately.
 * - `later`: there is no leader; refresh the pool, back off and retry.
 */
export type Verdict = 'answer' | 'elsewhere' | 'later';

/** Whether the status can indicate a transient agent error. */
export function isFailure({ status }: UpstreamResponse): boolean {
  return status === 500 || status === 503;
}

export function verdictOf(failure: Failure, replay: Replay): Verdict {
  const isIdempotent = replay === 'always' || replay === 'once';
  switch (failure.kind) {
    case 'abandoned':
      // Only retryable requests are aborted when the leader changes. The retry loop handles disconnected callers.
      return isIdempotent ? 'elsewhere' : 'answer';
    case 'over-limit':
      return 'answer';
    case 'not-sent':
    case 'connection-limit':
      return replay === 'never' ? 'answer' : 'elsewhere';
    case 'broken':
    case 'timeout':
      return isIdempotent ? 'elsewhere' : 'answer';
    case 'answer':
      if (isNotApplied(failure.text)) return replay === 'never' ? 'answer' : 'later';
      return isInterrupted(failure.text) && isIdempotent ? 'later' : 'answer';
  }
}

/** Whether the response reports a missing or changing leader. */
export async function isLeadershipLost(response: UpstreamResponse): Promise<boolean> {
  if (!isFailure(response)) return false;
  const text = await unwrappedError(response);
  return isNotApplied(text) || isInterrupted(text);
}

/** Whether something may have been applied although the attempt failed. */
export function mayHaveApplied(failure: Failure): boolean {
  if (failure.kind === 'answer') return isInterrupted(failure.text);
  return failure.kind !== 'not-sent' && failure.kind !== 'over-limit' && failure.kind !== 'connection-limit';
}

/**
 * Whether the response to a retry also holds for earlier attempts, whose responses were lost. Any other error may be
 * new: a write can even remove its own permission.
 */
export function settlesEarlierAttempts({ status }: UpstreamResponse): boolean {
  return status < 400 || status === 404 || status === 409;
}

/** Returns the error message without its wrapping prefixes. */
export async function unwrappedError(response: UpstreamResponse): Promise<string> {
  return unwrapped(await errorText(response));
}
