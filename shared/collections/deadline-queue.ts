/** A priority queue of deadlines. */

import TinyQueue from 'tinyqueue';

interface Entry<T> {
  readonly dueMs: number;
  readonly order: number;
  readonly item: T;
}

/** Equal deadlines come out in the order in which they were set. */
export class DeadlineQueue<T> {
  #heap = new TinyQueue<Entry<T>>([], compare);
  #order = 0;

  /** The earliest deadline, or undefined if the queue is empty. */
  get nextDueMs(): number | undefined {
    return this.#heap.peek()?.dueMs;
  }

  /** @param order decides between equal deadlines */
  set(dueMs: number, item: T, order = this.#order++): void {
    this.#heap.push({ dueMs, order, item });
  }

  get first(): Entry<T> | undefined {
    return this.#heap.peek();
  }

  /** Removes and yields the entries due by `nowMs`. Entries may be added during iteration. */
  *takeDue(nowMs: number): Iterable<{ readonly dueMs: number; readonly item: T }> {
    for (
      let first = this.#heap.peek();
      first !== undefined && first.dueMs <= nowMs;
      first = this.#heap.peek()
    ) {
      this.removeFirst();
      yield first;
    }
  }

  /** Like `nextDueMs`, but first discards obsolete items from the front of the queue. */
  nextWantedMs(isWanted: (item: T) => boolean): number | undefined {
    for (let first = this.#heap.peek(); first !== undefined; first = this.#heap.peek()) {
      if (isWanted(first.item)) return first.dueMs;
      this.removeFirst();
    }
    return undefined;
  }

  /** Removes obsolete items once they are the majority, which bounds the heap's size. */
  compact(wanted: number, isWanted: (item: T) => boolean): void {
    if (this.#heap.length <= 2 * wanted + 64) return;
    const entries = this.#heap.data.filter(({ item }) => isWanted(item));
    this.#heap = new TinyQueue(entries, compare);
  }

  removeFirst(): void {
    this.#heap.pop();
  }
}

function compare<T>(a: Entry<T>, b: Entry<T>): number {
  return a.dueMs === b.dueMs ? a.order - b.order : a.dueMs - b.dueMs;
}
