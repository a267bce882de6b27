/** Decides when a failing check's new reason is synced ahead of `check_update_interval`. */

import type { Clock, Timer } from '../../../shared/env.ts';

const FIRST_HOLD_MS = 1000;
const MAX_HOLD_MS = 60_000;
/** A reason that has lasted this long resets the hold. */
const STABLE_MS = 300_000;

interface Hold {
  readonly sinceMs: number;
  readonly holdMs: number;
  readonly timer: Timer;
}

/**
 * A reason must last for a hold time, which doubles with each change. Output that has other words in every run
 * therefore stops causing writes once the hold exceeds the check's interval.
 */
export class ReasonChanges {
  readonly #clock: Clock;
  readonly #holds = new Map<string, Hold>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  changed(checkId: string, sync: () => void): void {
    const sinceMs = this.#clock.monotonicMs();
    const last = this.#holds.get(checkId);
    last?.timer.cancel();
    const wasStable = last === undefined || sinceMs - last.sinceMs >= STABLE_MS;
    const holdMs = wasStable ? FIRST_HOLD_MS : Math.min(2 * last.holdMs, MAX_HOLD_MS);
    this.#holds.set(checkId, { sinceMs, holdMs, timer: this.#clock.setTimer(holdMs, sync) });
  }

  forget(checkId: string): void {
    this.#holds.get(checkId)?.timer.cancel();
    this.#holds.delete(checkId);
  }

  clear(): void {
    for (const checkId of this.#holds.keys()) this.forget(checkId);
  }
}
