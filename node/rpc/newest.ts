/** A FIFO cache, bounded by entry count and size. */

interface Sized {
  /** The value's size, excluding its key. */
  readonly bytes: number;
}

/** Invariant: `#bytes` is the sum over `#values` and their keys, and neither is above its bound. */
export class Newest<Value extends Sized> {
  readonly #maxValues: number;
  readonly #maxBytes: number;
  readonly #values = new Map<string, Value>();
  #bytes = 0;

  constructor(maxValues: number, maxBytes: number) {
    this.#maxValues = maxValues;
    this.#maxBytes = maxBytes;
  }

  get(key: string): Value | undefined {
    return this.#values.get(key);
  }

  set(key: string, value: Value): void {
    this.delete(key);
    this.#values.set(key, value);
    this.#bytes += key.length + value.bytes;
    for (const oldest of this.#values.keys()) {
      if (this.#values.size <= this.#maxValues && this.#bytes <= this.#maxBytes) break;
      this.delete(oldest);
    }
  }

  delete(key: string): void {
    const value = this.#values.get(key);
    if (value === undefined) return;
    this.#bytes -= key.length + value.bytes;
    this.#values.delete(key);
  }
}
