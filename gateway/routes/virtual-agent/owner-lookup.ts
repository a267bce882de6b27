/** Who has a service or check of this ID: one read at a server, whatever the number of agents. */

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
  /** Whose token decides what may be seen. */
  readonly caller: PoolRequest;
  /** Who had it last; enough where it still says so. undefined: all are wanted. */
  readonly known?: PoolNode | undefined;
  /** That nobody has it must be true now; otherwise it may be true of a moment ago. */
  readonly needsLeader: boolean;
}

export interface OwnerResult {
  /** Usable agents that have it: the one that carries it if it floats, then by the hash of the ID. */
  readonly agents: readonly PoolNode[];
  /** Names of dead nodes under which it stands in the catalog. */
  readonly abandoned: readonly string[];
  /** 'away': it floats, and the agent that carries it is not usable. */
  readonly carrier: 'here' | 'away' | undefined;
  /** Whether the servers were asked, so that `carrier` can be relied on. */
  readonly knowsPlacements?: boolean;
  /** The ID is in use, but only by services that the caller may not read, let alone write. */
  readonly isForbidden?: boolean;
}

export type FindOwner = (query: OwnerQuery) => Promise<OwnerResult>;

const NO_OWNER: OwnerResult = { agents: [], abandoned: [], carrier: undefined };
/** Without a leader the servers' own memory has to do. */
const RETRY_FOR_MS = 2000;

/** Asks any server, and the leader where that isn't enough. */
export function findOwnerViaServers(pool: NodePool, dispatch: Dispatch, nowMs: () => number): FindOwner {
  const foundBy = ({ id, kind }: OwnerQuery, response: UpstreamResponse): OwnerResult | undefined => {
    const holders = response.status === 200 ? jsonOf(response) : undefined;
    if (!isRecord(holders) || !Array.isArray(holders.Nodes)) return undefined;
    const names = holders.Nodes.map(String);
    const carrier = typeof holders.Carrier === 'string' ? holders.Carrier : undefined;
    // An empty name stands for a hidden service, or for a node's check, which never floats.
    const mayBeNodeCheck =
      kind === 'check' && !id.startsWith('service:') && names.some((name) => name !== carrier);
    const isReadable = mayBeNodeCheck || (Array.isArray(holders.Services) && holders.Services.some(Boolean));
    const usable = (name: string) => {
      const node = pool.byName(name);
      return node !== undefined && canOwn(node, nowMs()) ? node : undefined;
    };
    const carried = carrier === undefined ? undefined : usable(carrier);
    const others = names.flatMap((name) => usable(name) ?? []).filter((node) => node !== carried);
    return {
      agents: [...(carried === undefined ? [] : [carried]), ...byRendezvous(id, others, nameOf)],
      // Where it floats the leader removes it, or its next registration does.
      abandoned: pool.dead().flatMap(({ name }) => (names.includes(name) && name !== carrier ? [name] : [])),
      carrier: carrier === undefined ? undefined : carried === undefined ? 'away' : 'here',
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
        const isLocated = !found.isForbidden && (found.agents.length > 0 || found.carrier !== undefined);
        if (needsLeader || isLocated || target === path) return found;
      } catch (error) {
        if (!(error instanceof ConsulError)) throw error;
      }
    }
    return NO_OWNER;
  };
}

/** Agents asked at the same time. */
const PARALLEL = 64;

/** A plain Consul has no such question, and its catalog may lag behind its agents: each of them is asked. */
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
