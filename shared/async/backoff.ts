/** The delay before a retry. Pure. */

export interface Backoff {
  /** The first delay. */
  readonly initialMs: number;
  /** The longest delay, before jitter. */
  readonly maxMs: number;
  /** The range of a random factor, which keeps clients from retrying in lockstep. Default: none. */
  readonly jitter?: readonly [from: number, to: number];
  /** The multiple of `initialMs` for a retry. Default: doubling. */
  readonly growth?: (retries: number) => number;
}

/**
 * @param retries earlier retries since the last success, ≥ 0
 * @param draw a random number, 0 ≤ draw < 1; only `jitter` uses it
 */
export function backoffMs(
  { initialMs, maxMs, jitter: [from, to] = [1, 1], growth }: Backoff,
  retries: number,
  draw = 0,
): number {
  return Math.min(maxMs, initialMs * (growth?.(retries) ?? 2 ** retries)) * (from + (to - from) * draw);
}
