/** Finds the agents that own a service or check ID, with one server read for any pool size. */

import { ConsulError } from '../../../shared/errors.ts';
import { byRendezvous } from '../../../shared/rendezvous.ts';
import { isRecord, jsonOf, type UpstreamResponse } from '../../http/message.ts';
import { inParallel } from '../../in-parallel.ts';
import { canOwn, type NodePool, type PoolNode } from '../../upstream/node-pool.ts';
import type { Dispatch, PoolRequest } from '../../upstream/request.ts';
import { agentHas, internalRequest, liveAgents, nameOf, type OwnedKind, type SendToAgent } from './agents.ts';
import { isFiltered } from './fan-out.ts';

export interface OwnerQuery {
  readonly kind: OwnedKind;
  readonly id: string;
  /** The request whose token authorizes the lookup. */
  readonly caller: PoolRequest;
  /** The cached owner, which suffices if it still has the ID. Undefined finds all owners. */
  readonly known?: PoolNode | undefined;
  /** Whether a negative result must be current, rather than possibly stale. */
  readonly needsLeader: boolean;
}

export interface OwnerResult {
  /** Usable owners: the assigned agent of a floating service first, then in rendezvous hash order. */
  readonly agents: readonly PoolNode[];
  /** Dead nodes that still have the ID in the catalog. */
  readonly abandoned: readonly string[];
  /** For a floating service, whether its assigned agent is usable ('here') or not ('away'). */
  readonly assignedAgentState: 'here' | 'away' | undefined;
  /** Whether the result came from the servers, which makes `assignedNode` reliable. */
  readonly knowsPlacements?: boolean;
  /** The ID is in use, but only by services that the caller may not read, let alone write. */
  readonly isForbidden?: boolean;
}

export type FindOwner = (query: OwnerQuery) => Promise<OwnerResult>;

const NO_OWNER: OwnerResult = { agents: [], abandoned: [], assignedAgentState: undefined };
/** How long to wait for a leader before falling back to a stale read. */
const RETRY_FOR_MS = 2000;

/** Uses a stale read where that suffices, and the leader otherwise. */
export function findOwnerViaServers(pool: NodePool, dispatch: Dispatch, nowMs: () => number): FindOwner {
  const foundBy = ({ id, kind }: OwnerQuery, response: UpstreamResponse): OwnerResult | undefined => {
    const holders = response.status === 200 ? jsonOf(response) : undefined;
    if (!isRecord(holders) || !Array.isArray(holders.Nodes)) return undefined;
    const names = holders.Nodes.map(String);
    const assignedNode = typeof holders.Carrier === 'string' ? holders.Carrier : undefined;
    // An empty name stands for a hidden service, or for a node's check, which never floats.
    const mayBeNodeCheck =
      kind === 'check' && !id.startsWith('service:') && names.some((name) => name !== assignedNode);
    const isReadable = mayBeNodeCheck || (Array.isArray(holders.Services) && holders.Services.some(Boolean));
    const usable = (name: string) => {
      const node = pool.byName(name);
      return node !== undefined && canOwn(node, nowMs()) ? node : undefined;
    };
    const assigned = assignedNode === undefined ? undefined : usable(assignedNode);
    const others = names.flatMap((name) => usable(name) ?? []).filter((node) => node !== assigned);
    return {
      agents: [...(assigned === undefined ? [] : [assigned]), ...byRendezvous(id, others, nameOf)],
      // A floating service's entry is removed by the leader or by its next registration.
      abandoned: pool
        .dead()
        .flatMap(({ name }) => (names.includes(name) && name !== assignedNode ? [name] : [])),
      assignedAgentState: assignedNode === undefined ? undefined : assigned === undefined ? 'away' : 'here',
      knowsPlacements: true,
      isForbidden: isFiltered(response) && !isReadable,
    };
  };
  return async (query) => {
    const { kind, id, caller, needsLeader } = query;
    const path = `/v1/internal/proconsul/holders/${kind}/${encodeURIComponent(id)}`;
    for (const target of needsLeader ? [path, `${path}?stale`] : [`${path}?stale`, path]) {
      try {
        const response = await dispatch({
          ...internalRequest(caller, 'GET', target),
          retryForMs: RETRY_FOR_MS,
        });
        const found = foundBy(query, response);
        if (found === undefined) continue;
        const isLocated =
          !found.isForbidden && (found.agents.length > 0 || found.assignedAgentState !== undefined);
        if (needsLeader || isLocated || target === path) return found;
      } catch (error) {
        if (!(error instanceof ConsulError)) throw error;
      }
    }
    return NO_OWNER;
  };
}

/** Maximum concurrent agent requests. */
const PARALLEL = 64;

/** Queries every agent, because Consul has no owner endpoint and its catalog may lag behind the agents. */
export function findOwnerViaAgents(pool: NodePool, sendTo: SendToAgent, nowMs: () => number): FindOwner {
  return async ({ kind, id, caller, known }) => {
    const has = (node: PoolNode) => agentHas(sendTo, node, kind, id, caller);
    if (known !== undefined && (await has(known))) return { ...NO_OWNER, agents: [known] };
    const nodes = liveAgents(pool, nowMs());
    const responses = await inParallel(nodes, PARALLEL, has);
    const agents = byRendezvous(
      id,
      nodes.filter((_, i) => responses[i]),
      nameOf,
    );
    return { ...NO_OWNER, agents };
  };
}
