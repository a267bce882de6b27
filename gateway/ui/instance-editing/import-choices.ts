/** Keeps the choices made in a table's preview when its cells are corrected. */

import type { Table, TableRow } from '../../../shared/apply/tables/cells.ts';
import type { TableOptions } from '../../../shared/apply/tables/options.ts';

export interface Choices {
  /** The table for which they were made. */
  readonly table: Table;
  readonly options: TableOptions;
}

/** A mapping lasts while its column has the same title. An excluded row is recognized by its cells, or else its place. */
export function optionsFor(table: Table, choices: Choices | undefined): TableOptions {
  if (choices === undefined) return { otherColumns: 'guess' };
  const { options, table: before } = choices;
  if (before === table) return options;
  const rowAt = ({ rows }: Table, number: string) => rows.find((row) => row.number === Number(number));
  const columns = Object.entries(options.columns ?? {}).filter(([place]) => {
    const [headerRow = '', number] = place.split(':');
    const [old, now] = [before, table].map((each) =>
      headerRow === '0' ? each.rows[0]?.cells.length : rowAt(each, headerRow)?.cells[Number(number) - 1],
    );
    return old === now;
  });
  const textOf = (row: TableRow | undefined) => JSON.stringify(row?.cells);
  const skippedRows = (options.skippedRows ?? []).flatMap((number) => {
    const text = textOf(rowAt(before, number));
    if (textOf(rowAt(table, number)) === text) return number;
    const moved = table.rows.find((row) => textOf(row) === text);
    return moved ? String(moved.number) : table.rows.length === before.rows.length ? number : [];
  });
  return { ...options, columns: Object.fromEntries(columns), skippedRows };
}
