/** Converts the rows of a table to services. `planServices` validates their cells. */

import { hostAndPort } from '../address.ts';
import { emptyInput, FLAGS_HINT, type Input } from '../input.ts';
import { quoted } from '../passwords.ts';
import { COLUMNS, EMPTY_ROW, parsePort, type Row } from '../row.ts';
import { cellText, FORMULA_ERROR, isComment, type Table, type TableRow } from './cells.ts';
import { fieldOfTitle, IGNORE, META } from './headers.ts';
import { type ColumnLayout, type Layout, layoutOf, type TableOptions } from './layout.ts';
import { layoutProblems, suggestedFlags } from './remedy.ts';

export function readTable(table: Table, options: TableOptions): Input {
  const input = emptyInput();
  const layout = layoutOf(table, options);
  const { headerRow, columns } = layout;
  const header = table.rows.find(({ number }) => number === headerRow);
  const body = table.rows.filter((row) => row.number > headerRow && isEntry(row, layout, header));
  if (body.length === 0 && header === undefined) return input;
  if (layout.isHeaderGuessed)
    input.warnings.push(
      `${table.name}, row ${headerRow}: read as the header; if it is an instance, add -header-row 0`,
    );
  input.problems.push(...layoutProblems(table, layout, options));
  if (input.problems.length > 0) {
    const flags = suggestedFlags(table, layout, options);
    input.problems.push(`${table.name}: ${FLAGS_HINT}${flags || '-column TITLE=address'}`);
    return input;
  }
  for (const row of body) {
    const location = `${table.name}, row ${row.number}`;
    const read = row.problem === undefined ? readRow(row, columns, options) : `: ${row.problem}`;
    if (typeof read === 'string') input.problems.push(location + read);
    else input.services.push({ location, row: read });
  }
  return input;
}

function isEntry(row: TableRow, { columns: [first] }: Layout, header: TableRow | undefined): boolean {
  // Concatenated files repeat their header.
  if (header?.cells.every((title, at) => title === row.cells[at])) return false;
  // Tags and Meta values may start with `#`, as a color does.
  const allowsMark = /^(meta\.|tags$)/.test(fieldOfTitle(first?.title ?? ''));
  return !isComment(row) || (allowsMark && row.cells.length > 1 && /^\s*#\S/.test(row.cells[0] ?? ''));
}

/** @returns the row, or the rest of a problem's location and its message */
function readRow({ cells }: TableRow, columns: readonly ColumnLayout[], options: TableOptions): Row | string {
  const fields = { ...EMPTY_ROW };
  const meta: [string, string][] = [];
  for (const [at, { field }] of columns.entries()) {
    const value = cellText(cells[at]);
    const column = COLUMNS.find((each) => each === field);
    if (value === '' || field === IGNORE) continue;
    if (field === '')
      return `, column ${at + 1}: the cell has no header; quote cells that contain the separator, or add -column ${at + 1}=ignore`;
    if (column !== undefined && FORMULA_ERROR.test(value))
      return `, column ${column}: ${value} is a formula error; correct the formula`;
    if (column !== undefined) fields[column] = value;
    else meta.push([field.slice(META.length), value]);
  }
  if (fields.address + fields.id === '' && columns.some(({ field }) => field === 'address'))
    return ', column address: an address is required';
  const { host, port } = hostAndPort(fields.address);
  if (port !== '' && fields.port !== '' && parsePort(port) !== parsePort(fields.port))
    return `, column port: ${quoted(fields.port)} differs from the port in ${quoted(fields.address)}; remove one of them`;
  return {
    ...fields,
    name: fields.name || (options.service ?? ''),
    address: host || fields.address,
    port: fields.port || port || (options.port ?? ''),
    meta: Object.fromEntries(meta),
  };
}
