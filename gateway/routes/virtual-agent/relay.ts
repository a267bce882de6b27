/** Reaches a floating service through another agent when this gateway cannot reach the assigned one. */

import { type Clock, until } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { RELAY_TIMEOUT_MS } from '../../../shared/floating/floating-timing.ts';
import { errorText, headerOf, type UpstreamResponse } from '../../http/message.ts';
import { canOwn, hostsFloating, type NodePool, type PoolNode } from '../../upstream/node-pool.ts';
import type { PoolPoller } from '../../upstream/pool-poller.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import type { SendToAgent } from './agents.ts';

interface RelayOptions {
  readonly pool: NodePool;
  readonly poller: Pick<PoolPoller, 'hasLeader'>;
  readonly sendTo: SendToAgent;
  readonly clock: Clock;
}

/** An agent waits up to 1 s for silent servers to revalidate a token. Waiting much longer would use up a short TTL. */
const DIRECT_TIMEOUT_MS = 1500;
/** The gateway may have lost more than one link, so it does not wait for one relay before it tries the next. */
const NEXT_RELAY_MS = 400;
const MAX_RELAYS = 3;

/**
 * Tells an agent to act on the floating service where it is, instead of taking it over.
 *
 * @param owner the agent that this gateway cannot reach
 */
export function relayed(request: PoolRequest, owner: PoolNode | undefined): PoolRequest {
  const name = encodeURIComponent(owner?.name.toWellFormed() || '-');
  return { ...request, headers: [...request.headers, 'X-Proconsul-Relay', name] };
}

/**
 * Sends a heartbeat or a recheck to a floating service's agent. Relays it through the leader if that agent does not respond, or has
 * lost contact with the leader, which may then have moved the check.
 *
 * @returns undefined if it was not delivered
 */
export async function deliverHeartbeat(
  options: RelayOptions,
  owner: PoolNode,
  request: PoolRequest,
): Promise<UpstreamResponse | undefined> {
  const { clock, poller, sendTo } = options;
  let direct: UpstreamResponse | undefined;
  try {
    if (canOwn(owner, clock.monotonicMs())) direct = await sendTo(owner, request, DIRECT_TIMEOUT_MS);
  } catch (error) {
    undelivered(error);
  }
  const isConclusive = direct !== undefined && headerOf(direct.headers, 'x-proconsul-isolated') === undefined;
  if (isConclusive || !poller.hasLeader()) return direct;
  return (await relay(options, owner, relayed(request, owner))) ?? direct;
}

async function relay(
  { clock, pool, sendTo }: RelayOptions,
  owner: PoolNode,
  request: PoolRequest,
): Promise<UpstreamResponse | undefined> {
  const { promise: delivered, resolve } = Promise.withResolvers<UpstreamResponse>();
  let isDelivered = false;
  const attempts: Promise<void>[] = [];
  for (const node of relaysFor(owner, pool, clock.monotonicMs())) {
    const attempt = sendTo(node, request, RELAY_TIMEOUT_MS)
      .catch(undelivered)
      .then(async (response) => {
        if (response === undefined) return;
        if (response.status >= 500 && !(await errorText(response)).includes('does not have associated TTL'))
          return;
        isDelivered = true;
        resolve(response);
      });
    attempts.push(attempt);
    await until(clock, NEXT_RELAY_MS, (happened) => {
      Promise.race([attempt, delivered]).then(happened, happened);
      return () => undefined;
    });
    if (isDelivered) break;
  }
  return Promise.race([delivered, Promise.all(attempts).then(() => undefined)]);
}

/** The leader, then a client agent, whose link is the least likely to have failed together with the leader's. */
function relaysFor(owner: PoolNode, pool: NodePool, nowMs: number): PoolNode[] {
  const rank = ({ circuit, isLeader }: PoolNode) =>
    (circuit.state === 'closed' && circuit.timeouts === 0 ? 0 : 2) + (isLeader ? 0 : 1);
  const able = pool.nodes().filter((node) => node !== owner && hostsFloating(node) && canOwn(node, nowMs));
  const ranked = able.sort((a, b) => rank(a) - rank(b));
  const client = ranked.filter(({ role }) => role === 'client').slice(0, 1);
  return [...new Set([...ranked.slice(0, 1), ...client, ...ranked])].slice(0, MAX_RELAYS);
}

function undelivered(error: unknown): undefined {
  if (!(error instanceof ConsulError)) throw error;
}
