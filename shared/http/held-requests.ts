/** The held requests of one gateway or agent. Their callers' disconnection is the first sign of a crash. */

import type { Env, Timer } from '../env.ts';

export const HOLD_PREFIX = '/v1/agent/service/hold/';

/** Below the idle timeouts of proxies (60 s in nginx, 30 s in some others) and of the client library (40 s). */
export const KEEPALIVE_MS = 15_000;
/** A request ends between about half of this age and all of it, so that a reloaded proxy's old processes can exit. */
export const MAX_AGE_MS = 600_000;
/** Keepalives written in one event-loop turn. */
const BATCH_SIZE = 256;

/** The headers of an event stream, which proxies must neither buffer nor compress. */
export const EVENT_STREAM_HEADERS: readonly string[] = [
  'Content-Type',
  'text/event-stream; charset=utf-8',
  'Cache-Control',
  'no-cache, no-store, no-transform',
  'X-Accel-Buffering',
  'no',
];

export interface Held {
  keepalive(): void;
  /** Ends the response without a recheck, and deletes the request. The caller repeats it. */
  end(): void;
}

/** Invariant: one timer runs while there are requests, and none otherwise. */
export class HeldRequests {
  readonly #env: Env;
  readonly #maxAgeMs: number;
  /** Each request ends instead of getting its first keepalive after this time. */
  readonly #open = new Map<Held, number>();
  #timer: Timer | undefined;

  constructor(env: Env, maxAgeMs = MAX_AGE_MS) {
    this.#env = env;
    this.#maxAgeMs = maxAgeMs;
  }

  get size(): number {
    return this.#open.size;
  }

  all(): Held[] {
    return [...this.#open.keys()];
  }

  add(held: Held): void {
    const { clock, random } = this.#env;
    const ageMs = ((this.#maxAgeMs - KEEPALIVE_MS) * (1 + random.next())) / 2;
    this.#open.set(held, clock.monotonicMs() + ageMs);
    if (this.#open.size === 1) this.#wait();
  }

  delete(held: Held): void {
    this.#open.delete(held);
    if (this.#open.size === 0) this.#timer?.cancel();
  }

  #wait(): void {
    this.#timer = this.#env.clock.setTimer(KEEPALIVE_MS, () => this.#keepAlive(this.all()));
  }

  #keepAlive(due: Held[]): void {
    const { clock } = this.#env;
    const batch = due.splice(-BATCH_SIZE);
    if (due.length === 0) this.#wait();
    else this.#timer = clock.setTimer(0, () => this.#keepAlive(due));
    for (const held of batch) {
      const endMs = this.#open.get(held);
      if (endMs === undefined) continue;
      if (clock.monotonicMs() < endMs) held.keepalive();
      else held.end();
    }
  }
}
