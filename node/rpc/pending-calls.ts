/** A client agent's requests in flight: notices slow ones, and takes them off a server that is no longer used. */

import type { Signal } from '../../shared/async/signal.ts';
import type { Clock, Timer } from '../../shared/env.ts';
import { SLOW_MS } from './leader-route.ts';
import type { RpcRequest } from './messages.ts';
import { connectionLost } from './rpc-errors.ts';

/**
 * Ends an attempt at a server that was given up. The request may have been applied. The text is Consul's, by which
 * gateways know that they may retry.
 */
export const REROUTED = connectionLost('stream closed');

interface PendingCall {
  readonly address: string;
  readonly startMs: number;
  /** Undefined for a write that must run to its end, because nothing could repeat it. */
  readonly stop: AbortController | undefined;
}

/** Invariant: `#unchecked` is the part of `#short` and `#cancelled` that has not been reported as slow, and has a timer unless empty. */
export class PendingCalls {
  readonly #clock: Clock;
  readonly #onSlow: () => void;
  readonly #blocking = new Set<PendingCall>();
  readonly #short = new Set<PendingCall>();
  readonly #unchecked = new Set<PendingCall>();
  /** The first call cancelled since the last response. Impatient callers must not hide a silent server. */
  #cancelled: PendingCall | undefined;
  #timer: Timer | undefined;

  constructor(clock: Clock, onSlow: () => void) {
    this.#clock = clock;
    this.#onSlow = onSlow;
  }

  /** Runs one attempt. Rejects as `send` does, or with `REROUTED`. */
  async run<T>(
    address: string,
    { kind, minIndex, requestId, writer }: RpcRequest,
    signal: Signal | undefined,
    send: (signal: Signal | undefined) => Promise<T>,
  ): Promise<T> {
    signal?.throwIfAborted();
    const isMovable = kind !== 'write' || requestId !== undefined || writer !== undefined;
    const stop = isMovable ? new AbortController() : undefined;
    const call = { address, startMs: this.#clock.monotonicMs(), stop };
    const abort = () => stop?.abort(signal?.reason);
    signal?.addEventListener('abort', abort);
    if (minIndex > 0) this.#blocking.add(call);
    else {
      this.#short.add(call);
      this.#unchecked.add(call);
      this.#timer ??= this.#clock.setTimer(SLOW_MS, () => this.#checkOldest());
    }
    try {
      return await send(stop?.signal ?? signal);
    } finally {
      signal?.removeEventListener('abort', abort);
      if (!this.#blocking.delete(call) && this.#short.delete(call))
        this.#ended(call, kind !== 'write' && signal?.aborted === true);
    }
  }

  /** Ends the blocking queries at all other servers and, with `includesShort`, the other movable requests. */
  moveTo(address: string, includesShort: boolean): void {
    for (const call of [...this.#blocking, ...(includesShort ? this.#short : [])])
      if (call.address !== address) call.stop?.abort(REROUTED);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #ended(call: PendingCall, isCancelled: boolean): void {
    const earlier = this.#cancelled;
    if (isCancelled && (earlier === undefined || !this.#unchecked.has(earlier))) this.#cancelled = call;
    else this.#unchecked.delete(call);
    if (!isCancelled && earlier !== undefined) this.#unchecked.delete(earlier);
  }

  #checkOldest(): void {
    this.#timer = undefined;
    const slowBeforeMs = this.#clock.monotonicMs() - SLOW_MS;
    const count = this.#unchecked.size;
    for (const call of this.#unchecked) {
      if (call.startMs > slowBeforeMs) {
        this.#timer = this.#clock.setTimer(Math.ceil(call.startMs - slowBeforeMs), () => this.#checkOldest());
        break;
      }
      this.#unchecked.delete(call);
    }
    if (this.#unchecked.size < count) this.#onSlow();
  }
}
