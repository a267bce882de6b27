/** Reads and writes services as the CSV that spreadsheets save. */

import Papa from 'papaparse';
import type { ServiceDefinition } from '../model/definitions.ts';
import { type Input, invalidInput, MAX_ENTRIES, NO_INPUT, type ServiceInput, TOO_MANY } from './input.ts';
import { COLUMNS, type Column, EMPTY_ROW, type Row, rowOf } from './row.ts';

const DELIMITERS = [',', ';', '\t', '|'];
/** The header must be among this many rows. */
const HEADER_SEARCH_ROWS = 50;
const MAX_PROBLEMS = 1000;
const META = 'meta.';
const EXPECTED = `the columns are ${COLUMNS.join(', ')} and meta.KEY`;

/** Cells that a spreadsheet would evaluate, or that reading would trim. They are written after an apostrophe. */
const NEEDS_ESCAPE = /^'*[=+\-@＝＋－＠\s]|\s$/;

/** Rows are numbered as in a spreadsheet. `planServices` validates the cells. */
export function readCsv(content: string, fileName: string): Input {
  const text = content.replace(/^\uFEFF/, '').replace(/\r\n?/g, '\n');
  if (!/[^\s,;]/.test(text)) return NO_INPUT;
  const header = findHeader(text);
  if (header === undefined) return invalidInput(fileName, `no header row with a "name" column; ${EXPECTED}`);
  const columns = header.cells.map(columnOf);
  const problems = headerProblems(header.cells, `${fileName}, row ${header.row}`);
  const services: ServiceInput[] = [];
  let row = 0;
  Papa.parse<string[]>(text, {
    delimiter: header.delimiter,
    newline: '\n',
    // Fast mode splits the whole text before the first row, which defeats stopping early.
    fastMode: false,
    step({ data: cells, errors }, parser) {
      if (++row <= header.row || (errors.length === 0 && cells.every(isBlank))) return;
      const location = `${fileName}, row ${row}`;
      const stray = cells.findIndex((cell, at) => !isBlank(cell) && isBlank(header.cells[at] ?? ''));
      if (errors.length > 0) problems.push(`${location}: unbalanced quotes`);
      else if (stray >= 0)
        problems.push(
          `${location}, column ${stray + 1}: the cell has no header; quote cells that contain the separator`,
        );
      // Concatenated files repeat their header.
      else if (!header.cells.every((title, at) => title === cells[at]))
        services.push({ location, row: readRow(cells, columns) });
      if (services.length > MAX_ENTRIES || problems.length > MAX_PROBLEMS) parser.abort();
    },
  });
  return services.length > MAX_ENTRIES ? invalidInput(fileName, TOO_MANY) : { services, keys: [], problems };
}

/** Starts with a byte order mark, without which Excel does not assume UTF-8. */
export function writeCsv(definitions: readonly ServiceDefinition[]): string {
  const rows = definitions.map(rowOf);
  const keys = [...new Set(rows.flatMap(({ meta }) => Object.keys(meta)))].sort();
  const cellsOf = (row: Row): string[] => [
    ...COLUMNS.map((column) => row[column]),
    ...keys.map((key) => (Object.hasOwn(row.meta, key) ? (row.meta[key] ?? '') : '')),
  ];
  const table = [[...COLUMNS, ...keys.map((key) => META + key)], ...rows.map(cellsOf)];
  const quotes = (cell: string): boolean => /[;\t]/.test(cell);
  return `\uFEFF${Papa.unparse(table, { escapeFormulae: NEEDS_ESCAPE, quotes })}\r\n`;
}

interface Header {
  readonly delimiter: string;
  /** Counted from 1. */
  readonly row: number;
  readonly cells: readonly string[];
}

/** Picks the row and delimiter that yield the most known columns, since title rows mislead delimiter detection. */
function findHeader(text: string): Header | undefined {
  const score = ({ cells }: Header): number => cells.filter(columnOf).length;
  return DELIMITERS.flatMap((delimiter) =>
    Papa.parse<string[]>(text.slice(0, 100_000), {
      delimiter,
      newline: '\n',
      preview: HEADER_SEARCH_ROWS,
    }).data.map((cells, at): Header => ({ delimiter, row: at + 1, cells })),
  )
    .filter(({ cells }) => cells.some((cell) => columnOf(cell) === 'name'))
    .sort((a, b) => score(b) - score(a))[0];
}

/**
 * Meta keys are case-sensitive, but headers are not. A key keeps its case only after a lower-case `meta`, so
 * `META.TEAM` and `Meta Team` mean `team`, while an exported `meta.buildID` reads back unchanged.
 */
function columnOf(title: string): string | undefined {
  const [, prefix, key] = /^(meta)(?:\s*[._:-]|\s)\s*(.+)$/is.exec(title.trim()) ?? [];
  if (key !== undefined) return META + (prefix === 'meta' ? key : key.toLowerCase()).replace(/\s+/g, '_');
  const letters = title.toLowerCase().replace(/[\s._-]/g, '');
  return COLUMNS.find((column) => column.replace('.', '') === letters);
}

function headerProblems(titles: readonly string[], location: string): string[] {
  const columns = titles.map(columnOf);
  return titles.flatMap((title, at) => {
    if (isBlank(title)) return [];
    const start = `${location}, column ${at + 1}:`;
    if (columns[at] === undefined)
      return `${start} unknown column ${JSON.stringify(title.trim())}; ${EXPECTED}`;
    return columns.indexOf(columns[at]) < at
      ? `${start} duplicate column ${JSON.stringify(title.trim())}`
      : [];
  });
}

function readRow(cells: readonly string[], columns: readonly (string | undefined)[]): Row {
  const fields: Partial<Record<Column, string>> = {};
  const meta: [string, string][] = [];
  for (const [at, cell] of cells.entries()) {
    const column = columns[at];
    const value = cell.startsWith("'") && NEEDS_ESCAPE.test(cell.slice(1)) ? cell.slice(1) : cell.trim();
    if (column === undefined || value === '') continue;
    if (column.startsWith(META)) meta.push([column.slice(META.length), value]);
    else fields[column as Column] = value;
  }
  return { ...EMPTY_ROW, ...fields, meta: Object.fromEntries(meta) };
}

function isBlank(cell: string): boolean {
  return cell.trim() === '';
}
