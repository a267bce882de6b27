/**
 * Tracks a leader that removed itself from the Raft configuration. It appears alive in gossip until its leave
 * completes, and the next leader must not add it back in the meantime.
 */

import type { Clock } from '../../../shared/env.ts';
import type { GossipEvent } from '../../gossip/types.ts';
import type { NodeId, RaftEvent } from '../../raft/types.ts';

/** A graceful leave times out after 15 s. A server still alive by then is no longer treated as leaving. */
const LEAVE_LIMIT_MS = 15_000;

/**
 * Runs on every server, since any may become leader. A server that is catching up may mistake a leader not
 * yet in its log for a departed one, but that is corrected before it can lead. Invariant: `#departed` is not
 * in `#peers`.
 */
export class DepartedLeader {
  readonly #clock: Clock;
  #leader: NodeId | undefined;
  /** undefined until a configuration is reported. */
  #peers: ReadonlySet<NodeId> | undefined;
  #departed: { readonly id: NodeId; readonly untilMs: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Only the leader changes the configuration, so a configuration without it means that it removed itself.
   * The leadership and configuration events may arrive in either order.
   */
  onRaft(event: RaftEvent): void {
    if (event.kind === 'leadership') {
      if (event.leader === undefined || event.leader.id === this.#leader) return;
      this.#leader = event.leader.id;
    } else if (event.kind === 'configuration') {
      this.#peers = new Set(event.peers.map(({ id }) => id));
      if (this.#departed !== undefined && this.#peers.has(this.#departed.id)) this.#departed = undefined;
    } else {
      return;
    }
    if (this.#leader === undefined || this.#peers === undefined || this.#peers.has(this.#leader)) return;
    this.#departed = { id: this.#leader, untilMs: this.#clock.monotonicMs() + LEAVE_LIMIT_MS };
  }

  /** Any change in the member's status ends the leave, so that it can join again. */
  onGossip(event: GossipEvent): void {
    if (event.kind === 'user' || event.kind === 'member-update') return;
    if (event.members.some(({ tags }) => tags.id === this.#departed?.id)) this.#departed = undefined;
  }

  /** @param id node UUID */
  isLeaving(id: string): boolean {
    return this.#departed?.id === id && this.#clock.monotonicMs() < this.#departed.untilMs;
  }
}
