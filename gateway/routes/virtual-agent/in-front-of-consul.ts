/** What the proxy adds in front of Consul, where every service and session belongs to one agent. */

import { NO_AGENT } from '../../../shared/http/placement-headers.ts';
import { warningHeaders } from '../../../shared/http/warning-header.ts';
import { durationRefusal } from '../../../shared/instances/mistakes.ts';
import { textResponse, type UpstreamResponse } from '../../http/message.ts';
import { splitTarget } from '../../http/target.ts';
import type { NodePool, PoolNode } from '../../upstream/node-pool.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import { unreachableAgents } from './agents.ts';
import { bodyValue, goField } from './json-members.ts';
import { configuredAgentDown } from './messages.ts';
import { checkOutline, outlineOf } from './registration-body.ts';
import { routingOf } from './virtual-agent.ts';

const BOUND_SESSION =
  'The session depends on one Consul agent, which the gateway chose, and ends when that agent leaves or fails. Set Node to choose it.';

/** The response to a request for an agent that is down, or that may be one whose name the gateway has never learned. */
export function namedAgentUnreachable(pool: NodePool, name: string): UpstreamResponse | undefined {
  const known = pool.byName(name);
  const isMeant = (node: PoolNode) => node.name === (known?.name ?? '');
  if (name === NO_AGENT || !unreachableAgents(pool).some(isMeant)) return undefined;
  const subject = known ? 'Agent' : 'An agent that may be';
  return configuredAgentDown(`${subject} ${JSON.stringify(name)} does not respond.`);
}

/** Refuses the registration of a check that can never pass, as Proconsul's agents do. */
export function hastyCheckRefusal({ method, target, body }: PoolRequest): UpstreamResponse | undefined {
  const [routing] = routingOf(method, splitTarget(target).path ?? '');
  if (body.kind !== 'bytes' || !routing.startsWith('register-')) return undefined;
  const given = bodyValue(body.bytes);
  const refusal = durationRefusal(
    routing === 'register-check' ? { Check: checkOutline(given) } : outlineOf(given),
  );
  return refusal === undefined ? undefined : textResponse(400, refusal);
}

/** For `session/create`. */
export function withSessionWarning({ body }: PoolRequest, response: UpstreamResponse): UpstreamResponse {
  if (response.status !== 200 || body.kind === 'stream') return response;
  if (body.kind === 'bytes' && goField(bodyValue(body.bytes), 'Node')) return response;
  return { ...response, headers: [...response.headers, ...warningHeaders([BOUND_SESSION])] };
}
