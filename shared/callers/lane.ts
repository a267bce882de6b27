/** One caller's queue for one operation, with a concurrency window that follows the latency, as in TCP Vegas. */

import type { Clock, Timer } from '../env.ts';

export interface LaneLimits {
  /** The smallest window, ≥ 1. */
  readonly minWindow: number;
  /** The first window. A lane with no more requests than this is *light*: it queues none, however slow they are. */
  readonly lightRequests: number;
  /** The requests stay open by design. They count only until the next timer, whose lateness is their latency. */
  readonly isOpenEnded?: boolean;
  /** Open-ended requests keep their places for this multiple of their latency, to pay for an end that comes soon. */
  readonly restFactor?: number;
  /** Replaces `STALL_MS` for requests that take long by themselves. */
  readonly stallMs?: number;
}

/** Shared by all lanes of a process. */
export interface Pressure {
  /** Until then the other lanes yield, because a light one has been slow. Monotonic. */
  untilMs: number;
}

/** `failed` is an error of the cluster, not of the request. */
export type Outcome = 'done' | 'failed' | 'abandoned';

/** Up to this latency there is capacity. Under pressure a lane gives up some batching for the sake of others. */
function toleratedMs(unloadedMs: number, isPressed = false): number {
  return isPressed ? 1.5 * unloadedMs + 3 : 2 * unloadedMs + 25;
}

const PRESSURE_MS = 2000;
/** Without a response for this long, the requests wait for something else than capacity, such as a leader. */
const STALL_MS = 250;
const PRESSED_STALL_MS = 1000;
/** An abandoned request counts for as long as it would have taken, up to this, so that a short timeout buys no turns. */
const MAX_HOLD_MS = 50;
/** Below `STALL_MS`. */
const MAX_REST_MS = 200;

/** A request's place in a lane. */
export class Ticket {
  /** Set if the request must wait. Resolves to false if it leaves before its turn. */
  turn: Promise<boolean> | undefined;
  state: 'waiting' | 'running' | 'left' = 'waiting';
  /** When it entered its current state. */
  sinceMs: number;
  /** Set while it waits. */
  resume: ((hasTurn: boolean) => void) | undefined;
  older: Ticket | undefined;
  newer: Ticket | undefined;
  readonly #lane: Lane;

  constructor(lane: Lane, nowMs: number) {
    this.#lane = lane;
    this.sinceMs = nowMs;
  }

  /** Call when the request ends, in any state. Idempotent. */
  leave(outcome: Outcome): void {
    this.#lane.leave(this, outcome);
  }
}

/**
 * The window changes once per *round*, which ends when a window's worth of the requests that started in it have ended.
 * The fastest of its second half decides, because only a standing queue delays them all.
 *
 * Invariant: requests wait only while `#running` fills the window of a lane that is not light, and `#stallTimer` is set meanwhile.
 */
export class Lane {
  usedMs = 0;
  readonly #limits: LaneLimits;
  readonly #clock: Clock;
  readonly #pressure: Pressure;
  readonly #onWaited: (waitedMs: number) => void;
  #oldest: Ticket | undefined;
  #newest: Ticket | undefined;
  /** Set when a request is abandoned. The oldest is then about to be, and strict order could leave all unserved. */
  #prefersNewest = false;
  #openEnded: Ticket[] = [];
  #running = 0;
  #waiting = 0;
  #window: number;
  #unloadedMs = Number.POSITIVE_INFINITY;
  /** The unloaded latency when the window began to grow. */
  #basisMs: number | undefined;
  #roundStartMs = Number.NEGATIVE_INFINITY;
  #roundMinMs = Number.POSITIVE_INFINITY;
  #roundSamples = 0;
  #hasQueued = false;
  #hasProgress = false;
  #stallTimer: Timer | undefined;

  constructor(limits: LaneLimits, clock: Clock, pressure: Pressure, onWaited: (waitedMs: number) => void) {
    this.#limits = limits;
    this.#clock = clock;
    this.#onWaited = onWaited;
    this.#pressure = pressure;
    this.#window = limits.lightRequests;
  }

  get isIdle(): boolean {
    return this.#running === 0;
  }

  get waiting(): number {
    return this.#waiting;
  }

  enter(nowMs: number): Ticket {
    const ticket = new Ticket(this, nowMs);
    this.usedMs = nowMs;
    if (this.#running < this.#window || this.#isLight(1)) this.#start(ticket, nowMs);
    else {
      this.#enqueue(ticket);
      this.#hasQueued = true;
      this.#stallTimer ??= this.#watchForStall();
    }
    return ticket;
  }

  leave(ticket: Ticket, outcome: Outcome): void {
    const { state, sinceMs } = ticket;
    if (state === 'left') return;
    ticket.state = 'left';
    const nowMs = this.#clock.monotonicMs();
    this.#prefersNewest ||= outcome === 'abandoned' && this.#oldest !== undefined;
    if (state === 'waiting') {
      this.#dequeue(ticket, false, nowMs);
      return;
    }
    const isOutage = outcome === 'failed' && nowMs - sinceMs > STALL_MS;
    this.#hasProgress ||= !isOutage;
    if (outcome === 'abandoned') this.#hold(1, Math.min(this.#unloadedMs, MAX_HOLD_MS));
    else if (!isOutage) this.#measure(sinceMs, nowMs);
    this.#release(nowMs);
  }

  #isLight(more = 0): boolean {
    return this.#running + this.#waiting + more <= this.#limits.lightRequests;
  }

  #enqueue(ticket: Ticket): void {
    this.#waiting++;
    ticket.turn = new Promise((resolve) => {
      ticket.resume = resolve;
    });
    ticket.older = this.#newest;
    if (this.#newest === undefined) this.#oldest = ticket;
    else this.#newest.newer = ticket;
    this.#newest = ticket;
  }

  #dequeue(ticket: Ticket, hasTurn: boolean, nowMs: number): void {
    const { older, newer } = ticket;
    this.#waiting--;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    this.#onWaited(nowMs - ticket.sinceMs);
    ticket.resume?.(hasTurn);
    ticket.older = ticket.newer = ticket.resume = undefined;
  }

  #start(ticket: Ticket, nowMs: number): void {
    ticket.state = 'running';
    ticket.sinceMs = nowMs;
    this.#running++;
    if (!this.#limits.isOpenEnded || this.#openEnded.push(ticket) > 1) return;
    this.#clock.setTimer(1, () => {
      const { restFactor } = this.#limits;
      if (restFactor !== undefined)
        this.#hold(
          this.#openEnded.length,
          Math.min(restFactor * (this.#clock.monotonicMs() - nowMs), MAX_REST_MS),
        );
      for (const started of this.#openEnded.splice(0)) {
        // The last one to start has waited for none of the others.
        started.sinceMs = nowMs;
        started.leave('done');
      }
    });
  }

  #hold(places: number, forMs: number): void {
    this.#running += places;
    this.#clock.setTimer(forMs, () => {
      this.#running -= places;
      this.#fill(this.#clock.monotonicMs());
    });
  }

  #release(nowMs: number): void {
    this.#running--;
    this.#fill(nowMs);
  }

  #fill(nowMs: number): void {
    while (this.#running < this.#window || this.#isLight()) {
      const ticket = this.#prefersNewest ? this.#newest : this.#oldest;
      this.#prefersNewest = false;
      if (ticket === undefined) return;
      this.#dequeue(ticket, true, nowMs);
      this.#start(ticket, nowMs);
    }
  }

  #measure(startMs: number, nowMs: number): void {
    this.#unloadedMs = Math.min(this.#unloadedMs, nowMs - startMs);
    if (this.#isLight()) {
      if (nowMs - startMs > toleratedMs(this.#unloadedMs)) this.#pressure.untilMs = nowMs + PRESSURE_MS;
      return;
    }
    if (startMs < this.#roundStartMs) return;
    this.#basisMs ??= this.#unloadedMs;
    const window = this.#window;
    if (++this.#roundSamples > window / 2) this.#roundMinMs = Math.min(this.#roundMinMs, nowMs - startMs);
    if (this.#roundSamples < window) return;
    const headroom = toleratedMs(this.#unloadedMs, nowMs < this.#pressure.untilMs) / this.#roundMinMs;
    if (this.#basisMs > toleratedMs(this.#unloadedMs)) {
      // The window grew behind a backlog that has cleared, and would now hide the unloaded latency.
      this.#basisMs = undefined;
      this.#resize(0);
    } else if (headroom >= 1) {
      if (this.#hasQueued) this.#resize(Math.ceil(window * Math.min(2, headroom)));
    } else if (window > this.#limits.minWindow) {
      this.#resize(Math.floor(window * Math.max(0.5, headroom)));
    } else {
      // So few requests do not queue behind each other: the operation has become slower.
      this.#unloadedMs = this.#basisMs = this.#roundMinMs;
    }
    this.#roundStartMs = nowMs;
    this.#roundMinMs = Number.POSITIVE_INFINITY;
    this.#roundSamples = 0;
    this.#hasQueued = this.#oldest !== undefined;
  }

  #resize(window: number): void {
    this.#window = Math.max(this.#limits.minWindow, window);
  }

  #watchForStall(): Timer {
    this.#hasProgress = false;
    // Slow responses to others show that the cluster works, and that more requests would only slow it further.
    const isPressed = this.#clock.monotonicMs() < this.#pressure.untilMs;
    return this.#clock.setTimer(this.#limits.stallMs ?? (isPressed ? PRESSED_STALL_MS : STALL_MS), () => {
      if (!this.#hasProgress && this.#oldest !== undefined) this.#resize(2 * this.#window);
      this.#fill(this.#clock.monotonicMs());
      this.#stallTimer = this.#oldest === undefined ? undefined : this.#watchForStall();
    });
  }
}
