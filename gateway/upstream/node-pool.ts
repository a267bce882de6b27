/** Tracks the agents and their health, and selects one for each request. Uses no clock or I/O. */

import { Slots } from '../../shared/collections/slots.ts';
import type { Random } from '../../shared/env.ts';
import { byRendezvous } from '../../shared/floating/rendezvous.ts';
import type { Preference } from '../http/request-kind.ts';
import {
  admits,
  type Circuit,
  type CircuitEvent,
  CLOSED,
  retryAtMs,
  shareOf,
  step,
} from './circuit-breaker.ts';
import type { ListedAgent } from './pool-listing.ts';

/** One agent. Polls update its fields, and the object keeps its identity while its URL is in the pool. */
export interface PoolNode {
  readonly url: string;
  name: string;
  role: 'server' | 'client';
  /** See `ListedAgent`. */
  address: string;
  /** See `ListedAgent`. It outlasts a failed poll. */
  key: string;
  isLeader: boolean;
  /** Gossip status. False for seeds that are missing from the listing. */
  isAlive: boolean;
  /** How often it has been reported dead. */
  deaths: number;
  /** See `ListedAgent`. */
  isDraining: boolean;
  /** Its protocol level; 0 for Consul and before the first listing. */
  level: number;
  circuit: Circuit;
  /** Whether it has ever responded to this process. */
  hasResponded: boolean;
  /** A configured URL that has never responded, and whose latest check timed out. It may still hold services. */
  isSilent: boolean;
  /** Why its latest poll failed; '' unless it did. */
  pollError: string;
  /** Whether it has refused the gateway's client certificate, or the lack of one, since it last responded. */
  refusesCertificate: boolean;
  /** The monotonic time at which it last refused a request's connection at its per-address limit. */
  refusedAtMs: number;
  /** Monotonic time until which it counts as cut off from the leader. See `leader-contact.ts`. */
  cutOffUntilMs: number;
  /** In-flight requests. */
  outstanding: number;
  /** In-flight blocking queries and streams. */
  blockingQueries: number;
  /** Blocking query capacity of the multiplexed connection; 0 without one. */
  multiplexedCapacity: number;
  /** Abort callbacks of in-flight retryable requests. */
  readonly abandon: Slots<(reason: AbandonReason) => void>;
}

/**
 * - `unresponsive` concerns all retryable requests.
 * - `new leader`: those that need the leader.
 * - `missed poll`: those that need the leader and do not block.
 * - `cut off`: movable reads.
 */
export type AbandonReason = 'unresponsive' | 'new leader' | 'missed poll' | 'cut off';

/** The agents that may receive a request. */
export interface Audience {
  /** Excludes client agents that are not configured, even as the last resort. */
  readonly isConfidential: boolean;
  readonly minLevel: number;
}

export const ANY_AGENT: Audience = { isConfidential: false, minLevel: 0 };

/** Per-agent limit on in-flight requests, excluding blocking queries. */
export const MAX_REQUESTS_PER_AGENT = 4096;
/** A cut-off agent is used again after this long without new evidence, which Workers do not collect in the background. */
export const CUT_OFF_MS = 3000;
/** Maximum fraction of agents that may be ejected for latency. */
const MAX_SLOW_SHARE = 1 / 3;
const UNREACHABLE_TRIPS = 3;
const SERVER = { kind: 'server' } as const;

/** Invariant: `#nodes` holds one entry per URL, and at most one node has `isLeader`. */
export class NodePool {
  /** See `PoolListing`. */
  excluded: ReadonlySet<string> | undefined;
  /** The agents that a seed reaches at another address than they advertise: their names, by advertised URL. */
  aliases: ReadonlyMap<string, string> = new Map();
  readonly #nodes = new Map<string, PoolNode>();
  /** Undefined after a change of `#nodes` or of a name. */
  #byName: ReadonlyMap<string, readonly PoolNode[]> | undefined;
  readonly #dropped = new Set<string>();
  readonly #seeds: readonly string[];
  readonly #random: Random;

  constructor(seeds: readonly string[], random: Random) {
    this.#seeds = seeds;
    this.#random = random;
    for (const url of seeds) this.#nodes.set(url, newNode(url));
  }

  /**
   * Applies a listing. Unlisted agents are removed, except seeds, which remain as a fallback.
   *
   * @param isComplete if false, an unlisted agent is removed only if it is listed at another address
   * @returns the removed URLs
   */
  apply(listing: readonly ListedAgent[], nowMs: number, isComplete = true): string[] {
    this.#byName = undefined;
    const usable = listing.filter(({ url }) => url !== '' && !this.#dropped.has(url));
    const listed = new Map(usable.map((agent) => [agent.url, agent]));
    for (const [url, agent] of listed) this.#update(url, agent, nowMs);
    const names = new Set(isComplete ? [] : listing.map(({ name }) => name));
    const removed: string[] = [];
    for (const node of this.#nodes.values()) {
      if (listed.has(node.url) || !(isComplete || names.has(node.name))) continue;
      markDead(node);
      // The agent may have moved, so this address no longer identifies it.
      node.name = '';
      if (this.#seeds.includes(node.url)) continue;
      this.#nodes.delete(node.url);
      removed.push(node.url);
    }
    return removed;
  }

  /** Treats a seed as unlisted, rather than as down, until it is readmitted. The last agent stays in the pool, as dead. */
  drop(url: string): void {
    this.#byName = undefined;
    this.#dropped.add(url);
    const node = this.#nodes.get(url);
    if (node !== undefined) markDead(node);
    if (this.#nodes.size > 1) this.#nodes.delete(url);
  }

  readmit(url: string): void {
    this.#byName = undefined;
    this.#dropped.delete(url);
    for (const dropped of this.#dropped) this.#nodes.delete(dropped);
    this.#nodes.set(url, { ...newNode(url), isAlive: false });
  }

  byUrl(url: string): PoolNode | undefined {
    return this.#nodes.get(url);
  }

  nodes(): readonly PoolNode[] {
    return [...this.#nodes.values()];
  }

  some(isWanted: (node: PoolNode) => boolean): boolean {
    return this.#nodes.values().some(isWanted);
  }

  isAlive(url: string): boolean {
    return this.#nodes.get(url)?.isAlive === true;
  }

  byName(name: string): PoolNode | undefined {
    const lower = name.toLowerCase();
    this.#byName ??= Map.groupBy(this.#nodes.values(), (node) => node.name.toLowerCase());
    const named = this.#byName.get(lower) ?? [];
    return named.find(({ isAlive }) => isAlive) ?? named[0];
  }

  leader(nowMs: number): PoolNode | undefined {
    for (const node of this.#nodes.values()) if (node.isLeader && isUsable(node, nowMs)) return node;
    return undefined;
  }

  /** The last reported leader, even if it is unresponsive. */
  lastKnownLeader(): PoolNode | undefined {
    for (const node of this.#nodes.values()) if (node.isLeader) return node;
    return undefined;
  }

  /** Agents eligible to own services: clients, or servers if no client is eligible. Draining ones are the last resort. */
  owners(nowMs: number): readonly PoolNode[] {
    const able = this.nodes().filter((node) => canOwn(node, nowMs));
    const willing = able.filter(({ isDraining }) => !isDraining);
    return withRole(willing.length > 0 ? willing : able, 'client');
  }

  /** Agents that gossip reports alive, and that have failed several trial requests in a row. */
  unreachable(): readonly PoolNode[] {
    return this.nodes().filter(
      ({ circuit, isAlive, name }) =>
        isAlive && name !== '' && circuit.state !== 'closed' && circuit.trips >= UNREACHABLE_TRIPS,
    );
  }

  /** Agents reported dead by the last listing, unless one with the same name is alive at another address. */
  dead(): readonly PoolNode[] {
    const dead = this.nodes().filter(({ isAlive, name }) => !isAlive && name !== '');
    return dead.filter(({ name }) => !this.nodes().some((node) => node.isAlive && node.name === name));
  }

  usable(nowMs: number): readonly PoolNode[] {
    return this.nodes().filter((node) => isUsable(node, nowMs));
  }

  /**
   * Records an outcome in the agent's circuit breaker. `slow` is ignored if too many agents are already
   * ejected.
   *
   * @returns whether this event ejected the agent
   */
  note(node: PoolNode, event: CircuitEvent, nowMs: number): boolean {
    const { circuit } = node;
    const alive = event === 'slow' ? this.nodes().filter(({ isAlive }) => isAlive) : [];
    const ejected = alive.filter((each) => each.circuit.state !== 'closed').length;
    if (event === 'slow' && ejected + 1 > alive.length * MAX_SLOW_SHARE) return false;
    if (event === 'answered') {
      node.hasResponded = true;
      node.isSilent = false;
    }
    const isGood = event === 'answered' || event === 'trial';
    node.circuit = step(circuit, event, nowMs, isGood ? 0 : this.#random.next());
    return circuit.state === 'closed' && node.circuit.state === 'open';
  }

  /** Returns the live agents whose backoff has elapsed and that need a probe. */
  dueForTrial(nowMs: number): readonly PoolNode[] {
    return this.nodes().filter((node) => node.isAlive && admits(node.circuit, nowMs) === 'trial');
  }

  /** Whether an agent that is not cut off could take another blocking query. */
  hasRoomWithLeader(nowMs: number, maxBlockingQueries: number): boolean {
    return this.usable(nowMs).some((node) => !isCutOff(node, nowMs) && !isFull(node, maxBlockingQueries));
  }

  /**
   * Selects an agent. Those that are cut off from the leader come after the others. Ejected and dead agents are the last
   * resort, because health information may be wrong.
   *
   * @param maxBlockingQueries the per-agent limit without multiplexing; Infinity for a non-blocking request
   * @returns undefined when every eligible agent was tried
   */
  pick(
    prefer: Preference,
    tried: ReadonlySet<PoolNode>,
    nowMs: number,
    maxBlockingQueries: number,
    audience = ANY_AGENT,
  ): PoolNode | undefined {
    if (prefer.kind === 'only') {
      const node = this.#nodes.get(prefer.url);
      return node === undefined || tried.has(node) ? undefined : node;
    }
    const leader = prefer.kind === 'leader' ? this.leader(nowMs) : undefined;
    const isLeaderReady = leader?.circuit.state === 'closed' && leader.level >= audience.minLevel;
    if (isLeaderReady && !tried.has(leader) && !isFull(leader, maxBlockingQueries)) return leader;
    const open: PoolNode[] = [];
    const cutOff: PoolNode[] = [];
    const unhealthy: PoolNode[] = [];
    let isAnyCutOff = false;
    for (const node of this.#nodes.values()) {
      if (!this.isIn(audience, node)) continue;
      const isAvoided = isCutOff(node, nowMs) && isMovable(prefer);
      isAnyCutOff ||= isAvoided;
      if (tried.has(node) || isFull(node, maxBlockingQueries)) continue;
      // A blocking query is no trial: it would wait on an agent that is still unreachable, and miss changes.
      const awaitsTrial = node.circuit.state !== 'closed' && Number.isFinite(maxBlockingQueries);
      if (awaitsTrial || !isUsable(node, nowMs)) unhealthy.push(node);
      else if (node.isLeader && prefer.kind === 'leader') return node;
      else (isAvoided ? cutOff : open).push(node);
    }
    // Any client agent may be forwarding to a server that is cut off.
    if (open.length > 0)
      return this.#choose(isAnyCutOff && prefer.kind === 'any' ? SERVER : prefer, open, nowMs);
    if (cutOff.length > 0) return this.#choose(prefer, cutOff, nowMs);
    return unhealthy.sort(
      (a, b) => Number(a.isSilent) - Number(b.isSilent) || retryAtMs(a.circuit) - retryAtMs(b.circuit),
    )[0];
  }

  isIn({ isConfidential, minLevel }: Audience, { level, name, role, url }: PoolNode): boolean {
    if (level < minLevel) return false;
    return (
      !isConfidential || role === 'server' || this.#seeds.includes(url) || this.aliases.get(url) === name
    );
  }

  #choose(prefer: Exclude<Preference, { kind: 'only' }>, open: readonly PoolNode[], nowMs: number) {
    switch (prefer.kind) {
      case 'leader':
      case 'server':
        return this.#leastBusy(withRole(open, 'server'), nowMs);
      case 'any':
        return this.#leastBusy(open, nowMs);
      case 'client':
        return this.#leastBusy(withRole(open, 'client'), nowMs);
      case 'stable':
        return byRendezvous(prefer.key, withRole(open, 'server'), ({ name, url }) => name || url)[0];
    }
  }

  /** Power of two choices: near-optimal balancing without herding (Mitzenmacher 2001). */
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
    if (agent.name !== '') node.isSilent = false;
    node.name = agent.name;
    node.role = agent.role;
    node.address = agent.address ?? '';
    node.key = agent.key ?? node.key;
    // Services that it took would not reach the catalog.
    node.isDraining = agent.isDraining === true || agent.isCutOff === true;
    node.level = agent.level ?? (agent.isAlive ? 0 : node.level);
    node.isLeader = agent.isLeader && agent.isAlive;
    if (!agent.isAlive) markDead(node);
    node.isAlive = agent.isAlive;
  }
}

export function isUsable(node: PoolNode, nowMs: number): boolean {
  return node.isAlive && !node.isSilent && admits(node.circuit, nowMs) !== 'none';
}

export function isCutOff({ cutOffUntilMs, isLeader }: PoolNode, nowMs: number): boolean {
  return nowMs < cutOffUntilMs && !isLeader;
}

/** Whether the request concerns replicated state, so that an agent with a leader serves it better. */
export function isMovable(prefer: Preference): boolean {
  return prefer.kind !== 'only' && (prefer.kind !== 'stable' || prefer.isLocal !== true);
}

/**
 * Whether the agent receives requests for the IDs that it owns. Half-open agents do, because a registration
 * diverted during a trial would stay on the other agent.
 */
export function canOwn(node: PoolNode, nowMs: number): boolean {
  return isUsable(node, nowMs) || (node.isAlive && node.circuit.state === 'half-open');
}

function isFull(
  { outstanding, blockingQueries, multiplexedCapacity }: PoolNode,
  maxBlockingQueries: number,
): boolean {
  return (
    blockingQueries >= Math.max(maxBlockingQueries, multiplexedCapacity) ||
    outstanding - blockingQueries >= MAX_REQUESTS_PER_AGENT
  );
}

/** Also aborts in-flight reads so that they can be retried elsewhere. */
export function markDead(node: PoolNode): void {
  const wasAlive = node.isAlive;
  node.isAlive = false;
  node.isLeader = false;
  if (!wasAlive) return;
  node.deaths++;
  abandonRequests(node, 'unresponsive');
}

/** Aborts the agent's retryable requests so that they fail over. */
export function abandonRequests(node: PoolNode, reason: AbandonReason): void {
  for (const abandon of node.abandon.all()) abandon(reason);
}

/** In-flight requests, divided by the slow-start weight. */
function loadOf(node: PoolNode, nowMs: number): number {
  return (node.outstanding + 1) / shareOf(node.circuit, nowMs);
}

/** Filters by role, or returns all nodes if none has it. */
function withRole(nodes: readonly PoolNode[], role: 'server' | 'client'): readonly PoolNode[] {
  const matching = nodes.filter((node) => node.role === role);
  return matching.length > 0 ? matching : nodes;
}

/** A seed counts as a live server until the first listing. */
function newNode(url: string): PoolNode {
  return {
    url,
    name: '',
    role: 'server',
    address: '',
    key: '',
    isLeader: false,
    isAlive: true,
    deaths: 0,
    hasResponded: false,
    isSilent: false,
    pollError: '',
    refusesCertificate: false,
    refusedAtMs: Number.NEGATIVE_INFINITY,
    isDraining: false,
    level: 0,
    circuit: CLOSED,
    cutOffUntilMs: Number.NEGATIVE_INFINITY,
    outstanding: 0,
    blockingQueries: 0,
    multiplexedCapacity: 0,
    abandon: new Slots(),
  };
}
