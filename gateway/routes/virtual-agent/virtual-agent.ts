/** Presents all agents as one: finds how the operation table routes a `/v1/agent/*` request, and chooses the backend. */

import { ASSIGNED_NODE_HEADER } from '../../../shared/http/virtual-agent.ts';
import type { Routing } from '../../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { callerOf } from '../../http/headers.ts';
import { headerOf, textResponse, type UpstreamResponse } from '../../http/message.ts';
import { queryValue, splitTarget } from '../../http/target.ts';
import { internalRead, type PoolRequest } from '../../upstream/request.ts';
import { type AgentBackend, contextOf, type VirtualAgentOptions } from './agents.ts';
import { consulAgents } from './consul/consul-agents.ts';
import { leaderProxy } from './leader-proxy.ts';

/** @param name the value of `NODE_HEADER` */
export type VirtualAgent = (request: PoolRequest, name: string | undefined) => Promise<UpstreamResponse>;

/** Directs a request to the named agent, overriding routing. */
export const NODE_HEADER = 'x-proconsul-node';

const LEAVE_REFUSED = textResponse(
  403,
  'This gateway represents all agents and cannot determine which one should leave. Call the agent directly, or name it in the header X-Proconsul-Node.',
);

/** A streamed body cannot be sent a second time. */
const TOO_LARGE = textResponse(
  413,
  'The request body is too large for this gateway. Raise GATEWAY_BODY_LIMIT (-body-limit).',
);

export function createVirtualAgent(options: VirtualAgentOptions): VirtualAgent {
  const { dispatch, live, logger, poller, pool } = options;
  const context = contextOf(options);
  const [consul, proconsul] = [consulAgents(context), leaderProxy(context)];

  const call: VirtualAgent = async (request, name) => {
    const [routing, id] = routingOf(request.method, splitTarget(request.target).path ?? '');
    const agent = headerOf(request.headers, ASSIGNED_NODE_HEADER) === undefined ? name : undefined;
    if (agent !== undefined) return (await backend()).callNamed(request, routing, agent);
    if (routing === 'any-agent') return dispatch(request);
    if (routing === 'named-agent') return LEAVE_REFUSED;
    if (request.body.kind === 'stream') return TOO_LARGE;
    const response = await (await backend()).call(request, routing, id);
    if (response.status === 404 && id !== '' && request.method !== 'GET' && !isEndOfHold(request))
      logger.warn('no agent has this service or check', { id, client: callerOf(request) });
    return response;
  };

  /** @throws ConsulError unless an agent has responded, or does before the retry deadline */
  const backend = async (): Promise<AgentBackend> => {
    if (poller.backend().kind === 'unknown' && pool.nodes().every((node) => node.name === '')) {
      await live(internalRead('/v1/status/leader', []));
      await poller.refresh();
    }
    return poller.backend().kind === 'consul' ? consul : proconsul;
  };
  return call;
}

/** The gateway's own recheck, which follows the deregistration in an orderly shutdown. */
function isEndOfHold({ target }: PoolRequest): boolean {
  return queryValue(splitTarget(target).query, 'hold') === 'closed';
}

/** Longest first, because a path may lie among the IDs of a shorter one. */
const ROUTES = Object.values(OPERATIONS)
  .flatMap(({ method, route, routing }) =>
    routing === undefined
      ? []
      : { method, routing, start: route.replace('*', ''), hasId: route.endsWith('*') },
  )
  .sort((a, b) => b.start.length - a.start.length);

/**
 * @param path decoded, starting with `/v1/agent/`
 * @returns 'any-agent' for unknown endpoints, wrong methods and empty IDs, which every agent rejects
 */
export function routingOf(method: string, path: string): readonly [routing: Routing, id: string] {
  for (const entry of ROUTES) {
    const { length } = entry.start;
    const fits = entry.hasId ? path.length > length && path[length - 1] === '/' : path.length === length;
    if (fits && entry.method === method && path.startsWith(entry.start))
      return [entry.routing, path.slice(length)];
  }
  return ['any-agent', ''];
}
