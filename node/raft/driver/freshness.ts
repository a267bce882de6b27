/** Measures how old a server's applied state is. A heartbeat alone proves only that the leader is alive. */

import { quorumContactMs } from '../core/leader.ts';
import type { CoreState } from '../core/state.ts';
import type { LogIndex, Term } from '../types.ts';

/** A commit index that the leader announced at a local time. */
interface Announcement {
  readonly index: LogIndex;
  readonly term: Term;
  readonly atMs: number;
}

/** Beyond this, the newest announcement replaces the one before it, which can only overstate the age. */
const MAX_PENDING = 1024;
/** A shorter lag is normal under load, and after a pause for garbage collection. */
const MIN_BEHIND_MS = 1000;

/** Invariant: `#pending` has one term, and ascends by index and time. */
export class Freshness {
  #pending: Announcement[] = [];
  /** The last time at which the leader had committed no more than this server has now applied. */
  #currentAtMs: number | undefined;
  /** The start of the uninterrupted contact with the current leader. */
  #following: { readonly term: Term; readonly sinceMs: number } | undefined;
  #isBehind = false;

  /** Whether the server hears from a leader, but has not kept up for two election timeouts. */
  get isBehind(): boolean {
    return this.#isBehind;
  }

  /** @returns undefined if the state has not been current since the start */
  ageMs(nowMs: number): number | undefined {
    return this.#currentAtMs === undefined ? undefined : Math.max(0, nowMs - this.#currentAtMs);
  }

  /** Records the commit index of an append or heartbeat from the current leader. */
  announced(commitIndex: LogIndex, term: Term, atMs: number): void {
    if (this.#pending[0]?.term !== term) this.#pending.length = 0;
    const last = this.#pending.at(-1);
    // A heartbeat may understate the commit index, so it never lowers that of an append.
    const index = last !== undefined && last.index > commitIndex ? last.index : commitIndex;
    if (last?.index === index || this.#pending.length >= MAX_PENDING) this.#pending.pop();
    this.#pending.push({ index, term, atMs });
  }

  /** Call after each turn. */
  update(state: Readonly<CoreState>, appliedIndex: LogIndex): void {
    const { leadership } = state;
    // Another server may have led since a quorum last followed this one.
    if (leadership !== undefined && appliedIndex >= leadership.firstIndex)
      this.#currentAtMs = Math.max(quorumContactMs(state, leadership), leadership.electedAtMs);
    for (let next = this.#pending[0]; next && next.index <= appliedIndex; next = this.#pending[0]) {
      this.#pending.shift();
      // An index from an earlier term is only a lower bound of the commit index.
      if (state.log.termAt(next.index) === next.term) this.#currentAtMs = next.atMs;
    }
    const limitMs = Math.max(2 * state.options.timing.electionMs, MIN_BEHIND_MS);
    this.#isBehind = this.#lagMs(state) > (this.#isBehind ? limitMs / 2 : limitMs);
  }

  /** The time for which messages have arrived without making the state current. An election does not count. */
  #lagMs({ lastContactMs, leader, role, term }: Readonly<CoreState>): number {
    if (role !== 'follower' || leader === undefined) {
      this.#following = undefined;
      return 0;
    }
    if (this.#following?.term !== term) this.#following = { term, sinceMs: lastContactMs };
    return lastContactMs - Math.max(this.#following.sinceMs, this.#currentAtMs ?? Number.NEGATIVE_INFINITY);
  }
}
