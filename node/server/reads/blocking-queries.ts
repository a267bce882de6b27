/** Tracks waiting blocking queries. Each settles once: with a result, an error, a timeout or an abort. */

import type { Env, Timer } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import type { CachedResult } from './cached-result.ts';

export interface BlockOptions {
  readonly minIndex: number;
  /** ≥ 0. Up to 1/16 is added as jitter, so that simultaneous queries do not time out together. */
  readonly waitMs: number;
  /** Whether the query fails with `not-leader` when leadership is lost. */
  readonly needsLeader: boolean;
  readonly signal: AbortSignal | undefined;
}

export interface Waiter {
  readonly minIndex: number;
  readonly needsLeader: boolean;
  readonly signal: AbortSignal | undefined;
  onAbort: (() => void) | undefined;
  timer: Timer | undefined;
  readonly resolve: (result: CachedResult) => void;
  readonly reject: (error: unknown) => void;
}

/** Callbacks for a waiter's timeout and abort. */
export interface WaiterCallbacks {
  timedOut(waiter: Waiter): void;
  aborted(waiter: Waiter, reason: unknown): void;
}

/** Consul adds a random part of at most this fraction to every wait. */
const JITTER_FRACTION = 16;

export class BlockingQueries {
  readonly #env: Env;
  readonly #limit: number;
  #count = 0;

  constructor(env: Env, limit: number) {
    this.#env = env;
    this.#limit = limit;
  }

  get count(): number {
    return this.#count;
  }

  /** Rejects with `rate-limited` if too many queries are waiting. */
  begin(waiters: Set<Waiter>, options: BlockOptions, callbacks: WaiterCallbacks): Promise<CachedResult> {
    if (this.#count >= this.#limit)
      return Promise.reject(new ConsulError('rate-limited', 429, 'too many blocking queries'));
    return new Promise((resolve, reject) => {
      const { minIndex, needsLeader, signal, waitMs } = options;
      const waiter: Waiter = {
        minIndex,
        needsLeader,
        signal,
        onAbort: undefined,
        timer: undefined,
        resolve,
        reject,
      };
      if (signal !== undefined) {
        waiter.onAbort = () => callbacks.aborted(waiter, signal.reason);
        signal.addEventListener('abort', waiter.onAbort, { once: true });
      }
      const jitterMs = (this.#env.random.next() * waitMs) / JITTER_FRACTION;
      waiter.timer = this.#env.clock.setTimer(waitMs + jitterMs, () => callbacks.timedOut(waiter));
      this.#count++;
      waiters.add(waiter);
    });
  }

  /** @returns whether the waiter was still pending, in which case the caller must settle it */
  end(waiters: Set<Waiter>, waiter: Waiter): boolean {
    if (!waiters.delete(waiter)) return false;
    this.#count--;
    waiter.timer?.cancel();
    if (waiter.onAbort !== undefined) waiter.signal?.removeEventListener('abort', waiter.onAbort);
    return true;
  }
}
