/** Asks the agents where a service or check ID is. It reports facts, and `plans.ts` decides what follows from them. */

import { inParallel } from '../../../../shared/async/in-parallel.ts';
import { byRendezvous } from '../../../../shared/floating/rendezvous.ts';
import type { PoolNode } from '../../../upstream/node-pool.ts';
import { recentRefusal } from '../../../upstream/refused-connection.ts';
import { byName, nameOf } from '../agents.ts';
import { type Answer, askAgent, liveAgents, unreachableAgents } from './agents.ts';
import { assignedNodeOf, type Context, type IdCall } from './call.ts';

export type Location = (Held | Absent | Unknown | OtherInstance) & {
  /** Agents that did not tell whether they have it. */
  readonly unasked: readonly PoolNode[];
};

/** At least one agent has it. */
interface Held {
  readonly kind: 'held';
  /** Those that the request is meant for, by rendezvous hash. */
  readonly holders: readonly PoolNode[];
  /** Other agents have it too, including those that the caller has ruled out with `X-Proconsul-Assigned-Node`. */
  readonly isShared: boolean;
}

/** Each agent has said that it lacks the ID. */
interface Absent {
  readonly kind: 'absent';
}

/** No holder was found, but there may be one. */
export type Unknown = { readonly kind: 'unknown' } & (
  | /** The gateway was at the limit that `limitError` names. */
  { readonly reason: 'unavailable'; readonly limitError: string | undefined }
  /** One of `unasked` has just failed, or all were known to be down. Another agent may have denied the token. */
  | { readonly reason: 'agent-failed' | 'agent-down'; readonly isDenied: boolean }
  /** Without servers, a client agent hides its checks from a token that it has not cached. */
  | { readonly reason: 'token-unresolved' }
  /** These agents gave the `Answer` of this name. */
  | { readonly reason: 'denied' | 'filtered' | 'rejected'; readonly agents: readonly PoolNode[] }
);

/** The instance that `X-Proconsul-Assigned-Node` selects was not found, but another with its ID was. */
interface OtherInstance {
  readonly kind: 'other-instance';
}

type Answers = ReadonlyMap<PoolNode, Answer>;

/**
 * The catalog is of no use, because it may lag behind the agents. Waits for no agent that is known to be down.
 *
 * @param known the agent to ask first
 */
export async function locate(context: Context, call: IdCall, known?: PoolNode): Promise<Location> {
  const { clock, pool } = context;
  // An agent that was ejected as slow still responds.
  const alive = pool.nodes().filter(({ isAlive }) => isAlive);
  const nodes = byName(alive.length > 0 ? alive : pool.nodes());
  const usable = liveAgents(pool, clock.monotonicMs());
  const answers = await askAgents(context, call, nodes, known);
  const down = unreachableAgents(pool).filter((node) => !answers.has(node));
  const unasked = [...giving(answers, 'failed', 'limit'), ...down];

  const all = [...answers].flatMap(([node, answer]) => (typeof answer === 'object' ? node : []));
  const selected = assignedNodeOf(call.request);
  const holders = byRendezvous(call.id, all, nameOf).filter(
    ({ name }) =>
      selected === undefined || encodeURIComponent(name.toWellFormed()).toLowerCase() === selected,
  );
  if (holders.length > 0) return { kind: 'held', holders, isShared: all.length > 1, unasked };
  if (all.length > 0) return { kind: 'other-instance', unasked };
  return { ...withoutHolder(context, call, answers, usable, unasked), unasked };
}

export function holdersOf(location: Location): readonly PoolNode[] {
  return location.kind === 'held' ? location.holders : [];
}

/** Asks every agent, unless `first` has the ID and other holders are of no interest. */
async function askAgents(
  { sendTo, width }: Context,
  call: IdCall,
  nodes: readonly PoolNode[],
  first: PoolNode | undefined,
): Promise<Answers> {
  const ask = async (node: PoolNode) => [node, await askAgent(sendTo, node, call)] as const;
  const isGuarded = !['heartbeat', 'read'].includes(call.action);
  const needsAll = isGuarded || assignedNodeOf(call.request) !== undefined;
  const asked = first && (await ask(first));
  if (typeof asked?.[1] === 'object' && !needsAll) return new Map([asked]);
  return new Map(await inParallel(nodes, width, async (node) => (node === asked?.[0] ? asked : ask(node))));
}

function withoutHolder(
  { clock, poller, pool, tokens }: Context,
  call: IdCall,
  answers: Answers,
  usable: readonly PoolNode[],
  unasked: readonly PoolNode[],
): Absent | Unknown {
  if (giving(answers, 'limit').length > 0)
    return { kind: 'unknown', reason: 'unavailable', limitError: recentRefusal(pool, clock.monotonicMs()) };
  if (unasked.length > 0) {
    const reason = giving(answers, 'failed').some((node) => usable.includes(node))
      ? 'agent-failed'
      : 'agent-down';
    return { kind: 'unknown', reason, isDenied: giving(answers, 'denied').length > 0 };
  }
  if (call.kind === 'check' && poller.isOutage() && tokens.aclsEnabled() !== false)
    return { kind: 'unknown', reason: 'token-unresolved' };
  for (const reason of ['denied', 'filtered', 'rejected'] as const) {
    const agents = giving(answers, reason);
    if (agents.length > 0) return { kind: 'unknown', reason, agents };
  }
  return { kind: 'absent' };
}

function giving(answers: Answers, ...wanted: readonly Answer[]): PoolNode[] {
  return [...answers].flatMap(([node, answer]) => (wanted.includes(answer) ? node : []));
}
