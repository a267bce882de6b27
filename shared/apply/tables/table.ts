/**
 * Converts the rows of a table to services. Every row becomes a service, is refused or is listed as skipped.
 * `planServices` validates the cells.
 */

import { emptyInput, FLAGS_HINT, type Input, type InputBuilder } from '../input.ts';
import type { Row } from '../row.ts';
import { cellText, type Table, type TableRow } from './cells.ts';
import { looksLikeHost, looksLikePort, looksLikeUrl } from './content.ts';
import { flagsForHeader, headerAdvice } from './header-advice.ts';
import { isExportHeader, META } from './headers.ts';
import { type ColumnLayout, has, type Layout } from './layout.ts';
import type { TableOptions } from './options.ts';
import { defaultedFields, readRow } from './read-row.ts';
import { registeredReading } from './registered-layout.ts';
import { columnFlag, layoutProblems, layoutWarnings, type SectionContext, suggestedFlags } from './remedy.ts';

const MAX_NAMED_RANGES = 10;

export function readTable(table: Table, given: TableOptions): Input {
  const input = emptyInput();
  const { layout, options, warnings } = registeredReading(table, given);
  const { sections, skipped, strays } = layout;
  input.warnings.push(...warnings);
  const suggest = (flags: readonly string[]): void => {
    if (flags.length > 0) input.problems.push(`${table.name}: ${FLAGS_HINT}${[...new Set(flags)].join(' ')}`);
  };
  const contexts = sections.map((section) => ({ table, section, options, isAlone: sections.length === 1 }));
  input.skipped.push(...table.unreadSheets.map((sheet) => `${table.file}, ${sheet}`));
  for (const line of skippedLines(table, skipped)) input.skipped.push(line);
  if (strays.length > 0) {
    const headerRow = [...skipped].reduce(
      (first, [row, reason]) => (reason === 'header' ? Math.min(first, row) : first),
      Infinity,
    );
    input.problems.push(
      `${table.name}, ${rowsText(strays)}: possibly instances, but above the header in row ${headerRow}; move them below it; if they are not instances, add -header-row ${headerRow}`,
    );
    // In a plain list, a host may be called `server`.
    if (sections.every(({ titles }) => titles.length === 1)) suggest(flagsForHeader(table, options, 0));
    return input;
  }
  const commented = table.rows.filter(
    (row) =>
      skipped.get(row.number) === 'comment' && sections.some(({ columns }) => fitsColumns(row, columns)),
  );
  if (commented.length > 0)
    input.warnings.push(
      `${table.name}, ${rowsText(commented)}: skipped as a comment, but looks like an instance, which pruning would remove; put a first cell that starts with # in double quotes to read it; to confirm the comment, add -skip-row TEXT`,
    );
  const flags = contexts.flatMap((context) => {
    const problems = layoutProblems(context);
    if (problems.length === 0) {
      readSection(context, input);
      return [];
    }
    const advice = headerAdvice(context) ?? { problems, flags: suggestedFlags(context) };
    input.problems.push(...advice.problems);
    return advice.flags;
  });
  suggest(flags);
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
  const isExport = isExportHeader(titles);
  const needsAddress = has(columns, 'address') && !isExport && !options.allowsAgentAddress;
  const secretKeys = columns
    .filter(({ isCredential }) => isCredential)
    .map(({ field, metaField }) => (field.startsWith(META) ? field : metaField).slice(META.length));
  const fields = new Set(columns.map(({ field }) => field));
  if (options.allowsAgentAddress) fields.add('address');
  const idAt = columns.findIndex(({ field }) => field === 'id');
  const metaFlags = Object.fromEntries(
    columns
      .filter(({ basis }) => basis !== 'user')
      .map((column) => [column.field, columnFlag(context, column, column.metaField)]),
  );
  const read = new Map<TableRow, Row>();
  for (const each of section.rows) {
    const location = `${table.name}, row ${each.number}`;
    const row = each.problem === undefined ? readRow(each, columns, options) : `: ${each.problem}`;
    if (typeof row === 'string') {
      input.problems.push(location + row);
      input.unreadable.push({ id: each.problem === undefined ? cellText(each.cells[idAt]) : undefined });
    } else {
      read.set(each, row);
      const defaulted = defaultedFields(each, columns, options);
      const atPort = (port: string): Row => {
        const moved = readRow(each, columns, { ...options, port });
        return typeof moved === 'string' ? row : moved;
      };
      input.services.push({
        location,
        row,
        needsAddress,
        secretKeys,
        fields,
        defaulted,
        metaFlags,
        ...(options.check && { atPort }),
      });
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
      'a word among addresses is read as a host name; if it is a title or a note, add -skip-row TEXT',
      ({ address }) => /^\P{Ll}/u.test(address) && !looksLikeHost(address),
    );
  warn('the name contains a line break, a tab or another control character', ({ name }) =>
    /\p{Cc}/u.test(name),
  );
  warn('no port', ({ address, port }) => address !== '' && port === '');
  if (!needsAddress && !options.allowsAgentAddress)
    warn(
      "no address, so a new instance gets its agent's; to confirm it, add -allow-agent-address",
      ({ address }) => !address,
    );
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
