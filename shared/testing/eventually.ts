/** Polling helpers with which tests wait for real sockets, files and processes, instead of fixed sleeps. */

/** Long enough that only a hang reaches it, even on a heavily loaded machine. */
export const HANG_MS = 120_000;
const MAX_POLL_INTERVAL_MS = 200;
/** A pause is this share of the time waited so far, so that a long wait takes little CPU time from the tested programs. */
const PAUSE_SHARE = 1 / 6;
const MAX_REST_MS = 500;

/** Thrown by a probe to stop polling when the condition can no longer become true. */
export class AbortPolling extends Error {}

/**
 * @param probe polled until it returns a value other than undefined or false; an exception counts as "not
 * yet"
 * @param description describes the condition; defaults to the probe's source text
 * @param minIntervalMs spaces out a probe that is expensive, such as one that starts a process
 * @returns the probe's value
 * @throws Error on timeout, with the last failure as its cause
 */
export async function eventually<T>(
  probe: () => T | Promise<T>,
  description = String(probe),
  minIntervalMs = 0,
): Promise<Exclude<T, undefined | false>> {
  const startMs = performance.now();
  let last: unknown;
  const waitedMs = () => performance.now() - startMs;
  while (waitedMs() < HANG_MS) {
    const probeStartMs = performance.now();
    try {
      const value = await probe();
      if (value !== undefined && value !== false) return value as Exclude<T, undefined | false>;
      last = undefined;
    } catch (error) {
      if (error instanceof AbortPolling) throw error;
      last = error;
    }
    const backoffMs = Math.min(waitedMs() * PAUSE_SHARE, MAX_POLL_INTERVAL_MS);
    // A slow probe, such as one that starts a process, runs for at most half of the time.
    const restMs = Math.min(performance.now() - probeStartMs, MAX_REST_MS);
    await new Promise((resolve) => setTimeout(resolve, Math.max(backoffMs, restMs, minIntervalMs)));
  }
  throw new Error(`condition not met within ${HANG_MS / 1000} s: ${description}`, { cause: last });
}

/** Retries the expectations until they pass. */
export async function eventuallyHolds(expectations: () => unknown): Promise<void> {
  await eventually(async () => {
    await expectations();
    return true;
  }, String(expectations));
}

/** Yields for `count` event-loop turns, so that pending socket I/O can complete. */
export async function turns(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await new Promise((resolve) => setImmediate(resolve));
}
