/** Passes a request to the leader, through any agent that the gateway trusts, and finds the agents that it names. */

import { ConsulError } from '../../../shared/errors.ts';
import {
  agentKey,
  DIRECTION_STATUS,
  Direction,
  type GatewayView,
  UPGRADE_SERVERS,
  VIRTUAL_AGENT_LEVEL,
  VIRTUAL_HEADER,
} from '../../../shared/http/virtual-agent.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import { validationError } from '../../../shared/model/schema.ts';
import { hasToken } from '../../http/caller.ts';
import { derivedHeaders } from '../../http/headers.ts';
import { discard, jsonOf, textResponse, type UpstreamResponse } from '../../http/message.ts';
import type { RequestKind } from '../../http/request-kind.ts';
import { registrationKeys } from '../../upstream/idempotency.ts';
import type { Audience, PoolNode } from '../../upstream/node-pool.ts';
import { TOKEN_REJECTED } from '../../upstream/pool-poller.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import type { Context } from './agents.ts';

/** @param via the agent to send it to, instead of the leader */
export type ToLeader = (request: PoolRequest, view: GatewayView, via?: PoolNode) => Promise<UpstreamResponse>;

export const VIRTUAL_AGENT_AUDIENCE: Audience = { isConfidential: true, minLevel: VIRTUAL_AGENT_LEVEL };
const TRUSTED: Audience = { isConfidential: true, minLevel: 0 };

/** Transports cache the encoding of a header list by its identity, and most requests have nothing to add. */
const withEmptyView = derivedHeaders((headers) => [...headers, VIRTUAL_HEADER, '{}']);

export function leaderCalls(context: Context): ToLeader {
  const { live, pool, sendTo } = context;
  const withKey = registrationKeys(live, context);
  const send = withKey(live);
  const kinds = new WeakMap<RequestKind, RequestKind>();
  const kindFor = (given: RequestKind): RequestKind => {
    const kind = kinds.get(given) ?? { ...given, prefer: { kind: 'leader' }, minLevel: VIRTUAL_AGENT_LEVEL };
    kinds.set(given, kind);
    return kind;
  };
  return async (request, view, via) => {
    if (!pool.some((node) => pool.isIn(VIRTUAL_AGENT_AUDIENCE, node))) return unsupported(context);
    const json = JSON.stringify(view);
    const headers =
      json === '{}' ? withEmptyView(request.headers) : [...request.headers, VIRTUAL_HEADER, json];
    const marked = { ...request, headers, kind: kindFor(request.kind) };
    return via === undefined ? send(marked) : withKey((keyed) => sendTo(via, keyed))(marked);
  };
}

function unsupported({ poller }: Context): UpstreamResponse {
  return textResponse(
    503,
    `${poller.isTokenRejected() ? `No agent can be used: ${TOKEN_REJECTED}.` : UPGRADE_SERVERS} ${NOTHING_CHANGED}`,
  );
}

/**
 * The agents that the gateway uses, unless it uses all.
 *
 * @param needsAll omits them while a configured agent has never responded, because it may be the one that has the ID
 */
export function poolView({ poller, pool }: Context, needsAll = false): GatewayView {
  if (pool.excluded === undefined && poller.backend().kind !== 'hidden-pool') return {};
  const keys = pool.nodes().map(({ key, name }) => (name === '' ? key : agentKey(name)));
  return needsAll && keys.includes('') ? {} : { pool: keys.filter(Boolean) };
}

/** @throws ConsulError 502 */
export function directionIn(response: UpstreamResponse): Direction | undefined {
  if (response.status !== DIRECTION_STATUS) return undefined;
  const direction = jsonOf(response);
  // The schema has just been checked.
  if (validationError(Direction, direction) === undefined) return direction as Direction;
  discard(response);
  throw new ConsulError('refused', 502, `The leader's response could not be read. ${NOTHING_CHANGED}`, {
    applied: 'no',
  });
}

/** Undefined unless the agent is alive and in the pool. */
export function nodeNamed({ pool }: Context, name: string): PoolNode | undefined {
  const node = pool.byName(name) ?? pool.nodes().find(({ key }) => key === agentKey(name));
  return node?.isAlive ? node : undefined;
}

/** An agent may see a caller's token if it is a server or configured, or if the leader has named it for an instance of its own. */
export function isTrusted({ pool }: Context, node: PoolNode, request: PoolRequest): boolean {
  return pool.isIn(TRUSTED, node) || !hasToken(request);
}
