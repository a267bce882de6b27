/** The idle connections, in the order in which they became idle. */

/** A socket or an HTTP/2 session. */
export interface IdleConnection {
  readonly readableLength?: number;
  readonly writableLength?: number;
  destroy(): void;
}

interface Entry {
  readonly connection: IdleConnection;
  sinceMs: number;
  older: Entry | undefined;
  newer: Entry | undefined;
}

/**
 * A doubly linked list, because every request removes and appends its connection. A `Map` keeps deleted entries in their
 * bucket, so beside 20,000 idle connections that would cost one busy client 150 µs per request.
 *
 * Invariant: an entry is listed if it is `#oldest` or has an `older` one.
 */
export class IdleList {
  readonly #entries = new WeakMap<IdleConnection, Entry>();
  #oldest: Entry | undefined;
  #newest: Entry | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Moves a listed connection to the end. */
  append(connection: IdleConnection, sinceMs: number): void {
    let entry = this.#entries.get(connection);
    if (entry === undefined) {
      entry = { connection, sinceMs, older: undefined, newer: undefined };
      this.#entries.set(connection, entry);
    }
    this.#unlink(entry);
    entry.sinceMs = sinceMs;
    entry.older = this.#newest;
    if (this.#newest === undefined) this.#oldest = entry;
    else this.#newest.newer = entry;
    this.#newest = entry;
    this.#size++;
  }

  delete(connection: IdleConnection): void {
    const entry = this.#entries.get(connection);
    if (entry !== undefined) this.#unlink(entry);
  }

  /** Oldest first. Deleting the current entry ends the iteration. */
  *[Symbol.iterator](): Iterator<Readonly<Entry>> {
    for (let entry = this.#oldest; entry !== undefined; entry = entry.newer) yield entry;
  }

  #unlink(entry: Entry): void {
    const { newer, older } = entry;
    if (older === undefined && entry !== this.#oldest) return;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    entry.older = undefined;
    entry.newer = undefined;
    this.#size--;
  }
}
