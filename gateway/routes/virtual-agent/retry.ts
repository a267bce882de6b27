/** Retries a whole operation of the virtual agent, so that each attempt looks up the owner again. */

import { type Backoff, backoffMs } from '../../../shared/async/backoff.ts';
import { type Env, sleep } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { NOT_PLACED } from '../../../shared/model/floating.ts';
import type { UpstreamResponse } from '../../http/message.ts';
import { longestWaitMs, type PoolRequest } from '../../upstream/request.ts';
import { isFailure, isLeadershipLost, mayHaveApplied, unwrappedError } from '../../upstream/retry-rules.ts';

export interface OperationRetryOptions extends Env {
  readonly retryDeadlineMs: number;
}

interface RetryState {
  readonly isFirst: boolean;
  /** An earlier attempt may have been applied. */
  readonly mayBeReplay: boolean;
  /** The monotonic time at which retries end. */
  readonly deadlineMs: number;
}

const BACKOFF: Backoff = { initialMs: 100, maxMs: 800, jitter: [0.5, 1.5] };

/**
 * Retries if the attempt was definitely not applied, or if the request is idempotent or has an idempotency
 * key.
 *
 * @param isRepeatable a second application of the write changes nothing
 * @returns the last attempt's outcome, which `withTruthfulOutcome` corrects if an earlier one may have been applied
 */
export async function retryOperation(
  { clock, random, retryDeadlineMs }: OperationRetryOptions,
  request: PoolRequest,
  attempt: (state: RetryState) => Promise<UpstreamResponse>,
  isRepeatable = false,
): Promise<UpstreamResponse> {
  let deadlineMs = clock.monotonicMs() + retryDeadlineMs;
  const latestMs = deadlineMs + longestWaitMs(request.kind.blocking?.waitMs ?? 0);
  const hasKey = request.requestId !== undefined;
  let mayBeReplay = false;
  for (let retries = 0; ; retries++) {
    const startMs = clock.monotonicMs();
    const outcome = attempt({ isFirst: retries === 0, mayBeReplay, deadlineMs });
    try {
      const response = await outcome;
      if (request.kind.isRead || !isFailure(response)) return response;
      const text = await unwrappedError(response);
      // The service moved between the lookup and the commit. A key would only replay that refusal.
      const hasMoved = !hasKey && text.startsWith(NOT_PLACED);
      if (!hasMoved && !(await isLeadershipLost(response))) return response;
      if (!hasMoved && mayHaveApplied({ kind: 'answer', text })) {
        if (!hasKey && !isRepeatable) return response;
        mayBeReplay = true;
      }
    } catch (error) {
      if (!(error instanceof ConsulError)) throw error;
      if (error.applied !== 'no' && request.kind.replay !== 'always') {
        if (!hasKey && !isRepeatable) throw error;
        mayBeReplay = true;
      }
    }
    // The time that a blocking query has waited does not count.
    deadlineMs = Math.min(latestMs, deadlineMs + clock.monotonicMs() - startMs);
    if (clock.monotonicMs() >= deadlineMs || request.cancel.isCancelled) return outcome;
    await sleep(clock, backoffMs(BACKOFF, retries, random.next()));
  }
}
