/** Collects one response from each agent, such that a moving service is in exactly one of their lists. */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import { APPLIED_HEADER, MOVED_HEADER } from '../../../shared/http/placement-headers.ts';
import { headerOf, type UpstreamResponse, withoutHeaders } from '../../http/message.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import { isLeadershipLost } from '../../upstream/retry-rules.ts';
import { LOCAL_TIMEOUT_MS, type SendToAgent } from './agents.ts';

export interface Gathered {
  /** In the order of the nodes. Undefined for an unreachable one. */
  readonly responses: readonly (UpstreamResponse | undefined)[];
  /** The agents that have not caught up, and may omit a service that has moved to them. */
  readonly behind: readonly PoolNode[];
  /** Empty unless services kept moving. These earlier responses then have the services that `responses` omit. */
  readonly superseded: readonly UpstreamResponse[];
}

const MAX_ROUNDS = 3;
const INTERNAL: ReadonlySet<string> = new Set([APPLIED_HEADER, MOVED_HEADER]);

/** The two agents of a move learn of it separately. An agent that is behind another's latest move is asked again. */
export async function gather(
  sendTo: SendToAgent,
  width: number,
  nodes: readonly PoolNode[],
  request: PoolRequest,
): Promise<Gathered> {
  const latest = new Map<PoolNode, UpstreamResponse>();
  const superseded: UpstreamResponse[] = [];
  let behind = nodes;
  let moved = 0;
  for (let round = 0; round < MAX_ROUNDS && behind.length > 0; round++) {
    const asking = { ...request, headers: [...request.headers, APPLIED_HEADER, `${moved}`] };
    await inParallel(behind, width, async (node) => {
      // The caller reports unreachable agents.
      const response = await sendTo(node, asking, LOCAL_TIMEOUT_MS).catch(() => undefined);
      if (response === undefined) return;
      const former = latest.get(node);
      if (former !== undefined) superseded.push(former);
      latest.set(node, response);
      moved = Math.max(moved, indexIn(response, MOVED_HEADER) ?? 0);
    });
    behind = nodes.filter((node) => (indexIn(latest.get(node), APPLIED_HEADER) ?? moved) < moved);
  }
  if (request.kind.isRead) for (const node of await undecided(latest)) latest.delete(node);
  const responses = nodes
    .map((node) => latest.get(node))
    .map((response) => response && { ...response, headers: withoutHeaders(response.headers, INTERNAL) });
  return { responses, behind, superseded: behind.length > 0 ? superseded : [] };
}

/** A new server that reaches no leader cannot resolve the token. It counts as missing, unless that would leave only "not found". */
async function undecided(responses: ReadonlyMap<PoolNode, UpstreamResponse>): Promise<PoolNode[]> {
  const nodes: PoolNode[] = [];
  let hasResult = false;
  for (const [node, response] of responses) {
    if (await isLeadershipLost(response)) nodes.push(node);
    else hasResult ||= response.status !== 404;
  }
  return hasResult ? nodes : [];
}

/** Undefined for commands, errors and Consul. */
function indexIn(response: UpstreamResponse | undefined, name: string): number | undefined {
  const text = response && headerOf(response.headers, name);
  return text === undefined ? undefined : Number(text);
}
