/** A simulated machine with clock drift and a process that can crash, pause and restart. */

import type { Clock, Env, Timer } from '../../../shared/env.ts';
import { SeededRandom, type SimulatedClock } from '../../../shared/testing/simulated-env.ts';

/**
 * Invariant: callbacks of one process never run after a restart. No callback runs during a pause; deferred
 * ones run in order afterwards.
 */
export class Host {
  readonly name: string;
  readonly ip: string;
  readonly #world: SimulatedClock;
  readonly #seeds: SeededRandom;
  /** Incremented on every start and exit, so it is odd while the process runs. */
  #incarnation = 0;
  /** A machine without power does not even refuse or reset connections. */
  hasPower = true;
  #resumeAtMs = 0;
  /** The end of the CPU time that the current callback has used. */
  #busyUntilMs = 0;
  #waiting: (() => void)[] = [];
  /** The speed of this machine's monotonic clock relative to simulated time. */
  #rate = 1;
  #rateSince = { worldMs: 0, ownMs: 0 };
  #wallOffsetMs = 0;

  constructor(name: string, ip: string, world: SimulatedClock, seeds: SeededRandom) {
    this.name = name;
    this.ip = ip;
    this.#world = world;
    this.#seeds = seeds;
  }

  get incarnation(): number {
    return this.#incarnation;
  }

  get isUp(): boolean {
    return this.#incarnation % 2 === 1;
  }

  get isPaused(): boolean {
    return this.#world.monotonicMs() < this.#resumeAtMs;
  }

  /** Starts a new process and returns its environment. */
  boot(): Env {
    if (this.isUp) throw new Error(`${this.name} runs already`);
    this.#incarnation++;
    this.hasPower = true;
    this.#resumeAtMs = 0;
    this.#waiting = [];
    return { clock: this.#clockOf(this.#incarnation), random: new SeededRandom(this.#seeds.nextUint32()) };
  }

  /** Kills the process and discards its pending work. */
  end(): void {
    if (!this.isUp) return;
    this.#incarnation++;
    this.#waiting = [];
  }

  /** Simulates SIGSTOP. Clocks keep running. */
  pause(forMs: number): void {
    const untilMs = this.#world.monotonicMs() + forMs;
    if (untilMs <= this.#resumeAtMs) return;
    this.#resumeAtMs = untilMs;
    this.#world.setTimer(forMs, () => this.#resume());
  }

  /** Uses CPU time: this machine's clock advances at once, and its next callback runs later. */
  spend(ms: number): void {
    const worldMs = this.#world.monotonicMs();
    this.#busyUntilMs = Math.max(this.#busyUntilMs, worldMs) + ms;
    this.pause(this.#busyUntilMs - worldMs);
  }

  /** Runs an action in the process, deferring it during a pause. It is dropped if that process has exited. */
  run(incarnation: number, action: () => void): void {
    if (incarnation !== this.#incarnation) return;
    if (this.isPaused || this.#waiting.length > 0) this.#waiting.push(action);
    else action();
  }

  /** @param error the relative drift, such as 0.04 for a clock that runs 4 % fast */
  skew(error: number): void {
    const worldMs = Math.max(this.#world.monotonicMs(), this.#busyUntilMs);
    this.#rateSince = { worldMs, ownMs: this.#monotonicMs() };
    this.#rate = 1 + error;
  }

  /** The wall clock jumps; the monotonic one does not. */
  jump(byMs: number): void {
    this.#wallOffsetMs += byMs;
  }

  #monotonicMs(): number {
    const { worldMs, ownMs } = this.#rateSince;
    return ownMs + (Math.max(this.#world.monotonicMs(), this.#busyUntilMs) - worldMs) * this.#rate;
  }

  #clockOf(incarnation: number): Clock {
    return {
      nowMs: () => Math.floor(this.#world.nowMs() + this.#wallOffsetMs),
      monotonicMs: () => this.#monotonicMs(),
      setTimer: (delayMs, fire) => this.#timer(incarnation, delayMs, fire),
    };
  }

  #timer(incarnation: number, delayMs: number, fire: () => void): Timer {
    let isCancelled = false;
    const timer = this.#world.setTimer(Math.max(0, delayMs) / this.#rate, () =>
      this.run(incarnation, () => {
        // After a pause, an earlier deferred callback may have cancelled this timer.
        if (!isCancelled) fire();
      }),
    );
    return {
      cancel: () => {
        isCancelled = true;
        timer.cancel();
      },
    };
  }

  /** Runs the deferred callbacks, one per event-loop turn. */
  #resume(): void {
    if (this.isPaused) return;
    const next = this.#waiting.shift();
    if (next === undefined) return;
    next();
    if (this.#waiting.length > 0) this.#world.setTimer(0, () => this.#resume());
  }
}
