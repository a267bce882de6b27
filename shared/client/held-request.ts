/** Keeps a request open for a registered instance, so that the registry notices at once when the process dies. */

import { backoffMs } from '../async/backoff.ts';
import { pause } from '../env.ts';
import { type Calls, pathSegment } from './calls.ts';
import { IDLE_TIMEOUT_MS } from './changes.ts';
import { type Congestion, type Hold, isProxyErrorPage, isProxyFull } from './congestion.ts';
import { UNPOOLED_FETCHES } from './node-fetch.ts';
import { createBackoff } from './pacing.ts';
import { abortable, withTimeout } from './resource.ts';
import { failedWith, RequestError } from './transport.ts';

export interface HeldRequest {
  /** Ends the wait for the next attempt, because the instance has been registered again. */
  renew(): void;
  /** Reopens the request if the token has changed, because an expired one could not report a crash. */
  followToken(): void;
  close(): void;
}

/** The state that a client's registrations share. */
export interface Holder {
  readonly congestion: Congestion;
  /** The last result of the client's token function, if it has one. */
  readonly lastToken: () => string | undefined;
}

/** `dropped` means that the connection was closed before a response. */
type Outcome = 'ended' | 'failed' | 'dropped' | 'refused';

const MAX_BACKOFF_MS = 5000;
/** A request that lasts this long resets the backoff. */
const STABLE_MS = 1000;
/** The wait after a refusal, such as the 404 of Consul and of older releases. */
const REST = { initialMs: 300_000, maxMs: 300_000, jitter: [0.8, 1.2] } as const;
/** The wait after a dropped attempt. Prompt retries would take every connection that a full proxy gets back. */
const SPREAD = { initialMs: 60_000, maxMs: 60_000, jitter: [0.2, 1.8] } as const;
/** How long another request may wait beside a held one. Long enough for a distant TLS handshake. */
const MAX_PATIENCE_MS = 1000;

/** A quarter of Bun's default limit on concurrent requests. */
const MAX_HELD_ON_BUN = 64;

let heldCount = 0;

/**
 * Whether a held request is known to leave connections for other requests. Browsers and Workers have six, and a
 * custom `fetch` may have a pool of any size.
 */
export function hasSpareConnection(custom: typeof fetch | undefined): boolean {
  const versions = globalThis.process?.versions;
  if (versions?.node === undefined || globalThis.navigator?.userAgent === 'Cloudflare-Workers') return false;
  if (versions.bun !== undefined && heldCount >= MAX_HELD_ON_BUN) return false;
  return custom === undefined || UNPOOLED_FETCHES.has(custom);
}

/**
 * Reports no errors: heartbeats report the same ones, and without a held request the TTL still applies.
 *
 * @param heartbeatMs the timeout of a heartbeat, before which the request gives way
 */
export function holdRequest(
  calls: Calls,
  id: string,
  { congestion, lastToken }: Holder,
  heartbeatMs: number,
): HeldRequest {
  const { clock, random } = calls.env;
  const closing = new AbortController();
  const backoff = createBackoff(calls.env, { maxMs: MAX_BACKOFF_MS, ...calls.defaults.backoff });
  const patienceMs = Math.min(MAX_PATIENCE_MS, heartbeatMs / 2);
  let renewal = new AbortController();
  let latest: Hold | undefined;
  let previous: Outcome | undefined;
  let token = lastToken();

  async function attempt(): Promise<Outcome> {
    const released = new AbortController();
    const hold: Hold = { patienceMs, isOpen: false, release: () => released.abort() };
    latest = hold;
    token = lastToken();
    congestion.holds.add(hold);
    const signal = AbortSignal.any([closing.signal, released.signal]);
    try {
      await withTimeout(clock, IDLE_TIMEOUT_MS, signal, async (signal, idle) => {
        const path = `/v1/agent/service/hold/${pathSegment(id)}`;
        const reader = (await calls.stream({ path, options: { signal } })).getReader();
        hold.isOpen = true;
        try {
          while (!(await abortable(reader.read(), signal)).done) idle.restart();
        } finally {
          // Cancelling rejects only if the stream has already failed.
          reader.cancel().catch(() => undefined);
        }
      });
      return 'ended';
    } catch (error) {
      if (isRefusal(error)) return 'refused';
      return !hold.isOpen && isProxyFull(error) ? 'dropped' : 'failed';
    } finally {
      hold.isOpen = false;
      congestion.holds.delete(hold);
    }
  }

  function delayMsAfter(outcome: Outcome, lastedMs: number): number {
    if (lastedMs >= STABLE_MS) backoff.reset();
    if (outcome === 'refused') return backoffMs(REST, 0, random.next());
    // A server that shuts down ends the request, and then closes the connection.
    if (outcome === 'dropped' && previous !== 'ended') return backoffMs(SPREAD, 0, random.next());
    // After the maximum age, a crash before the next request would go unnoticed.
    return outcome === 'ended' && lastedMs >= STABLE_MS ? 0 : backoff.nextDelayMs();
  }

  void (async () => {
    heldCount++;
    while (!closing.signal.aborted) {
      if (congestion.pauseMs > 0) {
        await pause(clock, Math.ceil(congestion.pauseMs), closing.signal, false);
        continue;
      }
      renewal = new AbortController();
      const startedMs = clock.monotonicMs();
      const outcome = await attempt();
      const delayMs = delayMsAfter(outcome, clock.monotonicMs() - startedMs);
      previous = outcome;
      await pause(clock, delayMs, AbortSignal.any([closing.signal, renewal.signal]), false);
    }
    heldCount--;
  })();

  return {
    renew: () => renewal.abort(),
    followToken() {
      if (token === lastToken()) return;
      if (latest?.isOpen) latest.release();
      else renewal.abort();
    },
    close: () => closing.abort(),
  };
}

/** Includes a full proxy and a rate limit, where retries would compete with heartbeats. */
function isRefusal(error: unknown): boolean {
  const isRefused = failedWith(error, 'refused', 'rate-limit', 'connection-limit');
  return (isRefused && error instanceof RequestError) || isProxyErrorPage(error);
}
