/** Detects a dead connection with periodic pings. */

import { type Clock, repeat, type Timer } from '../env.ts';

/** With the interval between pings, a dead connection is detected within 9.6 s. */
export const KEEPALIVE_TIMEOUT_MS = 7200;
const PINGS_PER_TIMEOUT = 3;
const PROBE_MS = 1000;

export interface KeepaliveOptions {
  readonly clock: Clock;
  /** How long the peer may take to respond to a ping. */
  readonly timeoutMs: number;
  /** Called every third of the timeout. */
  readonly ping: () => void;
  /** Called with each further ping while an earlier one is unanswered. */
  readonly overdue?: (() => void) | undefined;
  readonly dead: () => void;
}

/**
 * Invariant: `#unanswered` counts the pings since the peer was last heard. Nothing else resets it, so no pattern of
 * requests can postpone the verdict. It counts pings instead of time, so that a stall of this process counts only once.
 */
export class Keepalive {
  readonly #options: KeepaliveOptions;
  readonly #ticks: Timer;
  #probe: Timer | undefined;
  #unanswered = 0;

  constructor(options: KeepaliveOptions) {
    this.#options = options;
    this.#ticks = repeat(options.clock, options.timeoutMs / PINGS_PER_TIMEOUT, () => this.#tick());
  }

  /** Whether a ping has been unanswered for a whole interval. */
  get isOverdue(): boolean {
    return this.#unanswered > 1;
  }

  /** Records that the peer has sent something. */
  heard(): void {
    this.#unanswered = 0;
    this.#probe?.cancel();
    this.#probe = undefined;
  }

  /** Pings a peer against which there is other evidence, and gives it a second to respond. */
  probe(): void {
    const { clock, dead, ping } = this.#options;
    this.#probe ??= clock.setTimer(PROBE_MS, dead);
    ping();
  }

  stop(): void {
    this.#ticks.cancel();
    this.#probe?.cancel();
  }

  #tick(): void {
    const { dead, overdue, ping } = this.#options;
    if (++this.#unanswered > PINGS_PER_TIMEOUT) {
      dead();
      return;
    }
    if (this.isOverdue) overdue?.();
    ping();
  }
}
