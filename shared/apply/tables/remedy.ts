/** Explains why a table's columns cannot be read, and works out the flags of `apply` that would read them. */

import { nameOfFile } from '../input.ts';
import { quoted } from '../passwords.ts';
import { parsePort } from '../row.ts';
import type { Table } from './cells.ts';
import { IGNORE } from './headers.ts';
import { addressColumns, type ColumnLayout, columnKey, type Layout, type TableOptions } from './layout.ts';

/** @returns problems that concern the whole table, each with its location */
export function layoutProblems(
  { name }: Table,
  { headerRow, columns }: Layout,
  { service }: TableOptions,
): string[] {
  const location = headerRow > 0 ? `${name}, row ${headerRow}` : name;
  const problems = columns.flatMap(({ title, field, samples }, at) => {
    const start = `${location}, column ${at + 1}:`;
    const first = columns.findIndex((column) => column.field === field);
    if (field !== '')
      return field !== IGNORE && first < at
        ? `${start} duplicate column; column ${first + 1} is also ${field}`
        : [];
    if (title !== '') return `${start} unknown column ${quoted(title)}`;
    return headerRow === 0 && samples.length > 0 ? `${start} no header says what this column is` : [];
  });
  if (!has(columns, 'name') && !service) problems.push(`${location}: no column has the service name`);
  if (lacksAddress(columns)) problems.push(`${location}: no column has the address`);
  return problems;
}

/** The flags to add for a table that has layout problems. */
export function suggestedFlags({ name }: Table, layout: Layout, options: TableOptions): string {
  const flags: string[] = [];
  const columns = [...layout.columns];
  const map = (at: number | undefined, field: string): void => {
    const column = columns[at ?? -1];
    if (at === undefined || column === undefined) return;
    const isUnique = columns.filter(({ title }) => columnKey(title) === columnKey(column.title)).length === 1;
    const key =
      isUnique && /^[^=\p{Cc}]*[^\d=\p{Cc}][^=\p{Cc}]*$/u.test(column.title.slice(0, 100))
        ? column.title
        : at + 1;
    flags.push(`-column ${shellWord(`${key}=${field}`)}`);
    columns[at] = { ...column, field };
  };
  // Of two columns for one field, the more specific title wins: `Service` over `Name`.
  const byPriority = [...columns.entries()].sort(
    ([, a], [, b]) => Number(isGeneric(a)) - Number(isGeneric(b)),
  );
  const taken = new Set<string>();
  for (const [at, { field, metaField }] of byPriority)
    if (field !== '' && field !== IGNORE && taken.has(field)) map(at, metaField);
    else taken.add(field);
  const unmapped = (test: (column: ColumnLayout) => boolean): number | undefined => {
    const at = columns.findIndex(
      (column) => column.field === '' && column.samples.length > 0 && test(column),
    );
    return at < 0 ? undefined : at;
  };
  if (!has(columns, 'address'))
    map(addressColumns(columns)[0] ?? (lacksAddress(columns) ? unmapped(() => true) : undefined), 'address');
  const isPort = ({ title, samples }: ColumnLayout): boolean =>
    (layout.headerRow === 0 || layout.isHeaderGuessed || /port/i.test(title)) &&
    samples.every((cell) => parsePort(cell) > 20 && !cell.startsWith('0'));
  if (!has(columns, 'port') && !options.port) map(unmapped(isPort), 'port');
  if (!has(columns, 'name') && !options.service)
    flags.push(`-service ${shellWord(nameOfFile(name.replace(/, sheet .*/s, '')))}`);
  if (
    columns.some(
      ({ field, title, samples }) =>
        field === '' && (layout.headerRow > 0 ? title !== '' : samples.length > 0),
    )
  )
    flags.push('-other-columns meta');
  return flags.join(' ');
}

export function shellWord(text: string): string {
  return /^[\p{L}\p{N}_.=/-]+$/u.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

const has = (columns: readonly ColumnLayout[], field: string): boolean =>
  columns.some((column) => column.field === field);

const isGeneric = ({ title, field }: ColumnLayout): boolean => columnKey(title) === field;

/** A table with names may describe services that run on their agents' addresses. */
function lacksAddress(columns: readonly ColumnLayout[]): boolean {
  return !has(columns, 'address') && !has(columns, 'name');
}
