/** Derives the replication metrics from the core's inputs and state. */

import type { RaftCore } from '../core/core.ts';
import type { Message } from '../core/messages.ts';
import type { NodeId, RaftPeer, Term } from '../types.ts';
import type { ResolvedOptions } from './options.ts';

export class CoreObserver {
  readonly #options: ResolvedOptions;
  /** The peers and commit index last reported to the observer. */
  #observedPeers: readonly RaftPeer[] | undefined;
  #observedCommitIndex = 0;

  constructor(options: ResolvedOptions) {
    this.#options = options;
  }

  stepped(
    { state }: RaftCore,
    input: Parameters<RaftCore['step']>[0],
    termBefore: Term,
    startMs: number,
  ): void {
    const { replication } = this.#options;
    const kind = input.kind === 'message' ? input.message.kind : undefined;
    if (state.term > termBefore && state.role !== 'follower')
      replication?.processed('campaign', this.#nowMs() - startMs);
    else if (kind === 'append' || kind === 'heartbeat' || kind === 'vote-request')
      replication?.processed(kind, this.#nowMs() - startMs);
  }

  flushed({ state }: RaftCore): void {
    const { id, replication } = this.#options;
    const { peers } = state.configurations.current;
    if (peers !== this.#observedPeers)
      replication?.configured(peers.map((peer) => peer.id).filter((peer) => peer !== id));
    if (state.role === 'leader' && state.commitIndex > this.#observedCommitIndex)
      replication?.committed(state.commitIndex - this.#observedCommitIndex);
    this.#observedPeers = peers;
    this.#observedCommitIndex = state.commitIndex;
  }

  received(from: NodeId, message: Message): void {
    const { replication } = this.#options;
    const isReply = message.kind === 'append-reply' || message.kind === 'heartbeat-reply';
    // Round 0 marks a reply without a stamp. Other stamps carry this server's own clock.
    if (replication === undefined || !isReply || message.stamp.round === 0) return;
    const elapsedMs = Math.max(0, this.#nowMs() - message.stamp.sentAtMs);
    replication.replied(message.kind === 'append-reply' ? 'append' : 'heartbeat', from, elapsedMs);
  }

  #nowMs(): number {
    return this.#options.env.clock.monotonicMs();
  }
}
