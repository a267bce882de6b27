/** Reaches a floating service through another agent when this gateway cannot reach the assigned one. */

import { ConsulError } from '../../../shared/errors.ts';
import { derivedHeaders } from '../../http/headers.ts';
import { errorText, type UpstreamResponse } from '../../http/message.ts';
import { canOwn, type NodePool, type PoolNode } from '../../upstream/node-pool.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import type { SendToAgent } from './agents.ts';

/** An agent applies a heartbeat in memory. Waiting longer for it would use up a short TTL. */
export const HEARTBEAT_TIMEOUT_MS = 1000;
/** The leader waits 2 s for the assigned agent. */
const RELAY_TIMEOUT_MS = 2500;
const MAX_RELAYS = 2;

const withRelayHeader = derivedHeaders((headers) => [...headers, 'X-Proconsul-Relay', '1']);

/** Tells an agent to act on the floating service where it is, instead of taking it over. */
export function relayed(request: PoolRequest): PoolRequest {
  return { ...request, headers: withRelayHeader(request.headers) };
}

/**
 * Sends a heartbeat to the leader, or to any other agent, which passes it on to the assigned agent.
 *
 * @returns undefined if it was not delivered
 */
export async function relayHeartbeat(
  { pool, sendTo }: { readonly pool: NodePool; readonly sendTo: SendToAgent },
  owner: PoolNode,
  request: PoolRequest,
  nowMs: number,
): Promise<UpstreamResponse | undefined> {
  const rank = ({ circuit, isLeader, role }: PoolNode) =>
    (circuit.state === 'closed' && circuit.timeouts === 0 ? 0 : 3) +
    (isLeader ? 0 : role === 'server' ? 1 : 2);
  const relays = pool.nodes().filter((node) => node !== owner && node.canRelay && canOwn(node, nowMs));
  for (const node of relays.sort((a, b) => rank(a) - rank(b)).slice(0, MAX_RELAYS)) {
    try {
      const response = await sendTo(node, relayed(request), RELAY_TIMEOUT_MS);
      if (response.status < 500 || (await errorText(response)).includes('does not have associated TTL'))
        return response;
    } catch (error) {
      if (!(error instanceof ConsulError)) throw error;
    }
  }
  return undefined;
}
