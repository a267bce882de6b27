/** The gateway's own errors and warnings about Consul's agents. */

import { until } from '../../../../shared/env.ts';
import {
  MAX_NAMED,
  namesText,
  RETRY_AFTER,
  subjectOf,
  unavailableText,
  undeterminedText,
} from '../../../../shared/http/virtual-agent.ts';
import { NOTHING_CHANGED } from '../../../../shared/http/write-outcome.ts';
import { AGENT_OPERATIONS } from '../../../../shared/model/api/agent-operations.ts';
import { absenceText, type Backend } from '../../../../shared/model/api/support.ts';
import { textResponse, type UpstreamResponse } from '../../../http/message.ts';
import type { PoolNode } from '../../../upstream/node-pool.ts';
import type { PoolRequest } from '../../../upstream/request.ts';
import type { Context, IdCall } from './call.ts';

export const ONLY_LISTED =
  'Only the agents in GATEWAY_NODES (-nodes) were asked. If another agent has this ID, deregister it there.';
/** The names are masked rather than delay a response any longer. */
const AUTHORIZE_MS = 1000;

export function undetermined(call: IdCall, limitError?: string): UpstreamResponse {
  return textResponse(
    503,
    limitError === undefined ? undeterminedText(subjectOf(call)) : `${limitError} ${NOTHING_CHANGED}`,
  );
}

/** The ID may be on one of these configured agents. */
export function undecided(call: IdCall, names: string, isDenied: boolean): UpstreamResponse {
  // A 403 would be final, although the caller's own instance with this ID may be on the missing agent.
  const denial = isDenied
    ? ' Another agent has denied this token access to the ID, so check that it has service:write.'
    : '';
  return configuredAgentDown(
    `Could not determine the agent of ${subjectOf(call)}, because these agents did not respond: ${names}.${denial}`,
  );
}

export function configuredAgentDown(problem: string): UpstreamResponse {
  const remedy = 'Retry later. If an agent is gone for good, remove it from GATEWAY_NODES (-nodes).';
  return textResponse(503, `${problem} ${remedy} ${NOTHING_CHANGED}`, RETRY_AFTER);
}

export function agentUnavailable(call: IdCall): UpstreamResponse {
  return textResponse(503, unavailableText(subjectOf(call)));
}

export function otherInstance(call: IdCall): UpstreamResponse {
  return textResponse(
    404,
    `There is no floating ${subjectOf(call)}. Another instance has its ID, and was not changed.`,
  );
}

export function lacksPatch(backend: Backend): string {
  return `${absenceText(backend, AGENT_OPERATIONS.agentServicePatch.origin)}. ${NOTHING_CHANGED}`;
}

export function alsoUnasked(names: string): string {
  return `These agents were not asked, and may also have this ID: ${names}`;
}

export function alsoUnreachable(names: string): string {
  return `These agents also have this ID, but are unreachable and have not confirmed the change: ${names}`;
}

/** Each agent with its URL, or `*` if the caller may not read its node. */
export async function maskedNames(
  { clock, tokens }: Context,
  request: PoolRequest,
  nodes: readonly Pick<PoolNode, 'name' | 'url'>[],
): Promise<string> {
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
  return namesText(names, nodes.length);
}
