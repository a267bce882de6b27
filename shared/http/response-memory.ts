/**
 * Counts unsent responses against `requestMemory`. A large response to a client's read that does not fit is dropped, and
 * the read is repeated in its turn. A waiting read thus holds no bytes, and a response that has started never waits.
 */

import type { Clock } from '../env.ts';
import { requestMemory } from './request-memory.ts';

/** Smaller responses never wait. */
export const LARGE_RESPONSE_BYTES = 64 * 1024;
/**
 * Parts of `requestMemory`. Responses may use `min` however full it is, because the watches that fill it end only with
 * their responses.
 */
const SHARE = { min: 1 / 32, max: 1 / 3 };
/** Room also appears when connections close. */
const POLL_MS = 5;

export interface Turn {
  /** Reserved while the read is repeated, after which the response must count itself. */
  readonly bytes: number;
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly isCancelled: () => boolean;
}

interface Waiter extends Turn {
  readonly dueMs: number;
  readonly resolve: (hasTurn: boolean) => void;
}

/** Invariant: `#usedBytes` is what has been added, and `#chargedBytes` of it are in the total. */
export class ResponseMemory {
  #usedBytes = 0;
  #chargedBytes = 0;
  readonly #readers = new Map<object, { count: number; bytes: number }>();
  /** In order of arrival. The limits on requests bound them. */
  readonly #waiters = new Set<Waiter>();

  /** Whether responses take so little that saving memory is not worth CPU time. */
  get isPlentiful(): boolean {
    return this.#usedBytes < SHARE.min * requestMemory.limitBytes;
  }

  /** Whether reads wait for memory, or are about to. */
  get isScarce(): boolean {
    return requestMemory.isShort || !this.admits((SHARE.max / 2) * requestMemory.limitBytes);
  }

  get isOverShare(): boolean {
    return this.#usedBytes > SHARE.max * requestMemory.limitBytes;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** Counts bytes whether or not they fit. The caller subtracts them again. */
  add(bytes: number): void {
    this.#usedBytes += bytes;
    // An excess must not get other clients' connections refused.
    const chargedBytes = Math.min(
      this.#usedBytes,
      Math.floor(SHARE.max * requestMemory.limitBytes),
      this.#chargedBytes + Math.max(0, requestMemory.spareBytes),
    );
    requestMemory.addToTotal(chargedBytes - this.#chargedBytes);
    this.#chargedBytes = chargedBytes;
  }

  /** Counts a body once, with the largest size that any of its readers has given. `release` must follow. */
  hold(body: object, bytes: number): void {
    const readers = this.#readers.get(body) ?? { count: 0, bytes: 0 };
    if (readers.count++ === 0) this.#readers.set(body, readers);
    if (bytes <= readers.bytes) return;
    this.add(bytes - readers.bytes);
    readers.bytes = bytes;
  }

  release(body: object): void {
    const readers = this.#readers.get(body);
    if (readers === undefined || --readers.count > 0) return;
    this.#readers.delete(body);
    this.add(-readers.bytes);
  }

  isHeld(body: object): boolean {
    return this.#readers.has(body);
  }

  /** Whether a large response may start without a turn. */
  admits(bytes: number): boolean {
    return this.#waiters.size === 0 && this.fits(bytes);
  }

  /** Below the minimum share, one response fits whatever its size. */
  fits(bytes: number): boolean {
    if (this.isPlentiful) return true;
    return (
      this.#usedBytes + bytes <= SHARE.max * requestMemory.limitBytes && bytes <= requestMemory.spareBytes
    );
  }

  /** @param refusal is the result if the turn does not come in time, or the read is cancelled */
  async inTurn<T>(turn: Turn, read: () => Promise<T>, refusal: T): Promise<T> {
    const { bytes, clock, timeoutMs } = turn;
    if (this.#waiters.size === 0) clock.setTimer(POLL_MS, () => this.#poll(clock));
    const dueMs = clock.monotonicMs() + timeoutMs;
    const hasTurn = await new Promise<boolean>((resolve) => this.#waiters.add({ ...turn, dueMs, resolve }));
    if (!hasTurn) return refusal;
    try {
      return await read();
    } finally {
      this.add(-bytes);
    }
  }

  #poll(clock: Clock): void {
    const nowMs = clock.monotonicMs();
    let isFirst = true;
    for (const waiter of this.#waiters) {
      const isCancelled = waiter.isCancelled();
      const hasTurn: boolean = isFirst && !isCancelled && this.fits(waiter.bytes);
      if (hasTurn) this.add(waiter.bytes);
      else if (!isCancelled) {
        isFirst = false;
        if (nowMs < waiter.dueMs) continue;
        requestMemory.onRefusal?.(true);
      }
      this.#waiters.delete(waiter);
      waiter.resolve(hasTurn);
    }
    // Each pass visits all waiters.
    const delayMs = POLL_MS + this.#waiters.size / 200;
    if (this.#waiters.size > 0) clock.setTimer(delayMs, () => this.#poll(clock));
  }
}

/** Everything fits until the program's entry point limits `requestMemory`. */
export const responseMemory = new ResponseMemory();
