/** Confines a transport that can reach a whole private network to the cluster's agents. */

import { isLoopbackHost } from '../../shared/http/cross-origin.ts';
import { textResponse } from '../http/message.ts';
import { type PoolView, type Transport, UpstreamError } from './transport.ts';

/** `fetch` would resolve these, so that the request for `a/../b` would affect `b`. */
const NORMALIZED_PATH = /^[^?]*(?:\\|\/(?:\.|%2e){1,2}(?:[/?]|$))/i;
const UNSENDABLE = textResponse(
  400,
  'This gateway cannot forward a path with a backslash or a segment of dots.',
);

/**
 * Requests go only to the seeds and to the agents that are listed as alive. A failed agent stays listed for days, and
 * another program may have its address by then.
 */
export function agentsOnly(transport: Transport, seeds: readonly string[]): Transport {
  let pool: PoolView | undefined;
  const isOnLoopback = seeds.some(isLoopback);
  const isAgent = (url: string) => seeds.includes(url) || pool?.isAlive(url) === true;
  return {
    ...transport,
    usePool: (given) => {
      pool = given;
    },
    // Through a tunnel, the loopback address that an agent advertises belongs to the tunnel's machine.
    canReach: (url) => isOnLoopback || !isLoopback(url),
    send(url, request) {
      if (!isAgent(url)) return Promise.reject(new UpstreamError('not-sent', `${url} is not a live agent`));
      const isPlain = request.target.startsWith('/') && !NORMALIZED_PATH.test(request.target);
      return isPlain ? transport.send(url, request) : Promise.resolve(UNSENDABLE);
    },
  };
}

function isLoopback(url: string): boolean {
  return isLoopbackHost(new URL(url).hostname);
}
