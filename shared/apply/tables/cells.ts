/** The rows and cells of a CSV file or worksheet, before their meaning is known. */

import { LimitError, MAX_ENTRIES, TOO_MANY } from '../input.ts';

export interface Table {
  readonly file: string;
  /** For messages: the file, and the sheet if there are several. */
  readonly name: string;
  /** Without blank rows. */
  readonly rows: readonly TableRow[];
  /** The names of a workbook's visible sheets that have content. */
  readonly sheets: readonly string[];
  /** The other sheets that have content, each with the reason: `sheet "Old": hidden`. */
  readonly unreadSheets: readonly string[];
}

export interface TableRow {
  /** Counted from 1, as in a spreadsheet. */
  readonly number: number;
  /** Not trimmed. */
  readonly cells: readonly string[];
  /** In a workbook, the cells in their number formats. Meta uses these. */
  readonly displayed?: readonly string[];
  /** Starts with an unquoted `#`. */
  readonly isMarked: boolean;
  /** Hidden or filtered out in its workbook. */
  readonly isHidden?: boolean;
  /** Why the row could not be split into cells. */
  readonly problem?: string;
}

export const MAX_COLUMNS = 256;
/** Leaves room for titles and comments. */
export const MAX_ROWS = MAX_ENTRIES + 10_000;

/** Cells that a spreadsheet would evaluate, or that reading would trim. They are written after an apostrophe. */
export const NEEDS_ESCAPE = /^'*[=+\-@＝＋－＠\s]|\s$/;
/** The error values of spreadsheet formulas. */
export const FORMULA_ERROR = /^#(N\/A|(REF|VALUE|DIV\/0|NUM|NULL|SPILL|CALC)!|NAME\?)$/;
/** With the cell's reference, stands for a formula that no program has calculated. */
export const UNCALCULATED = '#UNCALCULATED!';

/** @returns the problem, if the cell stands for a formula without a result */
export function uncalculatedCell(cell: string): string | undefined {
  if (!cell.startsWith(UNCALCULATED)) return undefined;
  return `the formula in cell ${cell.slice(UNCALCULATED.length)} has no stored result; open the workbook in a spreadsheet program, recalculate it and save it`;
}

export function isComment({ isMarked, cells }: TableRow): boolean {
  return isMarked && !FORMULA_ERROR.test(cellText(cells[0])) && !uncalculatedCell(cellText(cells[0]));
}

/** The text of the first cell that is not blank. */
export function firstCell({ cells }: TableRow): string {
  return cellText(cells.find((cell) => cell.trim() !== ''));
}

export function cellText(cell = ''): string {
  return cell.startsWith("'") && NEEDS_ESCAPE.test(cell.slice(1)) ? cell.slice(1) : cell.trim();
}

/** @throws LimitError */
export function requireFewRows(count: number): void {
  if (count > MAX_ROWS) throw new LimitError(TOO_MANY);
}
