/** Tells a broken link from an agent that holds a write during an election, which a timeout could not. */

import { repeat } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { NO_BODY, type UpstreamResponse } from '../../http/message.ts';
import type { Upstream } from '../../upstream/attempt.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import { UNKNOWN_ADVICE } from '../../upstream/retry.ts';
import { PING, UpstreamError, type UpstreamRequest } from '../../upstream/transport.ts';

/**
 * Waits for an agent's response for as long as the agent responds to pings.
 *
 * @throws ConsulError with an unknown outcome, after which the agent is ejected
 */
export type UnlessSilent = (node: PoolNode, pending: Promise<UpstreamResponse>) => Promise<UpstreamResponse>;

/** An agent that holds a request for this long is pinged. */
const HELD_MS = 300;
/** Has the timeout of a heartbeat. */
const PING_REQUEST: UpstreamRequest = {
  ...PING,
  headers: [],
  body: NO_BODY,
  delivery: 'whole',
  isBlockingQuery: false,
  timeoutMs: 1500,
};

/** Disabled on Workers, which limit subrequests. */
export function detectSilentAgents({ clock, pool, isLongRunning, transport }: Upstream): UnlessSilent {
  if (!isLongRunning) return (_, pending) => pending;
  const pings = new Map<PoolNode, Promise<boolean>>();
  const ping = async (node: PoolNode): Promise<boolean> => {
    try {
      await transport.send(node.url, PING_REQUEST);
      return true;
    } catch (error) {
      if (!(error instanceof UpstreamError)) throw error;
      pool.note(node, 'broken', clock.monotonicMs());
      return false;
    }
  };
  const responds = (node: PoolNode): Promise<boolean> => {
    const shared = pings.get(node) ?? ping(node).finally(() => pings.delete(node));
    pings.set(node, shared);
    return shared;
  };
  return (node, pending) =>
    new Promise((resolve, reject) => {
      const fail = (error: unknown) => {
        watch.cancel();
        reject(error);
      };
      const watch = repeat(clock, HELD_MS, () =>
        responds(node).then((isAlive) => isAlive || fail(stoppedResponding(node)), fail),
      );
      pending.then((response) => {
        watch.cancel();
        resolve(response);
      }, fail);
    });
}

function stoppedResponding({ url }: PoolNode): ConsulError {
  return new ConsulError('timeout', 504, `${url} stopped responding. ${UNKNOWN_ADVICE}`);
}
