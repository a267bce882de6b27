/**
 * A lightweight cancellation signal. `AbortSignal` takes 15 times the time and three times the memory, which
 * matters with tens of thousands of blocking queries.
 */

import type { Signal } from './signal.ts';

type Listener = () => void;

/** Allocates a set only for a second listener, because one is the common case. */
export class Cancellation {
  isCancelled = false;
  #listeners: Listener | Set<Listener> | undefined;

  /** Adds a listener, or calls it immediately if already cancelled. */
  add(listener: Listener): void {
    const now = this.#listeners;
    if (this.isCancelled) listener();
    else if (now === undefined) this.#listeners = listener;
    else if (now instanceof Set) now.add(listener);
    else this.#listeners = new Set([now, listener]);
  }

  remove(listener: Listener): void {
    const now = this.#listeners;
    if (now === listener) this.#listeners = undefined;
    else if (now instanceof Set) now.delete(listener);
  }

  /** Calls each listener once. Idempotent. */
  cancel(): void {
    if (this.isCancelled) return;
    this.isCancelled = true;
    const now = this.#listeners;
    this.#listeners = undefined;
    for (const listener of now instanceof Set ? now : now === undefined ? [] : [now]) listener();
  }
}

/** A cancellation with a reason, for code that takes an `AbortSignal` too. */
export class CancellationSignal implements Signal {
  reason: unknown;
  readonly #cancellation = new Cancellation();

  get aborted(): boolean {
    return this.#cancellation.isCancelled;
  }

  /** Idempotent: the first reason stays. */
  abort(reason: unknown): void {
    if (!this.aborted) this.reason = reason;
    this.#cancellation.cancel();
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason;
  }

  /** Like an `AbortSignal`, it never calls a listener that is added too late. */
  addEventListener(_type: 'abort', listener: Listener): void {
    if (!this.aborted) this.#cancellation.add(listener);
  }

  removeEventListener(_type: 'abort', listener: Listener): void {
    this.#cancellation.remove(listener);
  }
}
