/** Computes the delay and index of a watch's next request. */

export interface Pace {
  /** 0 sends a non-blocking request. */
  readonly index: number;
  /** The number of consecutive failures. */
  readonly failures: number;
}

export type Outcome =
  /** `index` is undefined where the endpoint does not block. */
  | { readonly kind: 'answer'; readonly index: number | undefined; readonly length: number }
  | { readonly kind: 'failure' };

export interface Step {
  readonly pace: Pace;
  readonly delayMs: number;
}

export const START: Pace = { index: 0, failures: 0 };

/**
 * The minimum delay between requests, which limits the render rate. Larger responses add to it
 * proportionally.
 */
const GAP_MS = 250;
const CHARACTERS_PER_MS = 500;
/** Polling interval when a blocking query is not possible. */
export const POLL_MS = 10_000;
const FIRST_RETRY_MS = 1000;
const MAX_RETRY_MS = 30_000;

/**
 * Resets an index that goes backwards (a restored snapshot, another cluster). Failures back off exponentially
 * from 1 s to 30 s, with jitter of up to half the delay so that browsers do not retry in lockstep.
 *
 * @param random 0 ≤ random < 1
 * @param everyMs polling interval for non-blocking endpoints; also caps the backoff
 */
export function nextStep(pace: Pace, outcome: Outcome, random: number, everyMs?: number): Step {
  if (outcome.kind === 'failure') {
    const fullMs = Math.min(everyMs ?? MAX_RETRY_MS, FIRST_RETRY_MS * 2 ** Math.min(pace.failures, 10));
    return { pace: { index: 0, failures: pace.failures + 1 }, delayMs: fullMs * (1 - random / 2) };
  }
  const { index } = outcome;
  if (index === undefined) return { pace: START, delayMs: everyMs ?? POLL_MS };
  const delayMs = GAP_MS + outcome.length / CHARACTERS_PER_MS;
  return { pace: { index: index < pace.index ? 0 : index, failures: 0 }, delayMs };
}
