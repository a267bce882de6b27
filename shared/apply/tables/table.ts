/**
 * Converts the rows of a table to services. Every row becomes a service, is refused or is listed as skipped.
 * `planServices` validates the cells.
 */

import { halfWidth, hostAndPort } from '../../instances/address.ts';
import { hidePasswords, quoted } from '../../instances/passwords.ts';
import { PROBE_TARGET_KEY, targetText } from '../../instances/prometheus-target.ts';
import { emptyInput, FLAGS_HINT, type Input, type InputBuilder } from '../input.ts';
import { COLUMNS, EMPTY_ROW, parsePort, type Row } from '../row.ts';
import { cellText, FORMULA_ERROR, firstCell, type Table, type TableRow, uncalculatedCell } from './cells.ts';
import { looksLikeHost, looksLikePort, looksLikeTotal, looksLikeUrl } from './content.ts';
import { IGNORE, META } from './headers.ts';
import { type ColumnLayout, has, type Layout, layoutOf } from './layout.ts';
import type { RowCheck, TableOptions } from './options.ts';
import { layoutProblems, layoutWarnings, type SectionContext, shellWord, suggestedFlags } from './remedy.ts';

const MAX_NAMED_RANGES = 10;

export function readTable(table: Table, options: TableOptions): Input {
  const input = emptyInput();
  const { sections, skipped, strays } = layoutOf(table, options);
  const contexts = sections.map((section) => ({ table, section, options, isAlone: sections.length === 1 }));
  input.skipped.push(...table.unreadSheets.map((sheet) => `${table.file}, ${sheet}`));
  for (const line of skippedLines(table, skipped)) input.skipped.push(line);
  if (strays.length > 0) {
    const headerRow = [...skipped].reduce(
      (first, [row, reason]) => (reason === 'header' ? Math.min(first, row) : first),
      Infinity,
    );
    input.problems.push(
      `${table.name}, ${rowsText(strays)}: possibly instances, but above the header in row ${headerRow}; move them below it, or skip them`,
      `${table.name}: ${FLAGS_HINT}-header-row ${headerRow} to skip the rows above it, or -header-row 0 if it is no header`,
    );
    return input;
  }
  const commented = table.rows.filter(
    (row) =>
      skipped.get(row.number) === 'comment' && sections.some(({ columns }) => fitsColumns(row, columns)),
  );
  if (commented.length > 0)
    input.warnings.push(
      `${table.name}, ${rowsText(commented)}: skipped as a comment, but looks like an instance, which pruning would remove; put a first cell that starts with # in double quotes to read it; to confirm the comment, add -skip-row`,
    );
  const flags = new Set<string>();
  for (const context of contexts) {
    const problems = layoutProblems(context);
    input.problems.push(...problems);
    if (problems.length === 0) readSection(context, input);
    else for (const flag of suggestedFlags(context)) flags.add(flag);
  }
  if (flags.size > 0) input.problems.push(`${table.name}: ${FLAGS_HINT}${[...flags].join(' ')}`);
  return input;
}

/** Whether a row has an address or a port where the columns expect one. */
function fitsColumns({ cells }: TableRow, columns: readonly ColumnLayout[]): boolean {
  const cellOf = (wanted: string): string =>
    cellText(cells[columns.findIndex(({ field }) => field === wanted)]).replace(/^#+\s*/, '');
  const address = cellOf('address');
  return (
    cells.length > 1 && (looksLikeHost(address) || looksLikeUrl(address) || looksLikePort(cellOf('port')))
  );
}

function readSection(context: SectionContext, input: InputBuilder): void {
  const { table, section, options } = context;
  const { columns, titles } = section;
  // An export leaves the address empty only where the instance has none.
  const isExport = COLUMNS.every((column, at) => titles[at] === column);
  const needsAddress = has(columns, 'address') && !isExport && !options.allowsAgentAddress;
  const secretKeys = columns
    .filter(({ isCredential }) => isCredential)
    .map(({ field, metaField }) => (field.startsWith(META) ? field : metaField).slice(META.length));
  const read = new Map<TableRow, Row>();
  for (const each of section.rows) {
    const location = `${table.name}, row ${each.number}`;
    const row = each.problem === undefined ? readRow(each, columns, options) : `: ${each.problem}`;
    if (typeof row === 'string') input.problems.push(location + row);
    else {
      read.set(each, row);
      input.services.push({ location, row, needsAddress, secretKeys });
    }
  }
  const warn = (message: string, test: (row: Row, source: TableRow) => unknown): void => {
    const rows = [...read].filter(([source, row]) => test(row, source)).map(([source]) => source);
    if (rows.length > 0) input.warnings.push(`${table.name}, ${rowsText(rows)}: ${message}`);
  };
  input.warnings.push(...layoutWarnings(context));
  warn('hidden or filtered out, but read like the others', (_, { isHidden }) => isHidden);
  if (columns.find(({ field }) => field === 'address')?.cells.some(looksLikeHost))
    warn(
      'a word among addresses is read as a host name; if it is a title or a note, add -skip-row',
      ({ address }) => /^\P{Ll}/u.test(address) && !looksLikeHost(address),
    );
  warn('no port', ({ address, port }) => address !== '' && port === '');
  if (!needsAddress && !options.allowsAgentAddress)
    warn(
      "no address, so the agent's is used; to confirm it, add -allow-agent-address",
      ({ address }) => !address,
    );
}

/** @returns the row, or the rest of a problem's location and its message */
function readRow(source: TableRow, columns: readonly ColumnLayout[], options: TableOptions): Row | string {
  const label = firstCell(source);
  const addressAt = columns.findIndex(({ field }) => field === 'address');
  if (looksLikeTotal(label) && !looksLikeHost(source.cells[addressAt] ?? ''))
    return `: this looks like a total; to skip it, add -skip-row ${shellWord(label.replace(/\s*[:：\d].*/s, ''))}`;
  const fields = { ...EMPTY_ROW };
  const meta: [string, string][] = [];
  for (const [at, { field }] of columns.entries()) {
    const value = cellText(source.cells[at]);
    const column = COLUMNS.find((each) => each === field);
    if (value === '' || field === IGNORE) continue;
    if (field === '')
      return `, column ${at + 1}: the cell has no header; quote cells that contain the separator; to ignore the column, add -column ${at + 1}=ignore`;
    const formula = uncalculatedCell(value);
    if (formula) return `, column ${field}: ${formula}`;
    if (column !== undefined && FORMULA_ERROR.test(value))
      return `, column ${column}: ${value} is a formula error; correct the formula`;
    if (column === undefined) meta.push([field.slice(META.length), value]);
    else fields[column] = /^(address|port|check\.tcp)$/.test(column) ? halfWidth(value) : value;
  }
  const url = looksLikeUrl(fields.address) ? fields.address : '';
  if (hidePasswords(url) !== url) return ', column address: the URL contains a password; remove it';
  if (url !== '') meta.unshift([PROBE_TARGET_KEY, url]);
  const { host, port } = url === '' ? hostAndPort(fields.address) : hostAndPortOfUrl(url);
  if (port !== '' && fields.port !== '' && parsePort(port) !== parsePort(fields.port))
    return `, column port: ${quoted(fields.port)} differs from the port in ${quoted(fields.address)}; remove one of them`;
  const row = {
    ...fields,
    name: fields.name || (options.service ?? ''),
    address: host || fields.address,
    port: fields.port || port || (options.port ?? ''),
    meta: Object.fromEntries(meta),
  };
  return options.check ? withCheck(row, options.check, url) : row;
}

function hostAndPortOfUrl(url: string): { host: string; port: string } {
  const { hostname, port, protocol } = new URL(url);
  return { host: hostAndPort(hostname).host, port: port || (protocol === 'https:' ? '443' : '80') };
}

/** A row's own check of the same type takes precedence. @param url the address cell, if it is a URL */
function withCheck(row: Row, { protocol, path }: RowCheck, url: string): Row | string {
  const column = protocol === 'tcp' ? 'check.tcp' : 'check.http';
  if (row[column] !== '') return row;
  if (row.address === '') return ', column address: a check needs an address';
  if (protocol === 'tcp' && row.port === '') return ', column port: a TCP check needs a port';
  const target = targetText(row.address, parsePort(row.port));
  if (protocol === 'tcp') return { ...row, [column]: target };
  if (url !== '') return { ...row, [column]: path === '' ? url : new URL(url).origin + path };
  return { ...row, [column]: `${protocol}://${target}${path || '/'}` };
}

/** One line for each run of rows with the same reason. */
function skippedLines({ name, rows }: Table, skipped: Layout['skipped']): string[] {
  const runs: { reason: string; rows: TableRow[] }[] = [];
  for (const row of rows) {
    const reason = skipped.get(row.number);
    const run = runs.at(-1);
    if (reason === undefined) continue;
    if (run?.reason === reason && run.rows.at(-1)?.number === row.number - 1) run.rows.push(row);
    else runs.push({ reason, rows: [row] });
  }
  return runs.map((run) => `${name}, ${rowsText(run.rows)}: ${run.reason}`);
}

/** `row 4`, or `rows 1-3, 7`. */
function rowsText(rows: readonly TableRow[]): string {
  const ranges: [first: number, last: number][] = [];
  for (const { number } of rows) {
    const range = ranges.at(-1);
    if (range?.[1] === number - 1) range[1] = number;
    else ranges.push([number, number]);
  }
  const named = ranges.slice(0, MAX_NAMED_RANGES);
  const rest = rows.length - named.reduce((sum, [first, last]) => sum + last - first + 1, 0);
  const list = named.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(', ');
  return `${rows.length === 1 ? 'row' : 'rows'} ${list}${rest > 0 ? ` and ${rest} more` : ''}`;
}
