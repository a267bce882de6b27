/** The eviction policy for cached results without waiters: bounded by count and size. */

export interface IdleLimits {
  readonly maxEntries: number;
  /** The limit on the entries' estimated size. */
  readonly maxBytes: number;
}

interface IdleEntry {
  readonly key: string;
  /** Whether the entry was used since eviction last passed it. */
  isUsed: boolean;
  /** Estimated size. */
  bytes: number;
}

/** Invariant: `#bytes` is the sum over the entries. */
export class IdleEntries<Entry extends IdleEntry> {
  readonly #limits: IdleLimits;
  readonly #forget: (entry: Entry) => void;
  readonly #entries = new Map<string, Entry>();
  #bytes = 0;

  /** @param forget evicts an entry from the owning cache, and must call `delete` */
  constructor(limits: IdleLimits, forget: (entry: Entry) => void) {
    this.#limits = limits;
    this.#forget = forget;
  }

  get bytes(): number {
    return this.#bytes;
  }

  add(entry: Entry): void {
    this.#entries.set(entry.key, entry);
    this.#bytes += entry.bytes;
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
