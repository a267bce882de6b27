/**
 * The only source of time and randomness. All other code receives an `Env`, so a simulator can replace both.
 */

import type { Signal } from './async/signal.ts';

/** A pending timer. Cancelling one that has fired or was cancelled before does nothing. */
export interface Timer {
  cancel(): void;
}

export interface Clock {
  /** Wall-clock time in Unix milliseconds. It can jump, so use it only for timestamps. */
  nowMs(): number;
  /** Milliseconds since an arbitrary origin, never decreasing, fractions allowed. For measuring and deadlines. */
  monotonicMs(): number;
  /**
   * Calls `fire` once, no sooner than `delayMs` (≥ 0, capped at 2^31 − 1) from now.
   * A real timer does not keep the process alive unless `keepAlive` is true.
   */
  setTimer(delayMs: number, fire: () => void, keepAlive?: boolean): Timer;
}

export interface Random {
  /** A float, 0 ≤ x < 1. */
  next(): number;
  /** Returns `length` random bytes, cryptographically secure in the real environment. */
  bytes(length: number): Uint8Array;
}

export interface Env {
  readonly clock: Clock;
  readonly random: Random;
}

const MAX_TIMER_MS = 2 ** 31 - 1;

/** The real clock and random source. Uses Web APIs only, so that it runs on Node and on Workers. */
export const realEnv: Env = {
  clock: {
    nowMs: () => Date.now(),
    monotonicMs: () => performance.now(),
    setTimer(delayMs, fire, keepAlive = false) {
      // Runtimes truncate fractions. A timer that fires before its deadline costs a second wake-up.
      const handle: unknown = setTimeout(fire, Math.min(Math.max(0, Math.ceil(delayMs)), MAX_TIMER_MS));
      if (!keepAlive && hasUnref(handle)) handle.unref();
      return { cancel: () => clearTimeout(handle as Parameters<typeof clearTimeout>[0]) };
    },
  },
  random: {
    next: () => Math.random(),
    bytes: (length) => crypto.getRandomValues(new Uint8Array(length)),
  },
};

/** An integer, 0 ≤ n < `bound`. */
export function randomInt(random: Random, bound: number): number {
  return Math.floor(random.next() * bound);
}

/** Shuffles in place (Fisher–Yates) and returns the same array. */
export function shuffle<T>(random: Random, items: T[]): T[] {
  for (let i = items.length - 1; i > 0; i--) {
    const j = randomInt(random, i + 1);
    const held = items[i] as T;
    items[i] = items[j] as T;
    items[j] = held;
  }
  return items;
}

/** A random UUID in lower-case text, version and variant bits not set: Consul's are 16 plain random bytes. */
export function randomUuid(random: Random): string {
  const hex = Array.from(random.bytes(16), (byte) => byte.toString(16).padStart(2, '0')).join('');
  return [hex.slice(0, 8), hex.slice(8, 12), hex.slice(12, 16), hex.slice(16, 20), hex.slice(20)].join('-');
}

/** Resolves after `delayMs` on the given clock; rejects with the signal's reason when aborted first. */
export function sleep(clock: Clock, delayMs: number, signal?: Signal): Promise<void> {
  return until(clock, delayMs, () => () => undefined, signal);
}

/**
 * Resolves when an event occurs or after `timeoutMs`. Rejects with the signal's reason if aborted first.
 *
 * @param listen subscribes a callback and returns an unsubscribe function; it must not call the callback
 * synchronously
 */
export function until(
  clock: Clock,
  timeoutMs: number,
  listen: (happened: () => void) => () => unknown,
  signal?: Signal,
): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) {
      reject(signal.reason);
      return;
    }
    const end = () => {
      timer.cancel();
      stop();
      signal?.removeEventListener('abort', onAbort);
    };
    const onAbort = () => {
      end();
      reject(signal?.reason);
    };
    const happened = () => {
      end();
      resolve();
    };
    const stop = listen(happened);
    const timer = clock.setTimer(timeoutMs, happened);
    signal?.addEventListener('abort', onAbort);
  });
}

/**
 * Runs `work` repeatedly, waiting `pauseMs` before each run. If it returns a promise, the promise is awaited,
 * so runs never overlap. A rejection stays unhandled, and does not end the repetition.
 */
export function repeat(clock: Clock, pauseMs: number, work: () => unknown, firstPauseMs = pauseMs): Timer {
  let isCancelled = false;
  const wait = () => {
    if (!isCancelled) timer = clock.setTimer(pauseMs, run);
  };
  const run = () => {
    const done = work();
    if (done instanceof Promise) void done.finally(wait);
    else wait();
  };
  let timer = clock.setTimer(firstPauseMs, run);
  return {
    cancel() {
      isCancelled = true;
      timer.cancel();
    },
  };
}

/** Resolves after `ms`, or as soon as the signal is aborted. By default it keeps the process alive, unlike `sleep`. */
export function pause(clock: Clock, ms: number, signal?: Signal, keepsAlive = true): Promise<void> {
  return new Promise((resolve) => {
    if (ms <= 0 || signal?.aborted) {
      resolve();
      return;
    }
    const end = () => {
      timer.cancel();
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const timer = clock.setTimer(ms, end, keepsAlive);
    signal?.addEventListener('abort', end);
  });
}

function hasUnref(handle: unknown): handle is { unref(): void } {
  return typeof handle === 'object' && handle !== null && 'unref' in handle;
}
