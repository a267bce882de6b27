/** Lists Consul's agents, and asks one about an ID. */

import { ConsulError } from '../../../../shared/errors.ts';
import { derivedHeaders } from '../../../http/headers.ts';
import { errorText, isRecord, jsonOf, type UpstreamResponse, withoutHeaders } from '../../../http/message.ts';
import { AGENT_PARTS, type Scope, scopePairs } from '../../../http/scope.ts';
import type { NodePool, PoolNode } from '../../../upstream/node-pool.ts';
import { internalRead, type PoolRequest } from '../../../upstream/request.ts';
import { byName, LOCAL_TIMEOUT_MS, type SendToAgent } from '../agents.ts';
import { isFiltered } from '../fan-out.ts';

export type OwnedKind = 'service' | 'check';

/** Returns the usable agents, or all if none is usable. */
export function liveAgents(pool: NodePool, nowMs: number): readonly PoolNode[] {
  const usable = pool.usable(nowMs);
  return byName(usable.length > 0 ? usable : pool.nodes());
}

/** The configured agents whose last poll failed, except those that respond at another URL. */
export function unreachableAgents(pool: NodePool): readonly PoolNode[] {
  return byName([...pool.dead(), ...pool.nodes().filter(({ isAlive, name }) => !isAlive && name === '')]);
}

/** Content headers of the caller's request, which do not apply to an internal request. */
const CONTENT_HEADERS: ReadonlySet<string> = new Set([
  'accept',
  'accept-encoding',
  'content-type',
  'content-encoding',
]);
const withoutContent = derivedHeaders((headers) => withoutHeaders(headers, CONTENT_HEADERS));

interface Caller {
  readonly request: PoolRequest;
  readonly scope: Scope;
}

/** Builds a gateway-originated read that carries the caller's token, address, namespace and partition. */
export function readFor({ request: caller, scope }: Caller, path: string): PoolRequest {
  // Copy the token parameter verbatim.
  const token = /[?&](token=[^&]*)/.exec(caller.target)?.[1];
  const added = [token, ...scopePairs(scope, AGENT_PARTS)].filter(Boolean).join('&');
  const target = added === '' ? path : `${path}${path.includes('?') ? '&' : '?'}${added}`;
  return internalRead(target, withoutContent(caller.headers));
}

/** The service or check as the agent reports it. Null if it reports none; undefined if it is unreachable or fails. */
export async function agentEntry(...args: Parameters<typeof askAgent>): Promise<Entry | null | undefined> {
  const answer = await askAgent(...args);
  if (typeof answer !== 'string') return answer;
  return answer === 'limit' || answer === 'failed' ? undefined : null;
}

/**
 * - `denied`: the agent has the ID and hides it from the caller, or rejects the token.
 * - `filtered`: ACLs have removed a check from the agent's list. Unless `?filter` was applied first, it may be another one.
 * - `rejected`: the agent finds the request invalid.
 * - `limit`: a limit on connections or subrequests kept the gateway from asking.
 */
export type Answer = Entry | 'absent' | 'denied' | 'filtered' | 'rejected' | 'limit' | 'failed';
type Entry = Readonly<Record<string, unknown>>;

export async function askAgent(
  sendTo: SendToAgent,
  node: PoolNode,
  call: Caller & { readonly kind: OwnedKind; readonly id: string },
): Promise<Answer> {
  const { kind, id } = call;
  const dispatch = (path: string) => sendTo(node, readFor(call, path), LOCAL_TIMEOUT_MS);
  try {
    if (kind === 'service') {
      const response = await dispatch(`/v1/agent/service/${encodeURIComponent(id)}`);
      if (response.status !== 200) return answerOf(response);
      const service = jsonOf(response);
      return isRecord(service) ? service : 'failed';
    }
    const filtered = await dispatch(`/v1/agent/checks${checkFilter(id)}`);
    // An agent without filter support returns 500, so fall back to the full list.
    const listed = filtered.status === 500 ? await dispatch('/v1/agent/checks') : filtered;
    if (listed.status !== 200) return answerOf(listed);
    const checks = jsonOf(listed);
    const check = isRecord(checks) && Object.hasOwn(checks, id) ? checks[id] : null;
    if (isRecord(check)) return check;
    return isFiltered(listed) ? 'filtered' : 'absent';
  } catch (error) {
    if (error instanceof ConsulError) return error.code === 'rate-limited' ? 'limit' : 'failed';
    throw error;
  }
}

function answerOf({ status }: UpstreamResponse): Answer {
  if (status >= 429) return status === 429 ? 'limit' : 'failed';
  if (status === 404) return 'absent';
  return status === 403 ? 'denied' : 'rejected';
}

/** Whether the response reports an unknown service or check. Older versions of Consul use 500. */
export async function isUnknownId(response: UpstreamResponse): Promise<boolean> {
  if (response.status !== 500) return response.status === 404;
  return /does not have associated TTL|Unknown (service|check)|^ServiceID .* does not exist/.test(
    await errorText(response),
  );
}

/** The filter language cannot escape quotes, so an ID that fits neither quoting style gets no filter. */
function checkFilter(id: string): string {
  if (!id.includes('`')) return `?filter=${encodeURIComponent(`CheckID == \`${id}\``)}`;
  return /["\\\n]/.test(id) ? '' : `?filter=${encodeURIComponent(`CheckID == "${id}"`)}`;
}
