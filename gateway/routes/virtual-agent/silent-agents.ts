/** Tells a broken link from an agent that holds a write during an election, which a timeout could not. */

import { repeat } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { NO_BODY, type UpstreamResponse } from '../../http/message.ts';
import type { Upstream } from '../../upstream/attempt.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import { UNKNOWN_ADVICE } from '../../upstream/retry.ts';
import { PING, UpstreamError, type UpstreamRequest } from '../../upstream/transport.ts';

export interface SilenceDetector {
  /** Pings the agent, and ejects it if it does not respond. */
  responds(node: PoolNode): Promise<boolean>;
  /**
   * Waits for an agent's response for as long as the agent responds to pings. Workers limit subrequests, and ping once.
   *
   * @throws ConsulError with an unknown outcome
   */
  unlessSilent(node: PoolNode, pending: Promise<UpstreamResponse>): Promise<UpstreamResponse>;
}

/** An agent that holds a request for this long is pinged. */
const HELD_MS = 300;
/** Allows for a Worker's distance and TLS handshake, so that an ordinary write costs it no ping. */
const HELD_ON_WORKERS_MS = 700;
/** Has the timeout of a heartbeat. */
const PING_REQUEST: UpstreamRequest = {
  ...PING,
  headers: [],
  body: NO_BODY,
  delivery: 'whole',
  isBlockingQuery: false,
  timeoutMs: 1500,
};

export function detectSilentAgents({ clock, pool, isLongRunning, transport }: Upstream): SilenceDetector {
  const pings = new Map<PoolNode, Promise<boolean>>();
  const ping = async (node: PoolNode): Promise<boolean> => {
    try {
      await transport.send(node.url, PING_REQUEST);
      return true;
    } catch (error) {
      if (!(error instanceof UpstreamError)) throw error;
      if (error.kind === 'over-limit' || error.kind === 'connection-limit') return true;
      pool.note(node, 'broken', clock.monotonicMs());
      return false;
    }
  };
  const responds = (node: PoolNode): Promise<boolean> => {
    if (!isLongRunning) return ping(node);
    const shared = pings.get(node) ?? ping(node).finally(() => pings.delete(node));
    pings.set(node, shared);
    return shared;
  };
  const unlessSilent: SilenceDetector['unlessSilent'] = (node, pending) =>
    new Promise((resolve, reject) => {
      const fail = (error: unknown) => {
        watch.cancel();
        reject(error);
      };
      const check = () => responds(node).then((isAlive) => isAlive || fail(stoppedResponding(node)), fail);
      const watch = isLongRunning
        ? repeat(clock, HELD_MS, check)
        : clock.setTimer(HELD_ON_WORKERS_MS, () => void check());
      pending.then((response) => {
        watch.cancel();
        resolve(response);
      }, fail);
    });
  return { responds, unlessSilent };
}

function stoppedResponding({ url }: PoolNode): ConsulError {
  return new ConsulError('timeout', 504, `${url} stopped responding. ${UNKNOWN_ADVICE}`);
}
