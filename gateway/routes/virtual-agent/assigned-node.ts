/** Limits a request with `X-Proconsul-Assigned-Node` to one instance among those that share its ID. */

import { ASSIGNED_NODE_HEADER } from '../../../shared/http/placement-headers.ts';
import { headerOf, textResponse } from '../../http/message.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import type { FindOwner } from './owner-lookup.ts';

/** Percent-encoded, in lower case. */
export function assignedNodeOf({ headers }: PoolRequest): string | undefined {
  return headerOf(headers, ASSIGNED_NODE_HEADER)?.toLowerCase();
}

/** Finds only the floating service's current agent, or the named one if no placement is known. */
export function limitedToAssigned(find: FindOwner): FindOwner {
  return async (query) => {
    const name = assignedNodeOf(query.caller);
    if (name === undefined) return find(query);
    const found = await find({ ...query, needsLeader: true, isExhaustive: true });
    const isFloating = found.assignedAgentState !== undefined;
    const isMeant = (node: PoolNode) =>
      isFloating
        ? node === found.assigned
        : encodeURIComponent(node.name.toWellFormed()).toLowerCase() === name;
    const limited = { ...found, agents: found.agents.filter(isMeant), deadNodes: [], isLimited: true };
    if (isFloating || limited.agents.length > 0 || found.agents.length === 0) return limited;
    const subject = `floating ${query.kind} ${JSON.stringify(query.id)}`;
    const refusal = found.isIncomplete
      ? textResponse(503, `Could not determine the agent of ${subject}. Nothing was changed.`)
      : textResponse(404, `There is no ${subject}. Another instance has its ID, and was not changed.`);
    return { ...limited, refusal };
  };
}
