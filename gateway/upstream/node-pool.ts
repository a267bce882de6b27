/** Which agents there are, which of them seem healthy, and which one gets a request. Pure: no clock, no I/O. */

import type { Random } from '../../shared/env.ts';
import { byRendezvous } from '../../shared/rendezvous.ts';
import { Slots } from '../../shared/slots.ts';
import {
  admits,
  type Circuit,
  type CircuitEvent,
  CLOSED,
  shareOf,
  step,
  triedAgainAtMs,
} from './circuit-breaker.ts';
import type { ListedAgent } from './pool-listing.ts';

/** One agent. Everything here may change from one poll to the next; the object stays while the URL is in the pool. */
export interface PoolNode {
  readonly url: string;
  name: string;
  role: 'server' | 'client';
  isLeader: boolean;
  /** Gossip says it is alive. Configured agents that no listing mentions count as not alive. */
  isAlive: boolean;
  /** What its failures and answers have made of it. */
  circuit: Circuit;
  /** Requests under way. */
  outstanding: number;
  /** Waits and streams under way. */
  waits: number;
  /** Waits that it takes over a multiplexed connection; 0: it has none, and each wait needs a connection. */
  multiplexedCapacity: number;
  /** Abandons one repeatable request each; used when the agent is reported dead, or is silent while another leads. */
  readonly abandon: Slots<() => void>;
}

/** Who should get a request; the rest of the pool is second choice, except for `only`. */
export type Preference =
  /** The leader, then other servers, then clients. */
  | { readonly kind: 'leader' }
  /** Whoever is least busy. */
  | { readonly kind: 'any' }
  /** A client agent, least busy first; a server when there is none. */
  | { readonly kind: 'client' }
  /** Always the same agent for the same key while it lives, servers first. */
  | { readonly kind: 'stable'; readonly key: string }
  /** This agent and no other. */
  | { readonly kind: 'only'; readonly url: string };

/** Requests under way to one agent, waits not counted; beyond it others get them. */
export const MAX_REQUESTS_PER_AGENT = 4096;
/** Agents that may be out for slowness alone: one in three. */
const MAX_SLOW_SHARE = 1 / 3;

/** Invariant: `#nodes` holds one entry per URL, and at most one node has `isLeader`. */
export class NodePool {
  readonly #nodes = new Map<string, PoolNode>();
  readonly #seeds: readonly string[];
  readonly #random: Random;

  constructor(seeds: readonly string[], random: Random) {
    this.#seeds = seeds;
    this.#random = random;
    for (const url of seeds) this.#nodes.set(url, newNode(url));
  }

  /**
   * Takes over a listing. Agents that it doesn't mention go, except configured ones, which stay as a last resort.
   *
   * @returns the URLs that went
   */
  apply(listing: readonly ListedAgent[], nowMs: number): string[] {
    const listed = new Map(listing.filter(({ url }) => url !== '').map((agent) => [agent.url, agent]));
    for (const [url, agent] of listed) this.#update(url, agent, nowMs);
    const gone: string[] = [];
    for (const node of this.#nodes.values()) {
      if (listed.has(node.url)) continue;
      markDead(node);
      // Whoever was there may live elsewhere by now: the address alone says nothing about the agent of that name.
      node.name = '';
      if (this.#seeds.includes(node.url)) continue;
      this.#nodes.delete(node.url);
      gone.push(node.url);
    }
    return gone;
  }

  nodes(): readonly PoolNode[] {
    return [...this.#nodes.values()];
  }

  byName(name: string): PoolNode | undefined {
    const lower = name.toLowerCase();
    return this.nodes().find((node) => node.name.toLowerCase() === lower);
  }

  leader(nowMs: number): PoolNode | undefined {
    for (const node of this.#nodes.values()) if (node.isLeader && isUsable(node, nowMs)) return node;
    return undefined;
  }

  /** Who was last said to lead, whether or not it answers. */
  lastKnownLeader(): PoolNode | undefined {
    for (const node of this.#nodes.values()) if (node.isLeader) return node;
    return undefined;
  }

  /** Agents that services may live on: clients that can have them, or servers when there is no such client. */
  owners(nowMs: number): readonly PoolNode[] {
    return withRole(
      this.nodes().filter((node) => canOwn(node, nowMs)),
      'client',
    );
  }

  /** Agents that the last listing named and reported dead, unless one of that name lives at another address. */
  dead(): readonly PoolNode[] {
    const dead = this.nodes().filter(({ isAlive, name }) => !isAlive && name !== '');
    return dead.filter(({ name }) => !this.nodes().some((node) => node.isAlive && node.name === name));
  }

  usable(nowMs: number): readonly PoolNode[] {
    return this.nodes().filter((node) => isUsable(node, nowMs));
  }

  /**
   * Tells the agent's circuit breaker what became of a request. That it is slow is ignored when too many are out already.
   *
   * @returns whether it is left alone from now on
   */
  note(node: PoolNode, event: CircuitEvent, nowMs: number): boolean {
    const { circuit } = node;
    const alive = event === 'slow' ? this.nodes().filter(({ isAlive }) => isAlive) : [];
    const out = alive.filter((each) => each.circuit.state !== 'closed').length;
    if (event === 'slow' && out + 1 > alive.length * MAX_SLOW_SHARE) return false;
    const isGood = event === 'answered' || event === 'trial';
    node.circuit = step(circuit, event, nowMs, isGood ? 0 : this.#random.next());
    return circuit.state === 'closed' && node.circuit.state === 'open';
  }

  /** Alive agents whose circuits are open and whose time is over: to be probed. */
  dueForTrial(nowMs: number): readonly PoolNode[] {
    return this.nodes().filter((node) => node.isAlive && admits(node.circuit, nowMs) === 'trial');
  }

  /**
   * Chooses an agent. Healthy ones come first, then agents that are ejected or reported dead: a pool that looks dead
   * may only look so.
   *
   * @param maxWaits waits that one agent may hold unless they are multiplexed; Infinity when the request is no wait
   * @returns undefined when every agent of the preference was tried
   */
  pick(
    prefer: Preference,
    tried: ReadonlySet<PoolNode>,
    nowMs: number,
    maxBlockingQueries: number,
  ): PoolNode | undefined {
    if (prefer.kind === 'only') {
      const node = this.#nodes.get(prefer.url);
      return node === undefined || tried.has(node) ? undefined : node;
    }
    const open: PoolNode[] = [];
    const unhealthy: PoolNode[] = [];
    for (const node of this.#nodes.values()) {
      if (tried.has(node) || isFull(node, maxBlockingQueries)) continue;
      (isUsable(node, nowMs) ? open : unhealthy).push(node);
    }
    if (open.length > 0) return this.#choose(prefer, open, nowMs);
    return unhealthy.sort((a, b) => triedAgainAtMs(a.circuit) - triedAgainAtMs(b.circuit))[0];
  }

  #choose(prefer: Exclude<Preference, { kind: 'only' }>, open: readonly PoolNode[], nowMs: number) {
    switch (prefer.kind) {
      case 'leader':
        return open.find(({ isLeader }) => isLeader) ?? this.#leastBusy(withRole(open, 'server'), nowMs);
      case 'any':
        return this.#leastBusy(open, nowMs);
      case 'client':
        return this.#leastBusy(withRole(open, 'client'), nowMs);
      case 'stable':
        return byRendezvous(prefer.key, withRole(open, 'server'), ({ name, url }) => name || url)[0];
    }
  }

  /** Two random candidates, the less loaded one: near optimal without a herd (Mitzenmacher 2001). */
  #leastBusy(candidates: readonly PoolNode[], nowMs: number): PoolNode | undefined {
    if (candidates.length === 1) return candidates[0];
    const first = Math.floor(this.#random.next() * candidates.length);
    const step = 1 + Math.floor(this.#random.next() * (candidates.length - 1));
    const a = candidates[first];
    const b = candidates[(first + step) % candidates.length];
    if (a === undefined || b === undefined) return a ?? b;
    return loadOf(a, nowMs) <= loadOf(b, nowMs) ? a : b;
  }

  #update(url: string, agent: ListedAgent, nowMs: number): void {
    const node = this.#nodes.get(url) ?? newNode(url);
    this.#nodes.set(url, node);
    const isNew = agent.isAlive && agent.name !== '' && (!node.isAlive || node.name === '');
    if (isNew) node.circuit = step(node.circuit, 'joined', nowMs, 0);
    node.name = agent.name;
    node.role = agent.role;
    node.isLeader = agent.isLeader && agent.isAlive;
    if (!agent.isAlive) markDead(node);
    node.isAlive = agent.isAlive;
  }
}

export function isUsable(node: PoolNode, nowMs: number): boolean {
  return node.isAlive && admits(node.circuit, nowMs) !== 'none';
}

/**
 * Whether what belongs to this agent is sent there. A trial under way keeps other requests away, but what is registered
 * elsewhere in that moment would stay there.
 */
export function canOwn(node: PoolNode, nowMs: number): boolean {
  return isUsable(node, nowMs) || (node.isAlive && node.circuit.state === 'half-open');
}

function isFull({ outstanding, waits, multiplexedCapacity }: PoolNode, maxBlockingQueries: number): boolean {
  return (
    waits >= Math.max(maxBlockingQueries, multiplexedCapacity) ||
    outstanding - waits >= MAX_REQUESTS_PER_AGENT
  );
}

/** Reads that hang on a dead agent are given up, so that they can go on elsewhere. */
function markDead(node: PoolNode): void {
  const wasAlive = node.isAlive;
  node.isAlive = false;
  node.isLeader = false;
  if (wasAlive) abandonRequests(node);
}

/** What may be repeated and still waits for this agent goes on elsewhere. */
export function abandonRequests(node: PoolNode): void {
  for (const abandon of node.abandon.all()) abandon();
}

/** Requests under way, weighed up while an agent comes back: it starts at a tenth of its share. */
function loadOf(node: PoolNode, nowMs: number): number {
  return (node.outstanding + 1) / shareOf(node.circuit, nowMs);
}

/** Those with the role, or all when there is none. */
function withRole(nodes: readonly PoolNode[], role: 'server' | 'client'): readonly PoolNode[] {
  const fitting = nodes.filter((node) => node.role === role);
  return fitting.length > 0 ? fitting : nodes;
}

/** Until a listing says otherwise, a configured agent counts as an alive server. */
function newNode(url: string): PoolNode {
  return {
    url,
    name: '',
    role: 'server',
    isLeader: false,
    isAlive: true,
    circuit: CLOSED,
    outstanding: 0,
    waits: 0,
    multiplexedCapacity: 0,
    abandon: new Slots(),
  };
}
