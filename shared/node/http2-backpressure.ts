/**
 * Holds back HTTP/2 responses while their connection cannot take them. nghttp2 closes a connection with 5,000 unsent
 * frames, which one change can cause by ending all blocking queries of a client on a slow link.
 */

import type { Http2Session, Http2Stream } from 'node:http2';
import { realEnv } from '../env.ts';
import { responseMemory } from '../http/response-memory.ts';

const MAX_UNSENT_FRAMES = 1000;
/** Node.js has no event for a queue that has drained. */
const POLL_MS = 10;

/** At most one entry per open stream. */
const held = new WeakMap<Http2Session, Set<() => void>>();

/**
 * @param body counts as `bytes` in `responseMemory` while the response is held back
 * @returns undefined if the response may be sent now. A promise also resolves if the stream closes.
 */
export function untilSendable(
  stream: Http2Stream,
  body: object = stream,
  bytes = 0,
): Promise<void> | undefined {
  const { session } = stream;
  if (session === undefined || (!held.has(session) && roomOf(session) > 0)) return undefined;
  const waiting = held.get(session) ?? startHolding(session);
  responseMemory.hold(body, bytes);
  return new Promise((resolve) => {
    const release = (): void => {
      stream.off('close', release);
      waiting.delete(release);
      responseMemory.release(body);
      resolve();
    };
    waiting.add(release);
    stream.on('close', release);
  });
}

function startHolding(session: Http2Session): Set<() => void> {
  const waiting = new Set<() => void>();
  const release = (): void => {
    for (const releaseOne of waiting.values().take(roomOf(session))) releaseOne();
    if (waiting.size > 0) realEnv.clock.setTimer(POLL_MS, release);
    else held.delete(session);
  };
  held.set(session, waiting);
  realEnv.clock.setTimer(POLL_MS, release);
  return waiting;
}

function roomOf(session: Http2Session): number {
  return Math.max(0, MAX_UNSENT_FRAMES - (session.state.outboundQueueSize ?? 0));
}
