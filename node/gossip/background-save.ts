/** Keeps a file current without making the caller wait for the disk. */

import type { Clock, Timer } from '../../shared/env.ts';

const RETRY_MS = 1000;

export interface BackgroundSave {
  request(): void;
  /** Waits for the requested writes, and gives a failed one a last attempt. */
  close(): Promise<void>;
}

/**
 * @param write saves the latest content; never runs concurrently, and is repeated until it succeeds
 * @param onFailure receives the first error of each outage
 */
export function backgroundSave(
  clock: Clock,
  write: () => Promise<void>,
  onFailure: (error: unknown) => void,
): BackgroundSave {
  let written = Promise.resolve();
  let retry: Timer | undefined;
  let isQueued = false;
  let isFailing = false;
  const run = async () => {
    isQueued = false;
    retry?.cancel();
    try {
      await write();
      isFailing = false;
    } catch (error) {
      if (!isFailing) onFailure(error);
      isFailing = true;
      retry = clock.setTimer(RETRY_MS, request);
    }
  };
  const request = () => {
    if (!isQueued) written = written.then(run);
    isQueued = true;
  };
  return {
    request,
    async close() {
      if (isFailing) request();
      await written;
      retry?.cancel();
    },
  };
}
