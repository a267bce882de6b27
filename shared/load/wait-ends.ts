/** Spreads the ends of long waits that began together, so that renewing them causes no pause. A wait is only a maximum. */

import { textHash } from '../collections/text-hash.ts';

/** Shorter waits never change. */
const MIN_WAIT_MS = 60_000;
/** A program with fewer waits keeps them. It may be a script that sleeps on one, or a lock that tries for a fixed time. */
export const MIN_WAITS_OF_CALLER = 256;
/** The jitter of the shortest wait spreads its ends over about this time. */
const SLOT_MS = 4000;
/** A process renews this many waits per second with about a sixth of its time. */
const RENEWALS_PER_SECOND = 400;
/** Waits that have been spread over half of their time end at twice their mean rate, and must then stay as they are. */
const CROWD_FACTOR = 3;

export interface PlannedWait {
  readonly waitMs: number;
  /** Call once, when the wait has ended for any reason. */
  release(): void;
}

/** Invariant: `#slots` holds the number of planned ends per slot, never 0, and `#perSecond` is the sum of their waits' inverses. */
export class WaitEnds {
  readonly #slots = new Map<number, number>();
  #perSecond = 0;

  /**
   * @param subject equal for the requests that may share one upstream wait, which therefore get the same end
   * @param waitsOfCaller how many the caller holds
   * @returns undefined for a short wait. Otherwise at least half of `waitMs`
   */
  plan(nowMs: number, waitMs: number, subject: string, waitsOfCaller: number): PlannedWait | undefined {
    if (waitMs < MIN_WAIT_MS) return undefined;
    const roomPerSecond = Math.max(RENEWALS_PER_SECOND, CROWD_FACTOR * this.#perSecond);
    const isCrowded = (this.#slots.get(slotOf(nowMs + waitMs)) ?? 0) >= (roomPerSecond * SLOT_MS) / 1000;
    const periodMs = waitMs / 2;
    const earlyMs =
      isCrowded && waitsOfCaller >= MIN_WAITS_OF_CALLER ? (nowMs + waitMs + textHash(subject)) % periodMs : 0;
    const slot = slotOf(nowMs + waitMs - earlyMs);
    this.#count(slot, waitMs, 1);
    return { waitMs: waitMs - earlyMs, release: () => this.#count(slot, waitMs, -1) };
  }

  #count(slot: number, waitMs: number, change: 1 | -1): void {
    const count = (this.#slots.get(slot) ?? 0) + change;
    if (count > 0) this.#slots.set(slot, count);
    else this.#slots.delete(slot);
    this.#perSecond = this.#slots.size === 0 ? 0 : this.#perSecond + (change * 1000) / waitMs;
  }
}

function slotOf(atMs: number): number {
  return Math.floor(atMs / SLOT_MS);
}
