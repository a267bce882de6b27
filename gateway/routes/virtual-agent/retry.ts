/** Retries a whole operation of the virtual agent, so that each attempt looks the ID up again. */

import { type Backoff, backoffMs } from '../../../shared/async/backoff.ts';
import { sleep } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { longestWaitMs, type PoolRequest } from '../../upstream/request.ts';
import type { Context } from './agents.ts';
import type { Outcome } from './outcome.ts';

const BACKOFF: Backoff = { initialMs: 100, maxMs: 800, jitter: [0.5, 1.5] };

/** Retries if the attempt was definitely not applied, or if the request is idempotent. */
export async function retrying(
  { clock, random, settings }: Pick<Context, 'clock' | 'random' | 'settings'>,
  request: PoolRequest,
  tryOnce: () => Promise<Outcome>,
): Promise<Outcome> {
  let deadlineMs = clock.monotonicMs() + settings.retryDeadlineMs;
  const latestMs = deadlineMs + longestWaitMs(request.kind.blocking?.waitMs ?? 0);
  for (let retries = 0; ; retries++) {
    const startMs = clock.monotonicMs();
    const pending = tryOnce();
    let isInDoubt: boolean;
    try {
      const outcome = await pending;
      if (!outcome.isTransient) return outcome;
      isInDoubt = outcome.applied !== 'no';
    } catch (error) {
      if (!(error instanceof ConsulError)) throw error;
      isInDoubt = error.applied !== 'no';
    }
    if (isInDoubt && request.kind.replay !== 'always') return pending;
    // The time that a blocking query has waited does not count.
    deadlineMs = Math.min(latestMs, deadlineMs + clock.monotonicMs() - startMs);
    if (clock.monotonicMs() >= deadlineMs || request.cancel.isCancelled) return pending;
    await sleep(clock, backoffMs(BACKOFF, retries, random.next()));
  }
}
