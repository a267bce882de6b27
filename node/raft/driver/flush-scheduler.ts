/**
 * Schedules the driver's work: a flush at the end of an event loop turn, and a tick at the core's next
 * deadline.
 */

import type { Clock, Timer } from '../../../shared/env.ts';

export interface FlushSchedulerOptions {
  readonly clock: Clock;
  readonly endOfTurn: (run: () => void) => void;
  /** Runs one pass. Repeated if another flush is requested during it. */
  readonly flush: () => void;
  readonly tick: () => void;
  /** The time of the next tick, or undefined if there is none. */
  readonly nextDeadlineMs: () => number | undefined;
}

/** Well above a timer's usual delay, and well below the shortest election timeout. */
const OVERDUE_MS = 50;

/** Invariant: at most one end-of-turn callback and one timer are pending, and flushes never nest. */
export class FlushScheduler {
  readonly #options: FlushSchedulerOptions;
  #isScheduled = false;
  #isFlushing = false;
  #isFlushRequested = false;
  #deadline: { readonly atMs: number; readonly timer: Timer } | undefined;

  constructor(options: FlushSchedulerOptions) {
    this.#options = options;
  }

  /** Flushes at the end of the current event loop turn. */
  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#options.endOfTurn(() => {
      this.#isScheduled = false;
      this.flush();
    });
  }

  /** Flushes now, or after the current flush if one is running. */
  flush(): void {
    this.#isFlushRequested = true;
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    try {
      while (this.#isFlushRequested) {
        this.#isFlushRequested = false;
        this.#options.flush();
      }
    } finally {
      this.#isFlushing = false;
    }
    this.#arm();
  }

  /** Does the timer's work now, if the current event loop turn has delayed it. */
  tickIfOverdue(): void {
    const deadline = this.#deadline;
    if (deadline === undefined || this.#options.clock.monotonicMs() <= deadline.atMs + OVERDUE_MS) return;
    deadline.timer.cancel();
    this.#onDeadline();
  }

  end(): void {
    this.#isFlushRequested = false;
    this.#deadline?.timer.cancel();
    this.#deadline = undefined;
  }

  #arm(): void {
    const { clock, nextDeadlineMs } = this.#options;
    const atMs = nextDeadlineMs();
    // Deadlines are postponed frequently, so keep the earlier timer and re-arm when it fires.
    if (atMs === undefined || (this.#deadline !== undefined && this.#deadline.atMs <= atMs)) return;
    this.#deadline?.timer.cancel();
    const delayMs = Math.max(0, atMs - clock.monotonicMs());
    this.#deadline = { atMs, timer: clock.setTimer(delayMs, () => this.#onDeadline()) };
  }

  #onDeadline(): void {
    const { clock, nextDeadlineMs, tick } = this.#options;
    this.#deadline = undefined;
    const dueMs = nextDeadlineMs();
    if (dueMs !== undefined && dueMs <= clock.monotonicMs()) tick();
    else this.#arm();
  }
}
