/**
 * Limits how fast blocking queries are resent. One failure interrupts all of them at once, so they would otherwise use
 * up the retry budget, and other requests would queue behind them in the gateway and at the next agent.
 */

import { type RateLimit, TokenBucket } from '../../shared/async/token-bucket.ts';
import { getter } from './agent-polls.ts';
import type { Upstream } from './attempt.ts';
import { LEADER_PROBE_TARGET } from './leader-contact.ts';
import type { PoolNode } from './node-pool.ts';

export const RETRY_BUDGET: RateLimit = { burst: 500, perSecond: 50 };

/** Resumes 10,000 queries in 1.25 s. */
const BATCH_SIZE = 80;
const BATCH_MS = 10;
/** Keeps the leader busy, while another request waits behind this many batches at most. */
const MAX_UNREAD_BATCHES = 2;

/** Invariant: a timer is set while `#waiting`, which holds at most one entry per request, is not empty. */
export class Resumptions {
  /** Takes the place of the other requests' retry budget. */
  readonly budget = new TokenBucket(RETRY_BUDGET);
  readonly #pace = new TokenBucket({ burst: 2 * BATCH_SIZE, perSecond: (BATCH_SIZE * 1000) / BATCH_MS });
  readonly #waiting: (() => void)[] = [];
  readonly #unreadBatches = new WeakMap<PoolNode, number>();
  readonly #upstream: Upstream;

  constructor(upstream: Upstream) {
    this.#upstream = upstream;
  }

  /** @returns undefined if the query may be resent now, otherwise a promise for its turn */
  turn(): Promise<void> | undefined {
    const { clock } = this.#upstream;
    if (this.#waiting.length === 0) {
      if (this.#pace.take(clock.monotonicMs()) > 0) return undefined;
      clock.setTimer(BATCH_MS, this.#release);
    }
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  readonly #release = (): void => {
    const { clock, pool } = this.#upstream;
    const leader = pool.leader(clock.monotonicMs());
    if (leader === undefined || (this.#unreadBatches.get(leader) ?? 0) < MAX_UNREAD_BATCHES) {
      const count = this.#pace.take(clock.monotonicMs(), this.#waiting.length);
      for (const resume of this.#waiting.splice(0, count)) resume();
      if (leader !== undefined) queueMicrotask(() => this.#followBatch(leader));
    }
    if (this.#waiting.length > 0) clock.setTimer(BATCH_MS, this.#release);
  };

  /** A blocking query gives no sign that it has been read, so a short request follows each batch. */
  #followBatch(leader: PoolNode): void {
    const { settings, transport } = this.#upstream;
    const add = (batches: number) =>
      this.#unreadBatches.set(leader, (this.#unreadBatches.get(leader) ?? 0) + batches);
    const ended = () => add(-1);
    add(1);
    getter({ token: settings.token, transport })(leader.url, LEADER_PROBE_TARGET).then(ended, ended);
  }
}
