/** Advice for a refused table whose header is uncertain. Taking a host for the header would drop it and the rows above. */

import { isHost } from '../../instances/address.ts';
import { cellText, isComment, type Table, type TableRow } from './cells.ts';
import { looksLikeAddress, looksLikePort, looksLikeSecret, looksLikeUrl, mostly } from './content.ts';
import { fieldOfTitle, suggestsHost, suggestsIp, TITLE_ROWS } from './headers.ts';
import { layoutOf } from './layout.ts';
import type { TableOptions } from './options.ts';
import { layoutProblems, type SectionContext, suggestedFlags } from './remedy.ts';

export interface Advice {
  readonly problems: readonly string[];
  readonly flags: readonly string[];
}

/** @returns undefined if there is no reason to doubt the detected header, or its absence */
export function headerAdvice({ table, section, options, isAlone }: SectionContext): Advice | undefined {
  const { headerRow, isHeaderGuessed, columns } = section;
  if (!isAlone || options.headerRow !== undefined || (headerRow > 0 && !isHeaderGuessed)) return undefined;
  const addressAt = columns.findIndex(({ cells }) => cells.some(looksLikeAddress));
  const top = topRow(table, headerRow || (section.rows[0]?.number ?? 0), addressAt);
  if (top === undefined || addressAt < 0) return undefined;
  const advise = (row: number, problem: string): Advice => ({
    problems: [`${table.name}, row ${top.number}: ${problem}`],
    flags: flagsForHeader(table, options, row),
  });
  const titles = top.cells.map(cellText);
  if (titles.some(isValue))
    return headerRow === 0 ? undefined : advise(0, 'the list seems to have no header');
  const isHeader =
    !mayBeHost(titles[addressAt] ?? '') ||
    columns.some(({ cells }, at) => titles[at] && mostly(cells, looksLikePort)) ||
    (titles.length > 1 && titles.every((title) => /^\P{Ll}/u.test(title)));
  if (isHeader)
    return top.number === headerRow ? undefined : advise(top.number, 'this seems to be the header');
  if (headerRow === 0) return undefined;
  const flags = flagsForHeader(table, options, top.number).join(' ');
  return advise(0, `this may be an instance or a header${flags && `; if it is the header, add ${flags}`}`);
}

/** All flags that read the table under this header, or none if that is impossible. @param headerRow 0 for no header */
export function flagsForHeader(table: Table, given: TableOptions, headerRow: number): string[] {
  const options = { ...given, headerRow };
  const [section] = layoutOf(table, options).sections;
  if (section === undefined) return [];
  const context = { table, section, options, isAlone: true };
  const flags = suggestedFlags(context);
  return flags.length === 0 && layoutProblems(context).length > 0
    ? []
    : [`-header-row ${headerRow}`, ...flags];
}

/** Moves up from a row for as long as it could be an instance under a row of the same width. */
function topRow(table: Table, start: number, addressAt: number): TableRow | undefined {
  const rows = table.rows.slice(0, TITLE_ROWS).filter((row) => row.number <= start && !isComment(row));
  return rows.findLast(
    ({ cells }, at) => rows[at - 1]?.cells.length !== cells.length || !mayBeHost(cellText(cells[addressAt])),
  );
}

const mayBeHost = (cell: string): boolean =>
  isHost(cell) &&
  fieldOfTitle(cell) === '' &&
  !(/^\P{Ll}/u.test(cell) && (suggestsHost(cell) || suggestsIp(cell)));

const isValue = (cell: string): boolean =>
  (/^\d|\d$/.test(cell) && !suggestsIp(cell)) ||
  looksLikeAddress(cell) ||
  looksLikeUrl(cell) ||
  looksLikeSecret(cell);
