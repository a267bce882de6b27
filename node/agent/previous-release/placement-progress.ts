/** Tracks how current an agent's placements are, so that a gateway of 0.11.0 can merge the lists of several agents consistently. */

import { type Clock, until } from '../../../shared/env.ts';

/** An agent that has not learned of a move by then is cut off, and must not delay further lists. */
const MOVE_MAX_AGE_MS = 10_000;
/** Below the gateway's timeout for a list. */
const CATCH_UP_MS = 1000;

export class PlacementProgress {
  readonly #clock: Clock;
  readonly #refresh: () => Promise<void>;
  #applied = 0;
  #moved = 0;
  #movedMs = 0;

  /** @param refresh applies the leader's placements, and never rejects */
  constructor(clock: Clock, refresh: () => Promise<void>) {
    this.#clock = clock;
    this.#refresh = refresh;
  }

  indexes(): { readonly applied: number; readonly moved: number } {
    const isRecent = this.#clock.monotonicMs() - this.#movedMs < MOVE_MAX_AGE_MS;
    return { applied: this.#applied, moved: isRecent ? this.#moved : 0 };
  }

  applied(index: number): void {
    this.#applied = index;
  }

  moved(index: number): void {
    this.#moved = Math.max(index, this.indexes().moved);
    this.#movedMs = this.#clock.monotonicMs();
  }

  /** Makes one bounded attempt to reach the index. Never rejects. */
  async catchUp(index: number): Promise<void> {
    if (index <= this.#applied) return;
    await until(this.#clock, CATCH_UP_MS, (done) => {
      void this.#refresh().then(done);
      return () => undefined;
    });
  }
}
