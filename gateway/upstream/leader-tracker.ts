/** Tracks the leader across pool listings, and abandons the requests that are pending at a replaced leader. */

import type { Clock } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import type { PendingPolls } from './agent-polls.ts';
import { abandonRequests, isUsable, type NodePool, type PoolNode } from './node-pool.ts';

/** How long a silent leader counts as an election, and a deposed one may go on claiming leadership. */
const ELECTION_MS = 10_000;

interface Options {
  readonly pool: NodePool;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class LeaderTracker {
  /** The last known leader. */
  leader: PoolNode | undefined;
  readonly #options: Options;
  readonly #open: PendingPolls;
  /** When the leader became unresponsive or stepped down. */
  #silentSinceMs: number | undefined;
  #deposed: { readonly url: string; readonly untilMs: number } | undefined;

  /** @param open the polls that have no response yet */
  constructor(options: Options, open: PendingPolls) {
    this.#options = options;
    this.#open = open;
  }

  get isElecting(): boolean {
    return (
      this.#options.clock.monotonicMs() - (this.#silentSinceMs ?? Number.NEGATIVE_INFINITY) < ELECTION_MS
    );
  }

  /** Whether the agent is the last known leader or its recently deposed predecessor, whose claims to lead may be stale. */
  isFormer(url: string): boolean {
    const deposed = this.#deposed;
    return (
      url === this.leader?.url ||
      (url === deposed?.url && this.#options.clock.monotonicMs() < deposed.untilMs)
    );
  }

  /** Call after a listing has been applied to the pool. */
  listed(): void {
    const { clock, logger, pool } = this.#options;
    const [leader, now, nowMs] = [this.leader, pool.lastKnownLeader(), clock.monotonicMs()];
    const isSilent = leader !== undefined && (this.#open.has(leader) || !isUsable(leader, nowMs));
    if (leader !== undefined && now !== undefined && now !== leader) {
      this.#deposed = { url: leader.url, untilMs: nowMs + ELECTION_MS };
      if (isSilent) {
        logger.warn('unresponsive leader has been replaced', { old: leader.url, new: now.url });
        abandonRequests(leader, 'unresponsive');
      }
      // A deposed leader that is cut from its peers holds its requests, and those that other servers forwarded to it.
      for (const node of pool.nodes())
        if (node.role === 'server' && node !== now) abandonRequests(node, 'new leader');
    }
    const isAwaited = leader !== undefined && (now === undefined || (now === leader && isSilent));
    this.#silentSinceMs = isAwaited ? (this.#silentSinceMs ?? nowMs) : undefined;
    this.leader = now ?? leader;
  }
}
