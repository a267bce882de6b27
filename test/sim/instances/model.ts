/** The model of one ID: every state that agrees with what its callers were told. */

import type { Clock } from '../../../shared/env.ts';
import type { Agents } from './agents.ts';
import { type Circumstances, FLOATING, type State, statesAfter, type Write } from './copies.ts';

/** How long a steady agent may take to tell the servers of a change. */
export const SYNC_MS = 2000;

export type Result = 'applied' | 'refused' | 'unknown';

/** Invariant: `states` is not empty, and includes the results of applying any of `#pending` now. */
export class IdModel {
  states: readonly State[] = [[]];
  /** The agents at which another team has an instance with this ID, or may have one. */
  readonly contestedAt = new Set<string>();
  /** When the last write ended. It is infinite during one. */
  writtenMs = 0;
  readonly #agents: Agents;
  readonly #clock: Clock;
  /** Writes with an unknown outcome that may yet arrive. */
  #pending: readonly Write[] = [];
  /** The agents whose copy the servers may not know as it is, each with the time of its change. */
  readonly #unsynced = new Map<string, number>();

  constructor(agents: Agents, clock: Clock) {
    this.#agents = agents;
    this.#clock = clock;
  }

  /** Writes of one ID must not overlap. */
  async record(write: Write, send: () => Promise<Result>): Promise<Result> {
    const startMs = this.#clock.monotonicMs();
    this.writtenMs = Number.POSITIVE_INFINITY;
    const wasSteady = new Set(this.#places().filter((agent) => this.#agents.isSteady(agent)));
    const result = await send();
    this.writtenMs = this.#clock.monotonicMs();
    if (result === 'refused') return result;
    const around: Circumstances = {
      isReachable: (agent) => this.#agents.wasReachable(agent, startMs),
      isSteady: (agent) => wasSteady.has(agent) && this.#agents.isSteady(agent),
      isSynced: (agent) => this.isSynced(agent),
    };
    const touched = write.agent === undefined ? this.#places().filter(around.isReachable) : [write.agent];
    if (result === 'unknown') this.#pending = [...this.#pending, write];
    else this.#setStates(this.states.flatMap((state) => statesAfter(state, write, around)));
    for (const agent of touched) this.#unsynced.set(agent, this.writtenMs);
    this.#allowPending();
    return result;
  }

  /** The catalog may list what the former agent had until the new one has synced. */
  agentRebuilt(agent: string): void {
    if (this.#places().includes(agent)) this.#unsynced.set(agent, this.#clock.monotonicMs());
    this.#setStates(this.states.map((state) => state.filter(({ place }) => place !== agent)));
    this.#allowPending();
  }

  /** Drops the doubts that time has settled. */
  expire(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.writtenMs < SYNC_MS) return;
    if (!this.#agents.mayDelayRequests) this.#pending = [];
    for (const [agent, changedMs] of this.#unsynced)
      if (this.#pending.length === 0 && this.#agents.isSteady(agent) && nowMs - changedMs >= SYNC_MS)
        this.#unsynced.delete(agent);
  }

  isSynced(agent: string): boolean {
    return !this.#unsynced.has(agent);
  }

  /** Whether the servers may believe that the agent has an agent-local copy. */
  mayBeAt(agent: string): boolean {
    return !this.isSynced(agent) || this.#places().includes(agent);
  }

  /** Whether a request through a gateway can mean nothing but this state's only copy, or none. */
  isUnambiguous(state: State): boolean {
    const isOwn = (agent: string): boolean => state.some(({ place }) => place === agent);
    return (
      state.length <= 1 && !this.isContested && !this.hasPending && [...this.#unsynced.keys()].every(isOwn)
    );
  }

  get isContested(): boolean {
    return this.contestedAt.size > 0;
  }

  get hasPending(): boolean {
    return this.#pending.length > 0;
  }

  /** A delayed write can arrive after any later one, and in any circumstances. */
  #allowPending(): void {
    const around = { isReachable: () => true, isSteady: () => false, isSynced: this.isSynced.bind(this) };
    for (const _ of this.#pending)
      for (const write of this.#pending)
        this.#setStates(this.states.flatMap((state) => [state, ...statesAfter(state, write, around)]));
  }

  #setStates(states: readonly State[]): void {
    const sorted = states.map((state) => state.toSorted((a, b) => a.place.localeCompare(b.place)));
    this.states = [...new Map(sorted.map((state) => [JSON.stringify(state), state])).values()];
  }

  /** The agents that have a copy in any state. */
  #places(): string[] {
    return [...new Set(this.states.flat().map(({ place }) => place))].filter((place) => place !== FLOATING);
  }
}
