/**
 * Schedules interval checks: a staggered first run, then one interval after each completion, with bounded
 * concurrency.
 */

import { DeadlineQueue } from '../../../shared/collections/deadline-queue.ts';

export type ScheduleInput =
  /** Adds a check or replaces the one of that ID. `firstDelayMs` ≥ 0. */
  | {
      readonly kind: 'add';
      readonly id: string;
      readonly intervalMs: number;
      readonly firstDelayMs: number;
    }
  | { readonly kind: 'remove'; readonly id: string }
  /** Starts a check now, unless it is running. */
  | { readonly kind: 'wake'; readonly id: string }
  /** A run has finished or completed its cancellation. A shorter `pauseMs` replaces the next interval. */
  | { readonly kind: 'finished'; readonly run: number; readonly pauseMs?: number | undefined }
  | { readonly kind: 'tick' };

export type ScheduleEffect =
  | { readonly kind: 'start'; readonly id: string; readonly run: number }
  /** A running check was removed or replaced. It still has to report `finished`. */
  | { readonly kind: 'cancel'; readonly run: number };

/** Checks with at least this interval start in batches, because a wake-up costs about as much CPU as a probe. */
const MIN_BATCHED_INTERVAL_MS = 5000;
const BATCH_PERIOD_MS = 250;

interface Entry {
  readonly id: string;
  readonly intervalMs: number;
  /** The number of the current run, or 0. */
  run: number;
}

/**
 * Invariants: each live entry is in exactly one of `#due`, `#ready` and `#running`. At most `maxRunning` runs
 * are unfinished, including cancelled ones. Entries removed from `#entries` are deleted lazily when dequeued.
 */
export class CheckSchedule {
  readonly #maxRunning: number;
  readonly #entries = new Map<string, Entry>();
  readonly #due = new DeadlineQueue<Entry>();
  readonly #ready: Entry[] = [];
  readonly #running = new Map<number, Entry>();
  #lastRun = 0;

  /** @param maxRunning ≥ 1 */
  constructor(maxRunning: number) {
    this.#maxRunning = Math.max(1, maxRunning);
  }

  /** Applies one input and starts the checks that are due. */
  step(input: ScheduleInput, nowMs: number): ScheduleEffect[] {
    const effects: ScheduleEffect[] = [];
    switch (input.kind) {
      case 'add': {
        this.#remove(input.id, effects);
        const entry: Entry = { id: input.id, intervalMs: input.intervalMs, run: 0 };
        this.#entries.set(input.id, entry);
        const dueMs = nowMs + input.firstDelayMs;
        const batchMs = batched(dueMs, entry, Math.floor);
        // A batch that has begun would run the check at once, before its caller can read the initial status.
        this.#due.set(batchMs > nowMs ? batchMs : dueMs, entry);
        this.#due.compact(this.#entries.size, (each) => this.#isLive(each));
        break;
      }
      case 'remove':
        this.#remove(input.id, effects);
        break;
      case 'wake': {
        const entry = this.#entries.get(input.id);
        if (entry?.run !== 0) break;
        const woken = { ...entry };
        this.#entries.set(input.id, woken);
        this.#ready.push(woken);
        this.#due.compact(this.#entries.size, (each) => this.#isLive(each));
        break;
      }
      case 'finished':
        this.#finish(input.run, nowMs, input.pauseMs);
        break;
      case 'tick':
        break;
    }
    this.#startDue(nowMs, effects);
    return effects;
  }

  /** The time of the next tick on the `nowMs` clock, or undefined if nothing is scheduled. */
  nextDueMs(): number | undefined {
    return this.#due.nextWantedMs((entry) => this.#isLive(entry));
  }

  get size(): number {
    return this.#entries.size;
  }

  #remove(id: string, effects: ScheduleEffect[]): void {
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    this.#entries.delete(id);
    if (entry.run !== 0) effects.push({ kind: 'cancel', run: entry.run });
  }

  #finish(run: number, nowMs: number, pauseMs = Number.POSITIVE_INFINITY): void {
    const entry = this.#running.get(run);
    if (entry === undefined) return;
    this.#running.delete(run);
    entry.run = 0;
    const dueMs = Math.min(nowMs + pauseMs, batched(nowMs + entry.intervalMs, entry, Math.round));
    if (this.#isLive(entry)) this.#due.set(dueMs, entry);
  }

  #startDue(nowMs: number, effects: ScheduleEffect[]): void {
    for (const { item } of this.#due.takeDue(nowMs)) if (this.#isLive(item)) this.#ready.push(item);
    while (this.#running.size < this.#maxRunning) {
      const entry = this.#ready.shift();
      if (entry === undefined) return;
      if (!this.#isLive(entry)) continue;
      entry.run = ++this.#lastRun;
      this.#running.set(entry.run, entry);
      effects.push({ kind: 'start', id: entry.id, run: entry.run });
    }
  }

  #isLive(entry: Entry): boolean {
    return this.#entries.get(entry.id) === entry;
  }
}

function batched(dueMs: number, { intervalMs }: Entry, round: (periods: number) => number): number {
  return intervalMs < MIN_BATCHED_INTERVAL_MS ? dueMs : round(dueMs / BATCH_PERIOD_MS) * BATCH_PERIOD_MS;
}
