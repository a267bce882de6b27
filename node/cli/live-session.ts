/** A session that is renewed in the background while a command runs. */

import { type Clock, pause } from '../../shared/env.ts';
import type { ApiClient } from '../cli-runtime/api-client.ts';

const TTL_MS = 15_000;
const RETRY_MS = 1000;

export interface LiveSession {
  readonly id: string;
  /** Stops renewing and destroys the session. Never throws, since an abandoned session expires. */
  readonly end: () => Promise<void>;
}

/** @throws RequestError */
export async function openSession(
  { session }: ApiClient,
  name: string,
  behavior: 'release' | 'delete',
  clock: Clock,
): Promise<LiveSession> {
  const id = await session.create({ Name: name, TTL: `${TTL_MS / 1000}s`, Behavior: behavior });
  const ended = new AbortController();
  const { signal } = ended;
  // Stops when aborted or when the session is gone. Callers detect the latter by losing their locks.
  const renew = async () => {
    for (let waitMs = TTL_MS / 2; ;) {
      await pause(clock, waitMs, signal);
      if (signal.aborted) return;
      try {
        if ((await session.renew(id, { signal })) === undefined) return;
        waitMs = TTL_MS / 2;
      } catch {
        // The failure may be transient, and the TTL leaves time for several retries.
        waitMs = RETRY_MS;
      }
    }
  };
  const renewing = renew();
  return {
    id,
    async end() {
      ended.abort();
      await renewing;
      await session.destroy(id).catch(() => undefined);
    },
  };
}
