/** Injects the faults of agents, and knows how long each agent has been free of them. */

import { NODES, SERVERS, type SecuredCluster } from '../secured/cluster.ts';
import { type AgentStep, GATEWAYS } from './steps.ts';

/** Covers an election, a failover, and an agent's longest pause between attempts to sync, which is 30 s. */
export const SETTLE_MS = 40_000;

/** With more, the stand-in for gossip would declare healthy agents dead, because most others cannot reach them. */
const MAX_FAULTS = 2;

type Fault = Exclude<AgentStep['kind'], 'return' | 'rebuild'>;
type Link = readonly [from: string, to: string];

/** Invariant: an agent has at most one fault, and at most one server has one or is recovering from it. */
export class Agents {
  readonly #cluster: SecuredCluster;
  readonly #faults = new Map<string, { readonly kind: Fault; readonly cuts: Link[] }>();
  readonly #changedMs = new Map<string, number>();

  constructor(cluster: SecuredCluster) {
    this.#cluster = cluster;
  }

  /** @returns false if the step does not apply */
  async apply({ agent, kind }: AgentStep): Promise<boolean> {
    if (!this.#applies({ agent, kind })) return false;
    this.#changedMs.set(agent, this.#cluster.nowMs);
    if (kind === 'return') await this.#repair(agent);
    else if (kind === 'rebuild') await this.#rebuild(agent);
    else await this.#inject(agent, kind);
    this.#changedMs.set(agent, this.#cluster.nowMs);
    return true;
  }

  async changeLeader(): Promise<void> {
    if (SERVERS.some((server) => this.#faults.has(server))) return;
    this.#changedMs.set('leader', this.#cluster.nowMs);
    await this.#cluster.changeLeader();
    this.#changedMs.set('leader', this.#cluster.nowMs);
  }

  isRunning(agent: string): boolean {
    return this.#cluster.agent(agent).host.isUp;
  }

  /** Whether a request from a gateway can have reached the agent since that time. */
  wasReachable(agent: string, sinceMs: number): boolean {
    return !this.#faults.has(agent) || this.#lastChangeMs([agent]) >= sinceMs;
  }

  /** Whether the agent has no fault, and has had time to recover from its own and the servers' last one. */
  isSteady(agent: string): boolean {
    return !this.#faults.has(agent) && this.#haveSettled([agent, 'leader', ...SERVERS]);
  }

  /** Whether the cluster has had time to react to every fault and repair. */
  get isCalm(): boolean {
    return this.#haveSettled(['leader', ...NODES]);
  }

  /** Whether a request can still be waiting behind a cut link, or for a leader. */
  get mayDelayRequests(): boolean {
    return !this.isCalm || [...this.#faults.values()].some(({ cuts }) => cuts.length > 0);
  }

  #applies({ agent, kind }: AgentStep): boolean {
    const isServer = SERVERS.includes(agent);
    if (kind === 'rebuild') return !isServer;
    if (kind === 'return') return this.#faults.has(agent);
    if (this.#faults.size >= MAX_FAULTS) return false;
    return isServer ? SERVERS.every((server) => this.isSteady(server)) : !this.#faults.has(agent);
  }

  async #inject(agent: string, kind: Fault): Promise<void> {
    const cluster = this.#cluster;
    this.#faults.set(agent, { kind, cuts: [] });
    if (kind === 'cut-off') this.#cut(agent, [...NODES.filter((node) => node !== agent), ...GATEWAYS]);
    else if (kind === 'cut-from-gateways') this.#cut(agent, GATEWAYS);
    // On SIGTERM, a server stays a member, and a client agent leaves.
    else if (kind === 'leave' && SERVERS.includes(agent)) await cluster.stop(agent);
    else {
      if (kind === 'leave') await cluster.agent(agent).lan.leave();
      cluster.kill(agent);
    }
  }

  #cut(agent: string, peers: readonly string[]): void {
    const cluster = this.#cluster;
    for (const peer of peers) {
      const [here, there] = [cluster.ipOf(agent), cluster.ipOf(peer)];
      cluster.links.cut(here, there);
      cluster.links.cut(there, here);
      this.#faults.get(agent)?.cuts.push([here, there], [there, here]);
      if (GATEWAYS.includes(peer)) cluster.closeConnections(peer, agent);
    }
  }

  async #repair(agent: string): Promise<void> {
    if (!this.isRunning(agent)) await this.#cluster.restart(agent);
    this.#heal(agent);
  }

  async #rebuild(agent: string): Promise<void> {
    this.#cluster.kill(agent);
    await this.#cluster.startEmpty(agent, false);
    this.#heal(agent);
    for (const [other, { kind }] of this.#faults) if (kind === 'cut-off') this.#cut(other, [agent]);
  }

  #heal(agent: string): void {
    for (const link of this.#faults.get(agent)?.cuts ?? []) this.#cluster.links.heal(...link);
    this.#faults.delete(agent);
  }

  #haveSettled(names: readonly string[]): boolean {
    return this.#cluster.nowMs - this.#lastChangeMs(names) >= SETTLE_MS;
  }

  #lastChangeMs(names: readonly string[]): number {
    return Math.max(...names.map((name) => this.#changedMs.get(name) ?? Number.NEGATIVE_INFINITY));
  }
}
