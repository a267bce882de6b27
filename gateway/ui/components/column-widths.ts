/** Divides a table's width between its columns according to their content. */

import { useLayoutEffect, useRef } from 'preact/hooks';

/** All widths are in pixels and include the padding. */
export interface ColumnNeeds {
  readonly heading: number;
  /** Of the widest cell. */
  readonly content: number;
  /** Undefined for free text, which is truncated first and takes the space that is left. */
  readonly preferred: number | undefined;
}

/** The shares of the first and of each further column of free text, which are set aside before the others grow. */
const [MAIN_TEXT_SHARE, OTHER_TEXT_SHARE] = [0.22, 0.07];
/** For margins, and for text that changes between renders, such as an age. */
const SLACK_PX = 4;
/** One very long name must not displace the free text. */
const MAX_FIRST_SHARE = 0.4;

/** The result exceeds `total` only if the headings do. */
export function columnWidths(columns: readonly ColumnNeeds[], total: number): number[] {
  const main = columns.find(({ preferred }) => preferred === undefined);
  const reserved = (column: ColumnNeeds) => total * (column === main ? MAIN_TEXT_SHARE : OTHER_TEXT_SHARE);
  const wanted = ({ content }: ColumnNeeds) => Math.min(content, total * MAX_FIRST_SHARE);
  const targets: readonly ((column: ColumnNeeds) => number)[] = [
    (column) => (column.preferred === undefined ? Math.min(column.content, reserved(column)) : 0),
    // The first column identifies the row.
    (column) => (column === columns[0] ? wanted(column) : 0),
    (column) => (column.preferred === undefined ? 0 : wanted(column)),
    ({ content }) => content,
    ({ preferred = 0 }) => preferred,
    ({ preferred }) => (preferred === undefined ? total : 0),
  ];
  return targets.reduce(
    (widths, target) => grown(widths, columns.map(target), total),
    columns.map(({ heading }) => heading),
  );
}

/** Widens columns towards their targets in equal steps, so that those that lack the least get all of it. */
function grown(widths: readonly number[], targets: readonly number[], total: number): number[] {
  const lacks = widths.map((width, at) => Math.max(0, (targets[at] ?? 0) - width));
  let left = Math.max(0, total - widths.reduce((sum, width) => sum + width, 0));
  let step = 0;
  for (const [rank, lack] of lacks.toSorted((a, b) => a - b).entries()) {
    const waiting = lacks.length - rank;
    const more = Math.min(lack - step, left / waiting);
    step += more;
    left -= more * waiting;
  }
  return widths.map((width, at) => width + Math.min(lacks[at] ?? 0, step));
}

/**
 * Sets the widths of a table's headings after every render. A column remembers its widest cell, so that it does not
 * shrink while a virtualized table scrolls.
 *
 * @param place the element that contains the table
 */
export function useColumnWidths(
  place: { readonly current: HTMLElement | null },
  columns: readonly { readonly width?: string }[],
): void {
  const widest = useRef(new Map<string, number>()).current;
  useLayoutEffect(() => {
    const view = place.current?.ownerDocument.defaultView;
    const apply = () => {
      const table = place.current?.querySelector<HTMLTableElement>('table.fixed');
      const total = place.current?.clientWidth ?? 0;
      // On a phone, the headings are hidden and each row has its own layout.
      if (!table?.tHead?.offsetHeight) return;
      const [headings = [], ...rows] = [...table.rows].map(({ cells }) => [...cells]);
      const needs = columns.map(({ width }, at): ColumnNeeds => {
        const title = `${at} ${headings[at]?.textContent}`;
        const content = Math.max(
          widest.get(title) ?? 0,
          contentWidth(rows.flatMap((cells) => cells[at] ?? [])),
        );
        widest.set(title, content);
        const unit = width?.endsWith('%') ? total / 100 : 1;
        const preferred = width === undefined ? undefined : Number.parseFloat(width) * unit;
        return { heading: contentWidth(headings.slice(at, at + 1)), content, preferred };
      });
      const widths = columnWidths(needs, total);
      for (const [at, cell] of headings.entries()) cell.style.width = `${widths[at]}px`;
      table.toggleAttribute('data-scrolls', needs.reduce((sum, { heading }) => sum + heading, 0) > total);
    };
    apply();
    view?.addEventListener('resize', apply);
    return () => view?.removeEventListener('resize', apply);
  });
}

/** The width that shows all of these cells of one column in full. */
function contentWidth(cells: readonly HTMLElement[]): number {
  const [first] = cells;
  if (first === undefined) return 0;
  const { paddingLeft, paddingRight } = getComputedStyle(first);
  const range = document.createRange();
  const widths = cells.map((cell) => {
    range.selectNodeContents(cell);
    return range.getBoundingClientRect().width;
  });
  return (
    Math.ceil(Math.max(...widths) + Number.parseFloat(paddingLeft) + Number.parseFloat(paddingRight)) +
    SLACK_PX
  );
}
