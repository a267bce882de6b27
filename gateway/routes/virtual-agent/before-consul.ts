/**
 * The errors and warnings of a gateway in front of Consul. There every service and session belongs to one agent, and
 * only that agent can tell whether it has an ID.
 */

import { until } from '../../../shared/env.ts';
import { NO_AGENT } from '../../../shared/http/placement-headers.ts';
import { warningHeaders } from '../../../shared/http/warning-header.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import { textResponse, type UpstreamResponse } from '../../http/message.ts';
import type { NodePool, PoolNode } from '../../upstream/node-pool.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import { unreachableAgents } from './agents.ts';
import type { Context, IdCall } from './call.ts';
import { bodyValue, goField } from './json-members.ts';

export const ONLY_LISTED =
  'Only the agents in GATEWAY_NODES (-nodes) were asked. If another agent has this ID, deregister it there.';
const BOUND_SESSION =
  'The session depends on one Consul agent, which the gateway chose, and ends when that agent leaves or fails. Set Node to choose it.';
const REMEDY = `Retry later. If an agent is gone for good, remove it from GATEWAY_NODES (-nodes). ${NOTHING_CHANGED}`;
/** Short, because shutdown hooks may honour it. */
export const RETRY_AFTER = ['Retry-After', '2'];
/** They have to fit into a warning header. */
const MAX_NAMED = 5;
/** The names are masked rather than delay a response any longer. */
const AUTHORIZE_MS = 1000;

/** For a request whose ID may be on one of the named agents. */
export function undecidedText({ kind, id }: IdCall, names: string, isDenied: boolean): string {
  // A 403 would be final, although the caller's own instance with this ID may be on the missing agent.
  const denial = isDenied
    ? 'Another agent has denied this token access to the ID, so check that it has service:write. '
    : '';
  return `Could not determine the agent of ${kind} ${JSON.stringify(id)}, because these agents did not respond: ${names}. ${denial}${REMEDY}`;
}

export function alsoUnasked(names: string): string {
  return `These agents were not asked, and may also have this ID: ${names}`;
}

/** The response to a request for an agent that is down, or that may be one whose name the gateway has never learned. */
export function namedAgentUnreachable(pool: NodePool, name: string): UpstreamResponse | undefined {
  const known = pool.byName(name);
  const isMeant = (node: PoolNode) => node.name === (known?.name ?? '');
  if (name === NO_AGENT || !unreachableAgents(pool).some(isMeant)) return undefined;
  const subject = known ? 'Agent' : 'An agent that may be';
  return textResponse(503, `${subject} ${JSON.stringify(name)} does not respond. ${REMEDY}`, RETRY_AFTER);
}

/** For `session/create`. */
export function withSessionWarning({ body }: PoolRequest, response: UpstreamResponse): UpstreamResponse {
  if (response.status !== 200 || body.kind === 'stream') return response;
  if (body.kind === 'bytes' && goField(bodyValue(body.bytes), 'Node')) return response;
  return { ...response, headers: [...response.headers, ...warningHeaders([BOUND_SESSION])] };
}

/** Each agent with its URL, or `*` if the caller may not read its node. */
export async function namesFor({ clock, tokens }: Context, request: PoolRequest, nodes: readonly PoolNode[]) {
  const named = nodes.slice(0, MAX_NAMED);
  const wanted = named.map(({ name }) => ({ Resource: 'node', Access: 'read', Segment: name }));
  let isReadable: readonly boolean[] = [];
  await until(clock, AUTHORIZE_MS, (decided) => {
    void tokens
      .has(request, wanted)
      .then((granted) => {
        // Everything is granted until an agent has reported whether ACLs are enabled.
        if (tokens.aclsEnabled() !== undefined) isReadable = granted;
      })
      .then(decided, decided);
    return () => undefined;
  });
  const names = named.map(({ name, url }, i) => (!isReadable[i] ? '*' : name ? `${name} (${url})` : url));
  return names.join(', ') + (nodes.length > named.length ? ` and ${nodes.length - named.length} more` : '');
}
