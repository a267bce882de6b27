/**
 * Limits concurrent TLS handshakes. They run on the main thread, so thousands that complete together would delay Raft's
 * heartbeats for seconds.
 */

import type { Clock, Timer } from '../../shared/env.ts';

/** Above the default connection limit per address, so that one host cannot hold every slot. */
export const MAX_HANDSHAKES = 128;
/** A slow or silent peer gives up its slot after this time, but may still complete its handshake. */
export const SLOT_MS = 2000;

/** Invariant: peers wait only while every slot is taken. The listener's connection limit bounds the queue. */
export class HandshakeQueue {
  readonly #clock: Clock;
  readonly #waiting = new Map<string, () => void>();
  readonly #running = new Map<string, Timer>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `start` when a slot is free, in order of arrival. */
  add(peer: string, start: () => void): void {
    this.#waiting.set(peer, start);
    this.#startNext();
  }

  /** The peer has completed its handshake or disconnected. Idempotent. */
  remove(peer: string): void {
    this.#waiting.delete(peer);
    this.#running.get(peer)?.cancel();
    if (this.#running.delete(peer)) this.#startNext();
  }

  #startNext(): void {
    const [next] = this.#waiting;
    if (next === undefined || this.#running.size >= MAX_HANDSHAKES) return;
    const [peer, start] = next;
    this.#waiting.delete(peer);
    this.#running.set(
      peer,
      this.#clock.setTimer(SLOT_MS, () => this.remove(peer)),
    );
    start();
  }
}
