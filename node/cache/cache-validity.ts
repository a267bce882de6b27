/** Shared-memory generation counters that invalidate the worker threads' caches. */

/** The slot for the lease's expiry, as `systemMs` truncated to 32 bits. */
const LEASE = 0;
/** The slot for the global generation, incremented when permissions, tokens or settings change. */
const ALL = 1;
/** The slot for the last leader contact, as `systemMs` truncated to 32 bits. */
const CONTACT = 2;
const FIRST = 3;
/** Older contacts are clamped to this age, to avoid 32-bit wraparound. */
const MAX_CONTACT_AGE_MS = 2 ** 31;
const SLOTS = 1 << 15;

/** Whole milliseconds on a monotonic clock shared by all threads. */
export function systemMs(): number {
  const [seconds, nanoseconds] = process.hrtime();
  return seconds * 1000 + Math.trunc(nanoseconds / 1e6);
}

/**
 * The main thread's side. Each cached response has a slot, and is valid while that slot's generation is
 * unchanged.
 *
 * Invariant: a slot's generation is incremented before the slot is reused.
 */
export class CacheValidity {
  readonly memory = new SharedArrayBuffer(SLOTS * Int32Array.BYTES_PER_ELEMENT);
  readonly #generations = new Int32Array(this.memory);
  readonly #nowMs: () => number;
  readonly #free: number[] = [];
  #next = FIRST;

  constructor(nowMs = systemMs) {
    this.#nowMs = nowMs;
  }

  /** Allocates a slot. Returns undefined if all are in use. */
  allocate(): number | undefined {
    return this.#free.pop() ?? (this.#next < SLOTS ? this.#next++ : undefined);
  }

  /** Invalidates a slot's response and frees the slot. */
  invalidate(slot: number): void {
    Atomics.add(this.#generations, slot, 1);
    this.#free.push(slot);
  }

  invalidateAll(): void {
    Atomics.add(this.#generations, ALL, 1);
  }

  /** Returns a validity stamp for `CacheValidityView`, which holds until the slot is invalidated. */
  stamp(slot: number): string {
    return `${slot} ${Atomics.load(this.#generations, slot)}`;
  }

  /**
   * Publishes the remaining leader lease, and returns it. The clock is read first and the lease rounded down, so that a
   * pause of this thread cannot extend it.
   */
  renewLease(leaseLeftMs: () => number): number {
    const nowMs = this.#nowMs();
    const leftMs = leaseLeftMs();
    Atomics.store(this.#generations, LEASE, (nowMs + Math.floor(leftMs)) | 0);
    return leftMs;
  }

  revokeLease(): void {
    this.renewLease(() => 0);
  }

  /** Publishes the time since the last leader contact, 0 on the leader. */
  setLastContact(agoMs: number): void {
    Atomics.store(
      this.#generations,
      CONTACT,
      (this.#nowMs() - Math.ceil(Math.min(agoMs, MAX_CONTACT_AGE_MS))) | 0,
    );
  }
}

/** Checks whether a cached response is still valid. */
export type ValidityCheck = () => boolean;

/** The worker threads' read-only side. */
export class CacheValidityView {
  readonly #generations: Int32Array;
  readonly #nowMs: () => number;

  constructor(memory: SharedArrayBuffer, nowMs = systemMs) {
    this.#generations = new Int32Array(memory);
    this.#nowMs = nowMs;
  }

  /**
   * Captures the global generation. Call it before sending the request, since the response may miss later
   * changes.
   *
   * @param isStale whether the response stays valid without the leader lease
   * @returns a function that turns the response's validity stamp into a validity check
   */
  capture(isStale = false): (stamp: string) => ValidityCheck {
    const generations = this.#generations;
    const all = Atomics.load(generations, ALL);
    return (stamp) => {
      const [slot = 0, value = 0] = stamp.split(' ').map(Number);
      return () =>
        Atomics.load(generations, slot) === value &&
        Atomics.load(generations, ALL) === all &&
        (isStale || ((Atomics.load(generations, LEASE) - this.#nowMs()) | 0) > 0);
    };
  }

  /** An upper bound on the milliseconds since the last leader contact. */
  lastContactMs(): number {
    return (this.#nowMs() - Atomics.load(this.#generations, CONTACT)) >>> 0;
  }
}
