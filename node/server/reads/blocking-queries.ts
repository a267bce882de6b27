/** Tracks waiting blocking queries. Each settles once: with a result, an error, a timeout or an abort. */

import type { Cancellation } from '../../../shared/async/cancellation.ts';
import type { Signal } from '../../../shared/async/signal.ts';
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
  readonly signal: Signal | undefined;
  /** Rejects the query with `PERMISSIONS_CHANGED`. */
  readonly permissionChange?: Cancellation | undefined;
}

/** A query result that has blocking queries. */
export interface Watched {
  readonly waiters: Set<Waiter<this>>;
}

export interface Waiter<W> {
  readonly watched: W;
  readonly minIndex: number;
  readonly needsLeader: boolean;
  readonly signal: Signal | undefined;
  readonly permissionChange: Cancellation | undefined;
  readonly onAbort: () => void;
  readonly charge: Charge;
  timeout: Timeout<W> | undefined;
  readonly resolve: (result: CachedResult) => void;
  readonly reject: (error: unknown) => void;
}

/** Callbacks for a waiter's timeout and abort. Each must end the waiter. */
export interface WaiterCallbacks<W> {
  timedOut(waiter: Waiter<W>): void;
  aborted(waiter: Waiter<W>, reason: unknown): void;
}

/** Consul adds a random part of at most this fraction to every wait. */
const JITTER_FRACTION = 16;

/** Long waits end together at multiples of this, because a wake-up and a write at each hop cost more than a response. */
const BATCH_MS = 250;
const MIN_BATCHES = 8;

interface Batch<W> {
  readonly endMs: number;
  readonly timer: Timer;
  readonly waiters: Set<Waiter<W>>;
}

/** A short wait has a timer of its own. */
type Timeout<W> = Timer | Batch<W>;

/** Invariant: `#batches` holds no empty batch. */
export class BlockingQueries<W extends Watched> {
  readonly #env: Env;
  readonly #limit: number;
  readonly #callbacks: WaiterCallbacks<W>;
  /** The long waits, by the monotonic time at which they end. */
  readonly #batches = new Map<number, Batch<W>>();
  #count = 0;

  constructor(env: Env, limit: number, callbacks: WaiterCallbacks<W>) {
    this.#env = env;
    this.#limit = limit;
    this.#callbacks = callbacks;
  }

  get count(): number {
    return this.#count;
  }

  /** Rejects with `rate-limited` if too many queries are waiting. */
  begin(watched: W, options: BlockOptions): Promise<CachedResult> {
    const { minIndex, needsLeader, permissionChange, signal, waitMs } = options;
    if (permissionChange?.isCancelled) return Promise.reject(PERMISSIONS_CHANGED);
    if (this.#count >= this.#limit)
      return Promise.reject(new ConsulError('rate-limited', 429, 'too many blocking queries'));
    const { promise, resolve, reject } = Promise.withResolvers<CachedResult>();
    const waiter: Waiter<W> = {
      watched,
      minIndex,
      needsLeader,
      signal,
      permissionChange,
      onAbort: () => this.#callbacks.aborted(waiter, signal?.aborted ? signal.reason : PERMISSIONS_CHANGED),
      charge: ledger.charge('wait', ledger.waitBytes),
      timeout: undefined,
      resolve,
      reject,
    };
    waiter.timeout = this.#timeoutAfter(waitMs, waiter);
    this.#count++;
    watched.waiters.add(waiter);
    signal?.addEventListener('abort', waiter.onAbort);
    permissionChange?.add(waiter.onAbort);
    return promise;
  }

  /** @returns whether the waiter was still pending, in which case the caller must settle it */
  end(waiter: Waiter<W>): boolean {
    const { watched, timeout, onAbort } = waiter;
    if (!watched.waiters.delete(waiter)) return false;
    this.#count--;
    waiter.charge.release();
    if (timeout !== undefined && 'waiters' in timeout) this.#leaveBatch(timeout, waiter);
    else timeout?.cancel();
    waiter.signal?.removeEventListener('abort', onAbort);
    waiter.permissionChange?.remove(onAbort);
    return true;
  }

  /** Times the waiter out after the wait and its jitter. */
  #timeoutAfter(waitMs: number, waiter: Waiter<W>): Timeout<W> {
    const { clock, random } = this.#env;
    const maxJitterMs = waitMs / JITTER_FRACTION;
    if (maxJitterMs < MIN_BATCHES * BATCH_MS)
      return clock.setTimer(waitMs + random.next() * maxJitterMs, () => this.#callbacks.timedOut(waiter));
    const earliestMs = clock.monotonicMs() + waitMs + random.next() * (maxJitterMs - BATCH_MS);
    const endMs = Math.ceil(earliestMs / BATCH_MS) * BATCH_MS;
    const batch = this.#batches.get(endMs) ?? this.#openBatch(endMs);
    batch.waiters.add(waiter);
    return batch;
  }

  #openBatch(endMs: number): Batch<W> {
    const { clock } = this.#env;
    const waiters = new Set<Waiter<W>>();
    const timer = clock.setTimer(endMs - clock.monotonicMs(), () => {
      for (const waiter of waiters) this.#callbacks.timedOut(waiter);
    });
    const batch = { endMs, timer, waiters };
    this.#batches.set(endMs, batch);
    return batch;
  }

  #leaveBatch({ endMs, timer, waiters }: Batch<W>, waiter: Waiter<W>): void {
    waiters.delete(waiter);
    if (waiters.size > 0) return;
    timer.cancel();
    this.#batches.delete(endMs);
  }
}
