/** Spreads the work on thousands of blocking queries that one event interrupts, so that other requests pass in between. */

import type { Clock } from '../env.ts';

const BATCH_SIZE = 100;
const PAUSE_MS = 8;

/** Invariant: a timer is set while `#started` is positive. Each request has at most one entry in `#waiting`. */
export class BurstPacer {
  readonly #clock: Clock;
  readonly #waiting: (() => void)[] = [];
  #started = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs the work at once, unless the current batch is full. */
  run(work: () => void): void {
    if (this.#started >= BATCH_SIZE) {
      this.#waiting.push(work);
      return;
    }
    if (this.#started++ === 0) this.#clock.setTimer(PAUSE_MS, () => this.#nextBatch());
    work();
  }

  #nextBatch(): void {
    this.#started = 0;
    for (const work of this.#waiting.splice(0, BATCH_SIZE)) this.run(work);
  }
}
