/**
 * A clock for in-process tests over real sockets. It follows real time but pauses while the process is
 * stalled.
 */

import { type Clock, type Env, realEnv } from '../env.ts';
import { SimulatedClock } from './simulated-env.ts';

/**
 * On a busy machine, a process can stall for longer than its timeouts, which then fire spuriously. This clock
 * advances in small steps with an event-loop turn between them. If all peers share it, a response arrives
 * before its timeout however slow the machine is.
 */
export function stallTolerantEnv(): Env {
  return { clock: new StallTolerantClock(), random: realEnv.random };
}

/** Each step covers this fraction (1/n) of the remaining time to the next timer. */
const STEPS = 20;
const MIN_STEP_MS = 1;
/** Between steps, the clock stops this far short of the next timer. */
const BEFORE_MS = 0.001;

/** Invariant: `#time` follows real time up to `#untilMs`, the end of the step, and passes timers only between steps. */
class StallTolerantClock implements Clock {
  readonly #time = new SimulatedClock(Date.now());
  #seenMs = performance.now();
  #untilMs = Number.POSITIVE_INFINITY;
  #step: NodeJS.Timeout | undefined;
  #isPassing = false;

  nowMs(): number {
    this.#follow();
    return this.#time.nowMs();
  }

  monotonicMs(): number {
    this.#follow();
    return this.#time.monotonicMs();
  }

  setTimer(delayMs: number, fire: () => void): { cancel(): void } {
    this.#follow();
    const timer = this.#time.setTimer(delayMs, fire);
    if (!this.#isPassing && this.#time.monotonicMs() + delayMs < this.#untilMs) this.#begin();
    return timer;
  }

  #follow(): void {
    if (this.#isPassing) return;
    const nextMs = (this.#time.nextDueMs() ?? Number.POSITIVE_INFINITY) - BEFORE_MS;
    this.#time.advance(this.#elapsedMs(nextMs));
  }

  /** The real time since the previous call, capped at the end of the step and at `limitMs`. */
  #elapsedMs(limitMs: number): number {
    const realMs = performance.now();
    const roomMs = Math.min(limitMs, this.#untilMs) - this.#time.monotonicMs();
    const elapsedMs = Math.max(0, Math.min(realMs - this.#seenMs, roomMs));
    this.#seenMs = realMs;
    return elapsedMs;
  }

  #begin(): void {
    clearTimeout(this.#step);
    this.#untilMs = Number.POSITIVE_INFINITY;
    const dueMs = this.#time.nextDueMs();
    if (dueMs === undefined) return;
    const nowMs = this.#time.monotonicMs();
    const stepMs = Math.max(MIN_STEP_MS, (dueMs - nowMs) / STEPS);
    this.#untilMs = nowMs + stepMs + MIN_STEP_MS;
    this.#step = setTimeout(() => setImmediate(() => void this.#pass()), stepMs).unref();
  }

  async #pass(): Promise<void> {
    const elapsedMs = this.#elapsedMs(Number.POSITIVE_INFINITY);
    this.#isPassing = true;
    await this.#time.advanceAsync(elapsedMs);
    this.#isPassing = false;
    this.#begin();
  }
}
