/** A virtualized table: only rows near the viewport are rendered. */

import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useColumnWidths } from './column-widths.ts';
import { Scroll } from './scroll.tsx';

export interface Column<T> {
  readonly title: string;
  readonly cell: (item: T) => ComponentChildren;
  /**
   * The preferred width, in `px` or `%`. The column grows to fit its content. A column without one holds free text,
   * which shares the remaining space and is truncated.
   */
  readonly width?: string;
  /**
   * The cells' CSS class. `number` aligns right. In narrow viewports, `aside` is hidden and `below` moves to
   * a line of its own.
   */
  readonly class?: string;
  /** The column's name in `Sorting`. Without it, the column cannot be sorted. */
  readonly sortName?: string;
}

/** The order of the items, which the caller applies. */
export interface Sorting {
  readonly name: string;
  readonly isDescending: boolean;
  change(name: string, isDescending: boolean): void;
}

export interface TableProps<T> {
  /** The caption for screen readers. */
  readonly caption: string;
  /** The first column is the row header. */
  readonly columns: readonly Column<T>[];
  readonly items: readonly T[];
  readonly keyOf: (item: T) => string;
  readonly sorting?: Sorting;
}

export function Table<T>({ caption, columns, items, keyOf, sorting }: TableProps<T>) {
  const place = useRef<HTMLDivElement>(null);
  const [from, to, rowPx] = useWindow(place, items.length);
  useColumnWidths(place, columns);
  const isFixed = columns.some(({ width }) => width !== undefined);
  return (
    <Scroll label={caption}>
      <div
        ref={place}
        style={{ paddingTop: `${from * rowPx}px`, paddingBottom: `${(items.length - to) * rowPx}px` }}
      >
        <table class={isFixed ? 'fixed' : ''} aria-rowcount={items.length + 1} onPointerOver={showInFull}>
          <caption class="unseen">{caption}</caption>
          <thead>
            <tr>
              {columns.map((column) => (
                <Heading key={column.sortName ?? column.title} column={column} sorting={sorting} />
              ))}
            </tr>
          </thead>
          <tbody>
            {items.slice(from, to).map((item, i) => (
              <tr key={keyOf(item)} aria-rowindex={from + i + 2}>
                {columns.map(({ title, cell, class: kind, sortName, width }, column) =>
                  column === 0 ? (
                    <th key={title} scope="row" class={kind}>
                      {cell(item)}
                    </th>
                  ) : (
                    <td
                      key={sortName ?? title}
                      class={kind}
                      data-free-text={width === undefined || undefined}
                    >
                      {cell(item)}
                    </td>
                  ),
                )}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </Scroll>
  );
}

/** Gives a truncated cell its text as a tooltip. */
function showInFull({ target }: Event): void {
  const cell = (target as Element).closest<HTMLElement>('th, td');
  if (cell !== null) cell.title = cell.scrollWidth > cell.clientWidth ? cell.textContent : '';
}

function Heading<T>({ column, sorting }: { column: Column<T>; sorting: Sorting | undefined }) {
  const { title, class: kind, sortName } = column;
  const isSorted = sorting !== undefined && sorting.name === sortName;
  const direction = sorting?.isDescending ? 'descending' : 'ascending';
  return (
    <th scope="col" class={kind} aria-sort={isSorted ? direction : undefined}>
      {sorting === undefined || sortName === undefined ? (
        title
      ) : (
        <button
          class="sort"
          type="button"
          onClick={() => sorting.change(sortName, isSorted && !sorting.isDescending)}
        >
          {title}
        </button>
      )}
    </th>
  );
}

/** The rendered range moves in steps of this many rows, with one step of overscan on each side. */
const STEP = 40;

/**
 * Returns the range of rows to render and the row height. All rows must have the same height.
 *
 * @param place the element that starts with the first row
 */
export function useWindow(
  place: { readonly current: HTMLElement | null },
  count: number,
): [from: number, to: number, rowPx: number] {
  const [first, setFirst] = useState(0);
  const [rowPx, setRowPx] = useState(30);
  useLayoutEffect(() => {
    const view = place.current?.ownerDocument.defaultView;
    if (!view || count <= 3 * STEP) return;
    const measure = () => {
      const top = place.current?.getBoundingClientRect().top ?? 0;
      const height = place.current?.querySelector('tbody tr, li')?.getBoundingClientRect().height || 30;
      setRowPx(height);
      setFirst(Math.max(0, Math.floor(-top / height / STEP)) * STEP);
    };
    measure();
    // Listen in the capture phase to include nested scroll containers.
    view.addEventListener('scroll', measure, { capture: true, passive: true });
    view.addEventListener('resize', measure);
    return () => {
      view.removeEventListener('scroll', measure, { capture: true });
      view.removeEventListener('resize', measure);
    };
  }, [place, count]);
  if (count <= 3 * STEP) return [0, count, rowPx];
  const from = Math.min(Math.max(0, first - STEP), Math.max(0, count - 3 * STEP));
  return [from, Math.min(count, first + 3 * STEP), rowPx];
}
