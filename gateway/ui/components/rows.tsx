/** A list of multi-line rows that renders more of them on demand. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';

const STEP = 200;

export interface RowsProps<T> {
  readonly items: readonly T[];
  /** The number of rows shown initially and added per click. */
  readonly step?: number;
  /** The number of leading rows that are always shown. */
  readonly pinned?: number;
  /** Renders an item as a keyed `<li>`. */
  readonly children: (item: T) => ComponentChildren;
}

export function Rows<T>({ items, step = STEP, pinned = 0, children }: RowsProps<T>) {
  const [requested, setRequested] = useState(step);
  const limit = Math.max(requested, pinned);
  const more = items.length - limit;
  return (
    <>
      <ul class="rows">{items.slice(0, limit).map(children)}</ul>
      {more > 0 && (
        <p class="more">
          <button type="button" onClick={() => setRequested(limit + step)}>
            Show {Math.min(more, step)} more{more > step && ` of ${more}`}
          </button>
        </p>
      )}
    </>
  );
}
