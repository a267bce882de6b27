/** Finds the agents that own a service or check ID, with one server read for any pool size. */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import { sleep } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { byRendezvous } from '../../../shared/floating/rendezvous.ts';
import type { HeldInstance } from '../../../shared/model/floating.ts';
import { isRecord, jsonOf, type UpstreamResponse } from '../../http/message.ts';
import type { Upstream } from '../../upstream/attempt.ts';
import { fanOutWidth } from '../../upstream/connection-limits.ts';
import { canOwn, type NodePool, type PoolNode } from '../../upstream/node-pool.ts';
import { settlesWithin } from '../../upstream/outage.ts';
import { recentRefusal } from '../../upstream/refused-connection.ts';
import type { Dispatch, PoolRequest } from '../../upstream/request.ts';
import {
  type Answer,
  allAgents,
  askAgent,
  internalRequest,
  isConclusive,
  isFiltered,
  liveAgents,
  nameOf,
  type OwnedKind,
  type SendToAgent,
  unreachableAgents,
} from './agents.ts';

export interface OwnerQuery {
  readonly kind: OwnedKind;
  readonly id: string;
  /** The request whose token authorizes the lookup. */
  readonly caller: PoolRequest;
  /** The cached owner, which suffices if it still has the ID. Undefined finds all owners. */
  readonly known?: PoolNode | undefined;
  /** The ID by which the owner was chosen: for a service's check, that of the service. Default: `id`. */
  readonly placedBy?: string;
  /** Whether a negative result must be current, rather than possibly stale. */
  readonly needsLeader: boolean;
  /** If agents have to be asked, asks all of them, even after one has reported the ID. */
  readonly isExhaustive?: boolean;
  /** The monotonic time until which to retry, if no server responds and no agent has the ID. Default: no retry. */
  readonly deadlineMs?: number;
}

/** An agent that has the ID, whether or not it is usable. */
export interface Holder {
  readonly node: PoolNode;
  /** Undefined unless the servers have described it. */
  readonly instance?: Instance | undefined;
}

export interface Instance extends HeldInstance {
  readonly Service: string;
}

export interface OwnerResult {
  /** Usable owners: the assigned agent of a floating service first, then in rendezvous hash order. */
  readonly agents: readonly PoolNode[];
  /** Omits the instances that are known to be hidden from the caller. */
  readonly holders: readonly Holder[];
  /** Dead nodes that still have the ID in the catalog. */
  readonly deadNodes: readonly string[];
  /** For a floating service, whether this gateway can use its assigned agent. Otherwise undefined. */
  readonly assignedAgentState: 'usable' | 'unusable' | undefined;
  /** That agent, if the pool lists it. */
  readonly assigned?: PoolNode | undefined;
  /** The catalog ignores case and agents do not, so the assigned agent will never know this ID. */
  readonly isOtherCase?: boolean;
  /** A live agent outside the pool that has the ID, if it is neither floating nor in the pool. */
  readonly agentOutsidePool?: string | undefined;
  /** Whether the result came from the servers, which makes `assignedAgentState` reliable. */
  readonly knowsPlacements?: boolean;
  /** The ID is in use, but only by services that the caller may not read, let alone write. */
  readonly isForbidden?: boolean;
  /** The caller has named one instance, so `agents` omits the other holders. */
  readonly isLimited?: boolean;
  /** The response if the servers rejected the caller's token, or if the named instance was not found. */
  readonly refusal?: UpstreamResponse;
  /** The servers or an agent could not be asked, so finding no owner does not mean that there is none. */
  readonly isIncomplete?: boolean;
  /** Names the connection limit, if an agent has refused the gateway during an incomplete lookup. */
  readonly limitError?: string | undefined;
  /** Set only in front of Consul: the configured agents that did not tell whether they have the ID. */
  readonly unasked?: readonly PoolNode[];
  /** Some of those are healthy, and a limit on connections or subrequests kept the gateway from asking them. */
  readonly hasHitLimit?: boolean;
  /** A Consul agent that refused to tell the caller. */
  readonly denying?: PoolNode | undefined;
  /** The Consul agents that may have hidden the check from the caller. */
  readonly hiding?: readonly PoolNode[];
}

export type FindOwner = (query: OwnerQuery) => Promise<OwnerResult>;

const NO_OWNER: OwnerResult = { agents: [], holders: [], deadNodes: [], assignedAgentState: undefined };
/** How long to wait for a leader before falling back to a stale read. */
const RETRY_FOR_MS = 2000;
/** An outage that is detected meanwhile ends the wait sooner. */
const MAX_LOOKUP_MS = 30_000;
/** While no server responds, each retry queries every agent. */
const ASK_AGENTS_MS = 5000;
const RECHECK_MS = 100;

/** Asks the servers, and the agents themselves in front of Consul or while the servers cannot tell. */
export function createOwnerLookup(
  {
    awaited,
    pool,
    poller,
    transport,
    clock,
    settings,
  }: Pick<Upstream, 'settings' | 'awaited' | 'pool' | 'poller' | 'transport' | 'clock'>,
  dispatch: Dispatch,
  sendTo: SendToAgent,
): FindOwner {
  const nowMs = () => clock.monotonicMs();
  const width = fanOutWidth(transport);
  const viaServers = findOwnerViaServers(pool, dispatch, nowMs);
  const findOnce = async (query: OwnerQuery): Promise<OwnerResult & { readonly isStalled?: boolean }> => {
    const { kind } = poller.backend();
    if (kind === 'consul')
      return findOwnerInConsul(pool, nowMs(), (nodes) => askAgents(nodes, sendTo, width, query), query.id);
    // The servers report owners by name.
    if (kind === 'hidden-pool' || (kind === 'proconsul' && pool.nodes().every(({ name }) => name === '')))
      return findOwnerViaAgents(liveAgents(pool, nowMs()), sendTo, width, query);
    const lookup = poller.isOutage() ? undefined : viaServers(query);
    const isSettled = lookup !== undefined && (await settlesWithin(lookup, MAX_LOOKUP_MS, poller));
    const found = isSettled ? await lookup : undefined;
    if (
      found?.knowsPlacements &&
      found.agents.length === 0 &&
      !found.assignedAgentState &&
      !found.isForbidden
    ) {
      // The servers do not know the services that agents keep from a lost cluster.
      const holders = awaited.holders().flatMap((name) => pool.byName(name) ?? []);
      if (holders.length > 0) {
        const { agents, isIncomplete = false } = await findOwnerViaAgents(holders, sendTo, width, query);
        return { ...found, agents, isIncomplete };
      }
    }
    if (found !== undefined) return found;
    // A client agent may have been ejected only because it was waiting for the servers.
    const nodes = pool
      .nodes()
      .filter((node) => node.isAlive && (node.role === 'client' || node.circuit.state === 'closed'));
    const clients = nodes.filter(({ role }) => role === 'client');
    const known = query.known ?? byRendezvous(query.placedBy ?? query.id, clients, nameOf)[0];
    return {
      ...(await findOwnerViaAgents(nodes, sendTo, width, { ...query, known })),
      isIncomplete: true,
      isStalled: !isSettled,
    };
  };
  return async (query) => {
    const { caller, deadlineMs = Number.NEGATIVE_INFINITY } = query;
    // An outage that has outlasted a whole deadline is no stall.
    const mayWait = () =>
      nowMs() < deadlineMs && !caller.cancel.isCancelled && !poller.isOutage(settings.retryDeadlineMs);
    for (;;) {
      const found = await findOnce(query);
      if (!found.isStalled || found.agents.length > 0 || !mayWait())
        return found.isIncomplete ? { ...found, limitError: recentRefusal(pool, nowMs()) } : found;
      const nextMs = nowMs() + ASK_AGENTS_MS;
      do await sleep(clock, RECHECK_MS);
      while (poller.isOutage() && nowMs() < nextMs && mayWait());
    }
  };
}

/** Uses a stale read where that suffices, and the leader otherwise. The result is undefined if neither settles it. */
function findOwnerViaServers(pool: NodePool, dispatch: Dispatch, nowMs: () => number) {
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
      holders: holdersIn(pool, names, holders),
      // A floating service's entry is removed by the leader or by its next registration.
      deadNodes: pool
        .dead()
        .flatMap(({ name }) => (names.includes(name) && name !== assignedNode ? [name] : [])),
      assignedAgentState:
        assignedNode === undefined ? undefined : assigned === undefined ? 'unusable' : 'usable',
      assigned: assignedNode === undefined ? undefined : pool.byName(assignedNode),
      agentOutsidePool:
        assignedNode === undefined && !names.some((name) => pool.byName(name))
          ? names.find((name) => pool.excluded?.has(name.toLowerCase()))
          : undefined,
      ...(holders.IsOtherCase === true && { isOtherCase: true }),
      knowsPlacements: true,
      isForbidden: isFiltered(response) && !isReadable,
    };
  };
  return async (query: OwnerQuery): Promise<OwnerResult | undefined> => {
    const { kind, id, caller, needsLeader } = query;
    const path = `/v1/internal/proconsul/holders/${kind}/${encodeURIComponent(id)}`;
    for (const target of needsLeader ? [path, `${path}?stale`] : [`${path}?stale`, path]) {
      try {
        const response = await dispatch({
          ...internalRequest(caller, 'GET', target),
          retryForMs: RETRY_FOR_MS,
          // A heartbeat that waited for a silent server would miss its TTL.
          isUrgent: !needsLeader,
        });
        if (response.status === 403) return { ...NO_OWNER, isForbidden: true, refusal: response };
        // The agent reports the invalid ID.
        if (response.status === 400) return NO_OWNER;
        const found = foundBy(query, response);
        if (found === undefined) continue;
        const isLocated =
          !found.isForbidden && (found.agents.length > 0 || found.assignedAgentState !== undefined);
        if (needsLeader || isLocated || target === path) return found;
      } catch (error) {
        if (!(error instanceof ConsulError)) throw error;
      }
    }
    return undefined;
  };
}

/** Omits external nodes, which no agent call can reach. */
function holdersIn(
  pool: NodePool,
  names: readonly string[],
  { Instances, Services }: Readonly<Record<string, unknown>>,
): Holder[] {
  return names.flatMap((name, i) => {
    const node = pool.byName(name);
    const entry: unknown = Array.isArray(Instances) ? Instances[i] : undefined;
    if (node === undefined || entry === null) return [];
    const Service: unknown = Array.isArray(Services) ? Services[i] : '';
    return { node, instance: isRecord(entry) ? instanceOf({ ...entry, Service }) : undefined };
  });
}

export function instanceOf({
  ID = '',
  Service = '',
  Address = '',
  Port = 0,
}: Readonly<Record<string, unknown>>): Instance {
  return { ID: String(ID), Service: String(Service), Address: String(Address), Port: Number(Port) };
}

/** Consul has no owner endpoint, and its catalog may lag behind the agents. Waits for no agent that is known to be down. */
async function findOwnerInConsul(
  pool: NodePool,
  nowMs: number,
  ask: (nodes: readonly PoolNode[]) => Promise<Answers>,
  id: string,
): Promise<OwnerResult> {
  // An agent that was ejected as slow still responds.
  const alive = allAgents(pool).filter(({ isAlive }) => isAlive);
  const usable = liveAgents(pool, nowMs);
  const answers = await ask(alive.length > 0 ? alive : allAgents(pool));
  const having = (...wanted: Answer[]) =>
    [...answers].flatMap(([node, answer]) => (wanted.includes(answer) ? node : []));
  const failed = having('failed', 'limit');
  return {
    ...ownersAmong(answers, id),
    // Heartbeats keep their 404 once an agent is known to be down, because clients register again on it.
    isIncomplete: failed.some((node) => usable.includes(node)),
    unasked: [...failed, ...unreachableAgents(pool).filter((node) => !answers.has(node))],
    hasHitLimit: having('limit').length > 0,
    denying: having('denied')[0],
    hiding: having('filtered'),
  };
}

async function findOwnerViaAgents(
  nodes: readonly PoolNode[],
  sendTo: SendToAgent,
  width: number,
  query: OwnerQuery,
): Promise<OwnerResult> {
  return ownersAmong(await askAgents(nodes, sendTo, width, query), query.id);
}

type Answers = ReadonlyMap<PoolNode, Answer>;

/** Queries every agent, unless the known owner suffices. */
async function askAgents(
  nodes: readonly PoolNode[],
  sendTo: SendToAgent,
  width: number,
  { kind, id, caller, known, isExhaustive }: OwnerQuery,
): Promise<Answers> {
  const ask = async (node: PoolNode) => [node, await askAgent(sendTo, node, kind, id, caller)] as const;
  const first = known && (await ask(known));
  if (typeof first?.[1] === 'object' && !isExhaustive) return new Map([first]);
  return new Map(await inParallel(nodes, width, async (node) => (node === first?.[0] ? first : ask(node))));
}

function ownersAmong(answers: Answers, id: string): OwnerResult {
  const owners = [...answers].flatMap(([node, answer]) => (typeof answer === 'object' ? node : []));
  return {
    ...NO_OWNER,
    agents: byRendezvous(id, owners, nameOf),
    holders: owners.map((node) => ({ node })),
    isIncomplete: ![...answers.values()].every(isConclusive),
  };
}
