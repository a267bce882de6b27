/** Finds a table's header row and decides which field each column fills. */

import { hostAndPort, isIp } from '../address.ts';
import { cellText, isComment, type Table, type TableRow } from './cells.ts';
import { fieldOfTitle, IGNORE, looksLikeAddress, META, metaKeyOfTitle, TITLE_ROWS } from './headers.ts';

/** Options for reading a table: the flags of `apply`, or the fields of the UI's preview. */
export interface TableOptions {
  /** For rows without a service name. */
  readonly service?: string;
  /** For rows without a port. */
  readonly port?: string;
  /** Fields by column title, or by column number from 1. */
  readonly columns?: Readonly<Record<string, string>>;
  /** The handling of columns that are neither recognized nor mapped. By default they are refused. */
  readonly otherColumns?: 'meta' | 'ignore' | undefined;
  /** Counted from 1; 0 if there is no header. By default it is detected. */
  readonly headerRow?: number | undefined;
}

export interface Layout {
  /** 0 if there is none. */
  readonly headerRow: number;
  /** No title is known, so the header could also be the first row of a list. */
  readonly isHeaderGuessed: boolean;
  readonly columns: readonly ColumnLayout[];
}

export interface ColumnLayout {
  readonly title: string;
  /** One of `COLUMNS`, `meta.KEY` or `IGNORE`; '' if it is unknown. */
  readonly field: string;
  /** The field that keeps the column as Meta. */
  readonly metaField: string;
  /** The first cells that are not blank. */
  readonly samples: readonly string[];
}

const SAMPLE_ROWS = 200;

export function layoutOf({ rows }: Table, options: TableOptions): Layout {
  const mapping = new Map(
    Object.entries(options.columns ?? {}).map(([key, field]) => [columnKey(key), field]),
  );
  const isGiven = options.headerRow !== undefined;
  const known = isGiven
    ? rows.find(({ number }) => number === options.headerRow)
    : knownHeader(rows, mapping);
  const header = known ?? (isGiven ? undefined : unknownHeader(rows));
  const headerRow = options.headerRow ?? header?.number ?? 0;
  const body = rows.filter((row) => row.number > headerRow && !isComment(row));
  const titles = header ? titlesOf(header) : [];
  const width = body.reduce((most, { cells }) => Math.max(most, cells.length), titles.length);
  const metaKeys = new Set(titles.map(fieldOfTitle));
  const columns = Array.from({ length: width }, (_, at): ColumnLayout => {
    const title = titles[at] ?? '';
    const key = metaKeyOfTitle(title);
    const metaField = META + (key === '' || metaKeys.has(META + key) ? `${key || 'column'}_${at + 1}` : key);
    metaKeys.add(metaField);
    const samples = body.slice(0, SAMPLE_ROWS).flatMap(({ cells }) => cellText(cells[at]) || []);
    return {
      title,
      field: mapping.get(String(at + 1)) ?? mapping.get(columnKey(title)) ?? '',
      metaField,
      samples,
    };
  });
  const isHeaderGuessed = header !== undefined && known === undefined;
  return { headerRow, isHeaderGuessed, columns: withFields(columns, headerRow > 0, options) };
}

/** Titles in options match regardless of case and spacing. */
export function columnKey(title: string): string {
  return title.toLowerCase().replace(/\s+/g, ' ').trim();
}

/** The unmapped columns whose cells are addresses. IP addresses take precedence over domain names. */
export function addressColumns(columns: readonly ColumnLayout[]): number[] {
  const where = (test: (cell: string) => boolean): number[] =>
    columns.flatMap(({ field, samples }, at) =>
      field === '' && samples.filter(test).length > samples.length / 2 ? at : [],
    );
  const ips = where((cell) => isIp(hostAndPort(cell).host));
  return ips.length > 0 ? ips : where(looksLikeAddress);
}

/** The row with the most known titles. It may be a comment: `# host, port`. */
function knownHeader(rows: readonly TableRow[], mapping: ReadonlyMap<string, string>): TableRow | undefined {
  let best: { row: TableRow; score: number } | undefined;
  let hasData = false;
  for (const row of rows.slice(0, TITLE_ROWS)) {
    const titles = titlesOf(row).filter(Boolean);
    const fields = titles.map((title) =>
      /^\d+$/.test(title) ? '' : (mapping.get(columnKey(title)) ?? fieldOfTitle(title)),
    );
    const score = fields.filter(Boolean).length;
    const isData = titles.some((title, at) => fields[at] === '' && looksLikeAddress(title));
    hasData ||= isData && !isComment(row);
    // One familiar word, such as a host called `server`, is weak evidence.
    const isWeak =
      hasData || titles.some((title) => /^\d+$/.test(title)) || (isComment(row) && score < titles.length);
    const isHeader =
      !isData && score >= (isWeak ? 2 : 1) && fields.some((field) => /^(name|address|host)$/.test(field));
    if (isHeader && score > (best?.score ?? 0)) best = { row, score };
  }
  return best?.row;
}

/** The row above the first address, unless it has a cell like `80` or `db1`. */
function unknownHeader(rows: readonly TableRow[]): TableRow | undefined {
  const start = rows.slice(0, TITLE_ROWS).filter((row) => !isComment(row));
  const above = start[start.findIndex(({ cells }) => cells.some(looksLikeAddress)) - 1];
  return above?.cells.every((cell) => !/^\s*\d|\d\s*$/.test(cell)) ? above : undefined;
}

function titlesOf(row: TableRow): string[] {
  return row.cells.map((cell, at) =>
    at === 0 && row.isMarked ? cell.trim().replace(/^#+\s*(?=\S)/, '') : cell.trim(),
  );
}

/** Completes the columns that the user has not mapped. */
function withFields(
  mapped: readonly ColumnLayout[],
  hasHeader: boolean,
  { otherColumns }: TableOptions,
): ColumnLayout[] {
  const taken = new Set(mapped.map(({ field }) => field));
  const columns = mapped.map((column) => {
    const field = fieldOfTitle(column.title);
    return column.field === '' && (field === IGNORE || !taken.has(field)) ? { ...column, field } : column;
  });
  const fill = (at: number, field: string): void => {
    const column = columns[at];
    if (column !== undefined) columns[at] = { ...column, field };
  };
  const lacksAddress = (): boolean => columns.every(({ field }) => field !== 'address');
  // Beside an IP address, a host name is Meta.
  for (const [at, { field, metaField }] of columns.entries())
    if (field === 'host') fill(at, lacksAddress() ? 'address' : metaField);
  if (!hasHeader && lacksAddress()) {
    const [only, other] = columns.length === 1 && columns[0]?.field === '' ? [0] : addressColumns(columns);
    if (only !== undefined && other === undefined) fill(only, 'address');
  }
  // Under a header, a cell without a title usually means an unquoted separator.
  for (const [at, { field, title, metaField }] of columns.entries())
    if (field === '' && otherColumns && (title !== '' || !hasHeader))
      fill(at, otherColumns === 'meta' ? metaField : IGNORE);
  return columns;
}
