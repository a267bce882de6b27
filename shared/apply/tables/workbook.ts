/**
 * Reads one sheet of an .xlsx workbook. `read-excel-file` parses the cells. It has no limits and drops what it
 * cannot evaluate, so the archive is unpacked and checked here first.
 */

import { strToU8, Unzip, UnzipInflate, zipSync } from 'fflate';
import { readSheet } from 'read-excel-file/universal';
import { quoted } from '../../instances/passwords.ts';
import { LimitError } from '../input.ts';
import { MAX_COLUMNS, requireFewRows, type Table, type TableRow } from './cells.ts';
import { displayedNumbers } from './number-formats.ts';
import { columnLetters, columnNumber, plainXml, withFormulaFailures, withReferences } from './sheet-xml.ts';

export const MAX_UNPACKED_BYTES = 32 * 1024 * 1024;
/** The library fills the rectangle from A1 to the last cell. */
const MAX_CELLS = 4_000_000;
const MAX_PARTS = 1000;
/** Deflate expands at most about 1,000 times, so one step overshoots the limit by at most 4 MiB. */
const STEP_BYTES = 4096;

const WORKBOOK = 'xl/workbook.xml';
const RELATIONS = 'xl/_rels/workbook.xml.rels';
const NOT_A_WORKBOOK = 'this is not an .xlsx workbook, or it is damaged; save the sheet as .xlsx or CSV';

const HAS_CONTENT = /<(?:\w+:)?c(?:\s[^<>]*)?(?<!\/)>\s*<(?!\/)/;
/** A cell that has content, with its column and row. */
const FILLED_CELL = /<(?:\w+:)?c r="([A-Z]+)(\d+)"[^<>]*(?<!\/)>(?!<\/)/g;
const HIDDEN_ROW = /<(?:\w+:)?row r="(\d+)"[^<>]*?\bhidden="(?:1|true)"/g;
const MERGED_CELLS = /<(?:\w+:)?mergeCell\s[^<>]*?\bref=["']([A-Z]+)(\d+):[A-Z]+(\d+)["']/g;

interface Sheet {
  readonly name: string;
  /** Counted from 1. */
  readonly position: number;
  readonly path: string;
  readonly isHidden: boolean;
}

/** @param wanted the sheet's name; '' is the first visible sheet that has content @throws LimitError, Error */
export async function parseWorkbook(bytes: Uint8Array, fileName: string, wanted: string): Promise<Table> {
  const parts = unpack(bytes);
  const textOf = (path: string): string => plainXml(parts.get(path) ?? new Uint8Array(), path);
  const listed = sheetsOf(textOf(WORKBOOK), textOf(RELATIONS));
  // A sheet that cannot be found is not an empty one.
  if (listed.length === 0 || listed.some(({ path, isHidden }) => !isHidden && !parts.has(path)))
    throw new Error(NOT_A_WORKBOOK);
  const filled = listed.filter(({ path }) => HAS_CONTENT.test(textOf(path)));
  const visible = filled.filter(({ isHidden }) => !isHidden);
  const sheets = visible.map(({ name }) => name);
  const sheet = visible.find(({ name }) => wanted === '' || name === wanted);
  const unreadSheets = filled
    .filter((each) => each !== sheet)
    .map(({ name, isHidden }) => `sheet ${quoted(name)}: ${isHidden ? 'hidden' : 'not selected'}`);
  const empty = { file: fileName, name: fileName, rows: [], sheets, unreadSheets };
  if (sheet === undefined && wanted === '') return empty;
  if (sheet === undefined)
    throw new Error(`no sheet ${quoted(wanted)} has content; choose one of ${sheets.map(quoted).join(', ')}`);
  const xml = withReferences(textOf(sheet.path));
  requireWithinLimits(xml);
  const isCalculatedOnLoad = /\bfullCalcOnLoad=["'](1|true)/.test(textOf(WORKBOOK));
  for (const path of parts.keys())
    parts.set(
      path,
      strToU8(path === sheet.path ? withFormulaFailures(xml, isCalculatedOnLoad) : textOf(path)),
    );
  // Uncompressed, because the library inflates in a worker that the UI's Content Security Policy forbids.
  const archive = zipSync(Object.fromEntries(parts), { level: 0 });
  const values = await readSheet(archive, sheet.position, { trim: false }).catch((cause) => {
    throw new Error(NOT_A_WORKBOOK, { cause });
  });
  const grid = values.map((row) => row.map(textOfValue));
  const numbers = displayedNumbers(xml, textOf('xl/styles.xml'));
  const displayed =
    numbers.size === 0
      ? []
      : grid.map((cells, y) => cells.map((cell, x) => numbers.get(columnLetters(x + 1) + (y + 1)) ?? cell));
  for (const each of [grid, displayed]) fillMerged(each, xml);
  const hidden = new Set(xml.matchAll(HIDDEN_ROW).map(([, number]) => Number(number)));
  const rows = grid.flatMap((cells, at): TableRow[] => {
    const length = cells.findLastIndex((cell) => cell.trim() !== '') + 1;
    if (length === 0) return [];
    const isMarked = /^\s*#/.test(cells[0] ?? '');
    return [
      {
        number: at + 1,
        cells: cells.slice(0, length),
        isMarked,
        isHidden: hidden.has(at + 1),
        ...(displayed[at] && { displayed: displayed[at] }),
      },
    ];
  });
  return { ...empty, rows, ...(sheets.length > 1 && { name: `${fileName}, sheet ${quoted(sheet.name)}` }) };
}

/** Counts the bytes that actually come out, because the sizes that an archive declares can be wrong. */
function unpack(bytes: Uint8Array): Map<string, Uint8Array> {
  const parts = new Map<string, Uint8Array>();
  let [unpackedBytes, count, unfinished] = [0, 0, 0];
  const unzip = new Unzip((file) => {
    if (++count > MAX_PARTS)
      throw new LimitError(`the workbook has more than ${MAX_PARTS} parts; save the sheet as CSV`);
    if (!/\.(xml|rels)$/.test(file.name)) return;
    const chunks: Uint8Array[] = [];
    unfinished++;
    file.ondata = (error, chunk, isLast) => {
      if (error) throw error;
      unpackedBytes += chunk.length;
      if (unpackedBytes > MAX_UNPACKED_BYTES)
        throw new LimitError(
          `the workbook exceeds the limit of ${MAX_UNPACKED_BYTES / 1024 / 1024} MiB when unpacked; save the sheet as CSV`,
        );
      chunks.push(chunk);
      if (!isLast) return;
      unfinished--;
      parts.set(file.name, concatenated(chunks.splice(0)));
    };
    file.start();
  });
  unzip.register(UnzipInflate);
  try {
    for (let at = 0; at < bytes.length; at += STEP_BYTES)
      unzip.push(bytes.subarray(at, at + STEP_BYTES), at + STEP_BYTES >= bytes.length);
  } catch (cause) {
    throw cause instanceof LimitError ? cause : new Error(NOT_A_WORKBOOK, { cause });
  }
  if (unfinished > 0) throw new Error(NOT_A_WORKBOOK);
  return parts;
}

function concatenated(chunks: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const chunk of chunks) {
    whole.set(chunk, at);
    at += chunk.length;
  }
  return whole;
}

const ENTITIES: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };

function sheetsOf(workbook: string, relations: string): Sheet[] {
  const attribute = (tag: string, name: string): string =>
    (new RegExp(`\\s${name}\\s*=\\s*(["'])(.*?)\\1`).exec(tag)?.[2] ?? '').replace(
      /&(#?)(\w+);/g,
      (all, isCode, entity) =>
        isCode ? String.fromCodePoint(Number(`0${entity}`)) : (ENTITIES[entity] ?? all),
    );
  const tags = (xml: string, name: string): string[] =>
    (xml.match(new RegExp(`<(?:\\w+:)?${name}\\s[^<]*`, 'g')) ?? []).slice(0, MAX_PARTS);
  const targets = new Map(
    tags(relations, 'Relationship').map((tag) => [attribute(tag, 'Id'), attribute(tag, 'Target')]),
  );
  const paths = new Set<string>();
  return tags(workbook, 'sheet').flatMap((tag, at) => {
    const target = targets.get(attribute(tag, '\\w+:id')) ?? '';
    const path = target.startsWith('/') ? target.slice(1) : `xl/${target}`;
    if (paths.has(path)) return [];
    paths.add(path);
    return {
      name: attribute(tag, 'name'),
      position: at + 1,
      path,
      isHidden: /hidden/i.test(attribute(tag, 'state')),
    };
  });
}

function requireWithinLimits(xml: string): void {
  let [rows, lastRow, lastColumn] = [0, 0, 0];
  for (const [, column = '', row] of xml.matchAll(FILLED_CELL)) {
    if (Number(row) !== lastRow) requireFewRows(++rows);
    lastRow = Math.max(lastRow, Number(row));
    lastColumn = Math.max(lastColumn, columnNumber(column));
    if (lastColumn > MAX_COLUMNS || lastRow * lastColumn > MAX_CELLS)
      throw new LimitError(
        `cell ${column}${row} is beyond the limit of ${MAX_COLUMNS} columns or ${MAX_CELLS} cells; clear it`,
      );
  }
  if (/<(?:\w+:)?row\s[^<>]*?\br="(?!\d{1,6}"|10\d{5}")/.test(xml)) throw new Error(NOT_A_WORKBOOK);
}

/** A cell that is merged downwards applies to all its rows, as a service name beside its hosts does. */
function fillMerged(grid: string[][], xml: string): void {
  let remaining = MAX_CELLS;
  for (const [, column = '', first, last] of xml.matchAll(MERGED_CELLS)) {
    const at = columnNumber(column) - 1;
    const value = grid[Number(first) - 1]?.[at];
    if (value === undefined) continue;
    for (const cells of grid.slice(Number(first), Number(last))) {
      if (--remaining < 0) throw new Error(NOT_A_WORKBOOK);
      if (cells.some(Boolean)) cells[at] = value;
    }
  }
}

/** Spreadsheets show 15 significant digits, and store 1.1 as 1.1000000000000001. */
function textOfValue(value: unknown): string {
  if (value instanceof Date) return (value.toJSON() ?? '').replace(/T00:00:00\.000Z$|\.000Z$|Z$/, '');
  if (typeof value === 'number') return String(Number(value.toPrecision(15)));
  return typeof value === 'boolean' ? String(value).toUpperCase() : String(value ?? '');
}
