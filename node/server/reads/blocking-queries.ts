/** Tracks waiting blocking queries. Each settles once: with a result, an error, a timeout or an abort. */

import type { Cancellation } from '../../../shared/async/cancellation.ts';
import type { Env, Timer } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { type Charge, ledger } from '../../../shared/load/ledger.ts';
import type { CachedResult } from './cached-result.ts';

/** Ends a blocking query whose caller's permissions may have changed, so that it is authorized again. */
export const PERMISSIONS_CHANGED = new ConsulError(
  'permission-denied',
  403,
  'the permissions of the token have changed',
);

export interface BlockOptions {
  readonly minIndex: number;
  /** ≥ 0. Up to 1/16 is added as jitter, so that simultaneous queries do not time out together. */
  readonly waitMs: number;
  /** Whether the query fails with `not-leader` when leadership is lost. */
  readonly needsLeader: boolean;
  readonly signal: AbortSignal | undefined;
  /** Rejects the query with `PERMISSIONS_CHANGED`. */
  readonly permissionChange?: Cancellation | undefined;
}

export interface Waiter {
  readonly minIndex: number;
  readonly needsLeader: boolean;
  readonly signal: AbortSignal | undefined;
  readonly permissionChange: Cancellation | undefined;
  readonly onAbort: () => void;
  readonly charge: Charge;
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

/** Long waits end together at multiples of this, because a wake-up and a write at each hop cost more than a response. */
const BATCH_MS = 250;
const MIN_BATCHES = 8;

interface Batch {
  readonly timer: Timer;
  readonly ends: Set<() => void>;
}

/** Invariant: `#batches` holds no empty batch. */
export class BlockingQueries {
  readonly #env: Env;
  readonly #limit: number;
  /** The long waits, by the monotonic time at which they end. */
  readonly #batches = new Map<number, Batch>();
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
    if (options.permissionChange?.isCancelled) return Promise.reject(PERMISSIONS_CHANGED);
    if (this.#count >= this.#limit)
      return Promise.reject(new ConsulError('rate-limited', 429, 'too many blocking queries'));
    return new Promise((resolve, reject) => {
      const { minIndex, needsLeader, permissionChange, signal, waitMs } = options;
      const waiter: Waiter = {
        minIndex,
        needsLeader,
        signal,
        permissionChange,
        onAbort: () => callbacks.aborted(waiter, signal?.aborted ? signal.reason : PERMISSIONS_CHANGED),
        charge: ledger.charge('wait', ledger.waitBytes),
        timer: undefined,
        resolve,
        reject,
      };
      waiter.timer = this.#afterWait(waitMs, () => callbacks.timedOut(waiter));
      this.#count++;
      waiters.add(waiter);
      signal?.addEventListener('abort', waiter.onAbort);
      permissionChange?.add(waiter.onAbort);
    });
  }

  /** @returns whether the waiter was still pending, in which case the caller must settle it */
  end(waiters: Set<Waiter>, waiter: Waiter): boolean {
    if (!waiters.delete(waiter)) return false;
    this.#count--;
    waiter.charge.release();
    waiter.timer?.cancel();
    waiter.signal?.removeEventListener('abort', waiter.onAbort);
    waiter.permissionChange?.remove(waiter.onAbort);
    return true;
  }

  /** Calls `end` after the wait and its jitter. The timer must be cancelled even if it has fired. */
  #afterWait(waitMs: number, end: () => void): Timer {
    const { clock, random } = this.#env;
    const maxJitterMs = waitMs / JITTER_FRACTION;
    if (maxJitterMs < MIN_BATCHES * BATCH_MS)
      return clock.setTimer(waitMs + random.next() * maxJitterMs, end);
    const earliestMs = clock.monotonicMs() + waitMs + random.next() * (maxJitterMs - BATCH_MS);
    const endMs = Math.ceil(earliestMs / BATCH_MS) * BATCH_MS;
    const { ends, timer } = this.#batches.get(endMs) ?? this.#openBatch(endMs);
    ends.add(end);
    return {
      cancel: () => {
        if (!ends.delete(end) || ends.size > 0) return;
        timer.cancel();
        this.#batches.delete(endMs);
      },
    };
  }

  #openBatch(endMs: number): Batch {
    const { clock } = this.#env;
    const ends = new Set<() => void>();
    const timer = clock.setTimer(endMs - clock.monotonicMs(), () => {
      for (const end of ends) end();
    });
    const batch = { ends, timer };
    this.#batches.set(endMs, batch);
    return batch;
  }
}
