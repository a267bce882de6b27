/** The eviction policy for cached results without waiters: bounded by count, size and idle time. */

import type { Clock, Timer } from '../../../shared/env.ts';

export interface IdleLimits {
  readonly maxEntries: number;
  /** The limit on the entries' estimated size. */
  readonly maxBytes: number;
}

interface IdleEntry {
  readonly key: string;
  /** Whether the entry was used since the last sweep. */
  isUsed: boolean;
  /** Estimated size. */
  bytes: number;
}

/** The sweep interval. An entry unused for a whole interval is evicted. */
const SWEEP_INTERVAL_MS = 60_000;

/** Invariants: `#bytes` is the sum over the entries. There is a timer while there are any. */
export class IdleEntries<Entry extends IdleEntry> {
  readonly #limits: IdleLimits;
  readonly #clock: Clock;
  readonly #forget: (entry: Entry) => void;
  readonly #entries = new Map<string, Entry>();
  #bytes = 0;
  #timer: Timer | undefined;

  /** @param forget evicts an entry from the owning cache, and must call `delete` */
  constructor(limits: IdleLimits, clock: Clock, forget: (entry: Entry) => void) {
    this.#limits = limits;
    this.#clock = clock;
    this.#forget = forget;
  }

  get bytes(): number {
    return this.#bytes;
  }

  add(entry: Entry): void {
    this.#entries.set(entry.key, entry);
    this.#bytes += entry.bytes;
    this.#timer ??= this.#clock.setTimer(SWEEP_INTERVAL_MS, () => this.#sweep());
    this.#evict(entry);
  }

  delete(entry: Entry): void {
    if (this.#entries.get(entry.key) !== entry) return;
    this.#entries.delete(entry.key);
    this.#bytes -= entry.bytes;
  }

  /** Increases an entry's size, whether it is idle or not. */
  grow(entry: Entry, bytes: number): void {
    entry.bytes += bytes;
    if (this.#entries.get(entry.key) !== entry) return;
    this.#bytes += bytes;
    this.#evict(entry);
  }

  #sweep(): void {
    for (const entry of this.#entries.values())
      if (entry.isUsed) entry.isUsed = false;
      else this.#forget(entry);
    this.#timer =
      this.#entries.size === 0 ? undefined : this.#clock.setTimer(SWEEP_INTERVAL_MS, () => this.#sweep());
  }

  /**
   * Second-chance eviction: the oldest unused entry goes first. Entries with waiters are excluded, because
   * their number is bounded separately and skipping them would slow every read.
   */
  #evict(keep: Entry): void {
    const { maxBytes, maxEntries } = this.#limits;
    let steps = 2 * this.#entries.size;
    // Reinserted entries are visited again at the end of this loop.
    for (const oldest of this.#entries.values()) {
      if ((this.#entries.size <= maxEntries && this.#bytes <= maxBytes) || steps-- <= 0) return;
      if (oldest === keep || oldest.isUsed) {
        oldest.isUsed = oldest === keep;
        this.#entries.delete(oldest.key);
        this.#entries.set(oldest.key, oldest);
      } else this.#forget(oldest);
    }
  }
}
