/** Lists that materialize their items on demand. */

/** The minimal interface for iterating over a list in chunks. */
export interface Sliceable<Item> {
  readonly length: number;
  slice(from: number, to: number): readonly Item[];
}

/**
 * Builds items from rows on every access. Materializing all items would take several times the memory of the
 * rows, which are stored anyway.
 */
export class LazyList<Item> implements Sliceable<Item> {
  readonly length: number;
  readonly slice: (from: number, to: number) => Item[];
  /** About the `encodedSize` of the item at an index, if its row tells that. */
  readonly sizeAt: ((at: number) => number) | undefined;
  readonly #all: Item[] | undefined;

  private constructor(
    length: number,
    slice: (from: number, to: number) => Item[],
    sizeAt?: (at: number) => number,
    all?: Item[],
  ) {
    this.length = length;
    this.slice = slice;
    this.sizeAt = sizeAt;
    this.#all = all;
  }

  /**
   * @param rows must not change
   * @param options `sizeOf` saves measuring each item. `all` holds equal items, for readers of the whole list
   */
  static of<Row, Item>(
    rows: readonly Row[],
    make: (row: Row) => Item,
    { sizeOf, all }: { sizeOf?: (row: Row) => number; all?: Item[] } = {},
  ): LazyList<Item> {
    const sizeAt = sizeOf && ((at: number) => sizeOf(rows[at] as Row));
    return new LazyList(rows.length, (from, to) => rows.slice(from, to).map(make), sizeAt, all);
  }

  all(): Item[] {
    return this.#all ?? this.slice(0, this.length);
  }
}

/** Materializes a `LazyList`. Other values are returned unchanged. */
export function materialize(value: unknown): unknown {
  return value instanceof LazyList ? value.all() : value;
}
