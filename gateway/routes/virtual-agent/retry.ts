/** Retries a whole operation of the virtual agent, so that each attempt looks the ID up again. */

import { type Backoff, backoffMs } from '../../../shared/async/backoff.ts';
import { sleep } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { longestWaitMs } from '../../upstream/request.ts';
import type { Context, IdCall } from './call.ts';
import type { Outcome } from './outcome.ts';

export interface RetryState {
  readonly isFirst: boolean;
  /** An earlier attempt may have been applied. */
  readonly mayBeReplay: boolean;
  /** The monotonic time at which retries end. */
  readonly deadlineMs: number;
}

const BACKOFF: Backoff = { initialMs: 100, maxMs: 800, jitter: [0.5, 1.5] };

/** Retries if the attempt was definitely not applied, or if the request is idempotent or has an idempotency key. */
export async function retrying(
  { clock, random, settings }: Pick<Context, 'clock' | 'random' | 'settings'>,
  { request, isRepeatable }: Pick<IdCall, 'request' | 'isRepeatable'>,
  tryOnce: (state: RetryState) => Promise<Outcome>,
): Promise<Outcome> {
  let deadlineMs = clock.monotonicMs() + settings.retryDeadlineMs;
  const latestMs = deadlineMs + longestWaitMs(request.kind.blocking?.waitMs ?? 0);
  const mayRepeat = request.requestId !== undefined || isRepeatable;
  let mayBeReplay = false;
  for (let retries = 0; ; retries++) {
    const startMs = clock.monotonicMs();
    const pending = tryOnce({ isFirst: retries === 0, mayBeReplay, deadlineMs });
    let isInDoubt: boolean;
    try {
      const outcome = await pending;
      if (!outcome.isTransient) return outcome;
      isInDoubt = outcome.applied !== 'no';
    } catch (error) {
      if (!(error instanceof ConsulError)) throw error;
      isInDoubt = error.applied !== 'no' && request.kind.replay !== 'always';
    }
    if (isInDoubt && !mayRepeat) return pending;
    mayBeReplay ||= isInDoubt;
    // The time that a blocking query has waited does not count.
    deadlineMs = Math.min(latestMs, deadlineMs + clock.monotonicMs() - startMs);
    if (clock.monotonicMs() >= deadlineMs || request.cancel.isCancelled) return pending;
    await sleep(clock, backoffMs(BACKOFF, retries, random.next()));
  }
}
