/** Single agents behind the virtual one: which there are, and how one of them is asked. */

import { ConsulError } from '../../../shared/errors.ts';
import { isRecord, jsonOf, type UpstreamResponse, withoutHeaders } from '../../http/message.ts';
import type { NodePool, PoolNode } from '../../upstream/node-pool.ts';
import { type Dispatch, internalRead, kindOf, type PoolRequest } from '../../upstream/request.ts';

export type OwnedKind = 'service' | 'check';

/**
 * Sends to one agent and no other.
 *
 * @param limitMs how long a read that doesn't block may take to its first byte; the setting when absent
 * @throws ConsulError; `applied` is 'no' when the agent was certainly not reached
 */
export type SendToAgent = (
  node: PoolNode,
  request: PoolRequest,
  limitMs?: number,
) => Promise<UpstreamResponse>;

/** What an agent answers from its own memory is there at once; one that takes longer is not well. */
export const LOCAL_TIMEOUT_MS = 2000;

export function sendingTo(dispatch: Dispatch): SendToAgent {
  return ({ url }, request, limitMs) => {
    const { kind } = request;
    const prefer = { kind: 'only', url } as const;
    const own = { ...kind, prefer, isShareable: false, maxStaleMs: undefined };
    return dispatch({ ...request, kind: own, retryForMs: 0, limitMs: kind.isRead ? limitMs : undefined });
  };
}

/** Usable agents by name, so that merges go the same way everywhere; all of them when none seems usable. */
export function liveAgents(pool: NodePool, nowMs: number): readonly PoolNode[] {
  const usable = pool.usable(nowMs);
  return usable.length > 0 ? byName(usable) : allAgents(pool);
}

export function allAgents(pool: NodePool): readonly PoolNode[] {
  return byName(pool.nodes());
}

function byName(nodes: readonly PoolNode[]): readonly PoolNode[] {
  return nodes.toSorted((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1));
}

export function nameOf(node: PoolNode): string {
  return node.name === '' ? node.url : node.name;
}

/** What a request says of its body and of the answer that it wants. */
const OWN: ReadonlySet<string> = new Set(['accept', 'accept-encoding', 'content-type', 'content-encoding']);

/** A request of the gateway's own: only the caller's token and address travel with it. */
export function internalRequest(
  caller: PoolRequest,
  method: 'GET' | 'PUT',
  path: string,
  body?: unknown,
): PoolRequest {
  // The token as it stands in the caller's query.
  const token = /[?&](token=[^&]*)/.exec(caller.target)?.[1];
  const target = token === undefined ? path : `${path}${path.includes('?') ? '&' : '?'}${token}`;
  const query = internalRead(target, withoutHeaders(caller.headers, OWN));
  if (method === 'GET') return query;
  const bytes = new TextEncoder().encode(JSON.stringify(body));
  return {
    ...query,
    method,
    body: { kind: 'bytes', bytes, isChunked: false },
    kind: kindOf(method, target),
  };
}

/** Whether the agent itself says that it has the service or check; one that can't be reached doesn't. */
export async function agentHas(
  sendTo: SendToAgent,
  node: PoolNode,
  kind: OwnedKind,
  id: string,
  caller: PoolRequest,
): Promise<boolean> {
  const dispatch = (path: string) => sendTo(node, internalRequest(caller, 'GET', path), LOCAL_TIMEOUT_MS);
  try {
    if (kind === 'service')
      return (await dispatch(`/v1/agent/service/${encodeURIComponent(id)}`)).status === 200;
    const filtered = await dispatch(`/v1/agent/checks${checkFilter(id)}`);
    // An agent that can't filter says 500; its whole list tells as well.
    const listed = filtered.status === 500 ? await dispatch('/v1/agent/checks') : filtered;
    const checks = listed.status === 200 ? jsonOf(listed) : undefined;
    return isRecord(checks) && Object.hasOwn(checks, id);
  } catch (error) {
    if (error instanceof ConsulError) return false;
    throw error;
  }
}

/** The filter language has no escape for its quotes; an ID with both kinds is looked for in the whole list. */
function checkFilter(id: string): string {
  if (!id.includes('`')) return `?filter=${encodeURIComponent(`CheckID == \`${id}\``)}`;
  return /["\\\n]/.test(id) ? '' : `?filter=${encodeURIComponent(`CheckID == "${id}"`)}`;
}
