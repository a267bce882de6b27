/** Finds the headers of a file, and assigns every row to one of them or sets it aside with a reason. */

import { isCredentialName } from '../../instances/passwords.ts';
import { EMPTY_ROW } from '../row.ts';
import { cellText, firstCell, isComment, type Table, type TableRow } from './cells.ts';
import {
  looksLikeAddress,
  looksLikeHost,
  looksLikeIp,
  looksLikePort,
  looksLikeSecret,
  looksLikeUrl,
  mostly,
} from './content.ts';
import { fieldOfTitle, isExportHeader, suggestsIp, TITLE_ROWS } from './headers.ts';
import { columnKey, selectedRows, type TableOptions } from './options.ts';

/** The rows under one header and its repetitions. */
export interface Section {
  /** 0 if there is none. */
  readonly headerRow: number;
  readonly titles: readonly string[];
  /** No title is known, so the header could also be the first row of a list. */
  readonly isHeaderGuessed: boolean;
  readonly rows: readonly TableRow[];
}

/** Every row of the table is in exactly one section, in `skipped` or in `strays`. */
export interface Division {
  readonly sections: readonly Section[];
  /** Reasons by row number. */
  readonly skipped: ReadonlyMap<number, string>;
  /** Rows above the first header that look like instances. */
  readonly strays: readonly TableRow[];
}

export const SKIPPED_ON_REQUEST = 'as requested';

/** It keeps what every row is compared with, so that a row's cost does not depend on the length of the titles. */
interface OpenSection extends Section {
  readonly rows: TableRow[];
  readonly titleKeys: ReadonlySet<string>;
}

/** A row as a possible header. */
interface Candidate {
  readonly row: TableRow;
  readonly titles: readonly string[];
  /** '' for an unknown title. */
  readonly fields: readonly string[];
  /** The number of known titles. */
  readonly score: number;
  /** The index of the address column, or -1. */
  readonly addressAt: number;
}

export function divide(table: Table, options: TableOptions): Division {
  const skipped = new Map<number, string>();
  for (const selector of options.skippedRows ?? [])
    for (const { number } of selectedRows(selector, table)) skipped.set(number, SKIPPED_ON_REQUEST);
  const rows = table.rows.filter(({ number }) => !skipped.has(number));
  const rate = candidateRater(options);
  const isGiven = options.headerRow !== undefined;
  const known = isGiven ? rows.find(({ number }) => number === options.headerRow) : knownHeader(rows, rate);
  const header = known ?? (isGiven ? undefined : unknownHeader(rows));
  const headerRow = options.headerRow ?? header?.number ?? 0;
  const titles = header ? titlesOf(header) : [];
  const isHeaderGuessed = header !== undefined && known === undefined && !titles.some(suggestsIp);
  const first = openSection(headerRow, titles, isHeaderGuessed);
  const sections = new Map([[signatureOf(titles), first]]);
  let current = first;
  const body = rows.filter(({ number }) => number > headerRow);
  for (const [at, row] of body.entries()) {
    const mayBeHeader = options.headerRow !== 0 && (!isComment(row) || header?.isMarked === true);
    const signature = signatureOf(titlesOf(row));
    const repeated = mayBeHeader ? sections.get(signature) : undefined;
    const isNew =
      mayBeHeader &&
      !repeated &&
      !options.hasOneHeader &&
      !row.cells.some(isValue) &&
      !isExportedRow(row, current, options) &&
      isLaterHeader(rate(row), current, body[at + 1]);
    if (repeated || isNew) {
      for (const { number } of takeTitles(current)) skipped.set(number, 'title');
      skipped.set(row.number, repeated ? 'repeated header' : 'header');
      current = repeated ?? openSection(row.number, titlesOf(row), false);
      sections.set(signature, current);
    } else if (isEntry(row, current)) current.rows.push(row);
    else skipped.set(row.number, 'comment');
  }
  if (header) skipped.set(header.number, 'header');
  const above = rows.filter(({ number }) => number < headerRow);
  const strays = above.filter((row) => !isGiven && header && isStray(row, rate(header), first.rows));
  for (const row of above.filter((each) => !strays.includes(each)))
    skipped.set(row.number, isComment(row) ? 'comment' : 'above the header');
  const filled = [...sections.values()].filter((section) => section.rows.length > 0);
  return { sections: filled.length === 0 && header ? [first] : filled, skipped, strays };
}

function openSection(headerRow: number, titles: readonly string[], isHeaderGuessed: boolean): OpenSection {
  return { headerRow, titles, isHeaderGuessed, rows: [], titleKeys: keysOf(titles) };
}

function candidateRater({ columns = {} }: TableOptions): (row: TableRow) => Candidate {
  const mapping = new Map(Object.entries(columns).map(([key, field]) => [columnKey(key), field]));
  return (row) => {
    const titles = titlesOf(row);
    const fields = titles.map((title) => {
      const [mapped, own] = [mapping.get(columnKey(title)), fieldOfTitle(title)];
      // A row remains the header if its address column is mapped to something else.
      return /^\d*$/.test(title) ? '' : isKeyField(own) && !isKeyField(mapped ?? '') ? own : (mapped ?? own);
    });
    const addressAt = fields.includes('address') ? fields.indexOf('address') : fields.indexOf('host');
    return { row, titles, fields, score: fields.filter(Boolean).length, addressAt };
  };
}

const isKeyField = (field: string): boolean => /^(name|address|host)$/.test(field);

const isValue = (cell: string): boolean => /^\s*\d[\d.:]*\s*$/.test(cell);

const hasAddress = ({ titles, fields }: Candidate): boolean =>
  titles.some(
    (title, at) =>
      fields[at] === '' &&
      (looksLikeAddress(title) || looksLikeUrl(title) || looksLikeIp(title.replace(/\s.*/s, ''))),
  );

/** The row with the most known titles before the first instance. It may be a comment: `# host, port`. */
function knownHeader(rows: readonly TableRow[], rate: (row: TableRow) => Candidate): TableRow | undefined {
  let best: Candidate | undefined;
  let hasData = false;
  let loneHosts = 0;
  for (const candidate of rows.slice(0, TITLE_ROWS).map(rate)) {
    const { row, titles, fields, score } = candidate;
    const isData = hasAddress(candidate);
    const at = best?.addressAt ?? -1;
    if (!isComment(row) && fields[at] === '' && looksLikeHost(titles[at] ?? '')) break;
    hasData ||= isData && !isComment(row);
    // One familiar word, such as a host called `server`, is weak evidence.
    const isWeak =
      hasData ||
      (loneHosts > 1 && titles.length === 1) ||
      titles.some((title) => /^\d+$/.test(title)) ||
      (isComment(row) && score < titles.filter(Boolean).length);
    if (!isData && score >= (isWeak ? 2 : 1) && fields.some(isKeyField)) {
      if (
        best &&
        row.number > best.row.number + 1 &&
        !best.row.isMarked &&
        sharesTitle(titles, keysOf(best.titles))
      )
        break;
      if (score > (best?.score ?? 0)) best = candidate;
    } else if (isComment(row)) continue;
    else if (best && best.score > 1 && (isData || titles.filter(Boolean).length > 1)) break;
    else if (titles.length === 1 && looksLikeHost(titles[0] ?? '')) loneHosts++;
  }
  return best?.row;
}

/** The row above the first address, unless it has a cell like `80` or `db1`. */
function unknownHeader(rows: readonly TableRow[]): TableRow | undefined {
  const start = rows.slice(0, TITLE_ROWS).filter((row) => !isComment(row));
  const isAddress = (cell: string): boolean => looksLikeAddress(cell) || looksLikeUrl(cell.trim());
  const above = start[start.findIndex(({ cells }) => cells.some(isAddress)) - 1];
  return above?.cells.every((cell) => !/^\s*\d|\d\s*$/.test(cell) || suggestsIp(cell)) ? above : undefined;
}

/** An exported service may be called `app` or `token`. Its ID is registered, or is its name. */
function isExportedRow({ cells }: TableRow, { titles }: Section, { registered }: TableOptions): boolean {
  if (!isExportHeader(titles)) return false;
  const [name = '', id = '', address = ''] = cells.map(cellText);
  return (id !== '' && id === name) || registered?.find({ ...EMPTY_ROW, name, id, address }) !== undefined;
}

/** Needs more evidence than the first header, because a service may be called `app` and a host `server`. */
function isLaterHeader(candidate: Candidate, current: OpenSection, next: TableRow | undefined): boolean {
  const { row, titles, fields, score } = candidate;
  if (hasAddress(candidate)) return false;
  const last = current.rows.at(-1);
  const isRelated = sharesTitle(titles, current.titleKeys);
  const isApart = last === undefined || last.number < row.number - 1 || isTitle(last);
  const isAllKnown = score === titles.filter(Boolean).length && fields.some(isKeyField);
  if (isComment(row)) return isAllKnown && score > 1;
  // A table of accounts, whose passwords must not become addresses.
  const isNewCredential = (title: string, at: number): boolean =>
    isCredentialName(title) &&
    !looksLikeSecret(title) &&
    (last !== undefined || !isCredentialName(current.titles[at] ?? ''));
  if (isApart && titles.length > 1 && titles.some(isNewCredential) && !titles.some(looksLikeHost))
    return true;
  const hasValues = titles.some((title, at) => fields[at] === '' && (isWord(title) || looksLikeHost(title)));
  const isPlausible = !hasValues && (next !== undefined || !titles.every(isWord));
  if (score > 1 && (isAllKnown || candidate.addressAt >= 0))
    if (isRelated || (isPlausible && (isApart || score > 2))) return true;
  const below = addressPositions(next);
  const isTitled = (title: string, at: number): boolean =>
    fields[at] === 'address' || suggestsIp(title) || (fields[at] === 'host' && !/^server$/i.test(title));
  if (
    titles.some(
      (title, at) => below.includes(at) && isTitled(title, at) && (!isWord(title) || isApart || isRelated),
    )
  )
    return true;
  // No title is known, but the addresses move to another column.
  const above = addressPositions(last);
  const hasMoved = above.length > 0 && below.length > 0 && !above.some((at) => below.includes(at));
  return hasMoved && isApart && !hasValues && below.every((at) => titles[at]) && titles.length > 1;
}

function addressPositions(row: TableRow | undefined): number[] {
  return row?.cells.flatMap((cell, at) => (looksLikeAddress(cell) ? at : [])) ?? [];
}

const keysOf = (titles: readonly string[]): ReadonlySet<string> => new Set(titles.map(columnKey));

function sharesTitle(titles: readonly string[], keys: ReadonlySet<string>): boolean {
  return titles.some((title) => title !== '' && keys.has(columnKey(title)));
}

/** Could be a host's name, or a title in lower case. */
const isWord = (cell: string): boolean => /^[a-z][a-z_-]*$/.test(cell.trim());

function isTitle(row: TableRow): boolean {
  const text = firstCell(row);
  const isAlone = row.cells.filter((cell) => cell.trim() !== '').length === 1;
  return isAlone && !isWord(text) && !looksLikeHost(text) && !looksLikeUrl(text);
}

/** Removes the section's last rows if they are set apart from it and name the next table. */
function takeTitles({ rows, headerRow }: OpenSection): TableRow[] {
  const last = rows.slice(-TITLE_ROWS);
  const start = rows.length - last.length + last.findLastIndex((row) => !isTitle(row)) + 1;
  for (let at = start; at < rows.length; at++)
    if ((rows[at]?.number ?? 0) > (rows[at - 1]?.number ?? headerRow) + 1) return rows.splice(at);
  return [];
}

function isEntry(row: TableRow, { titles }: Section): boolean {
  if (!isComment(row)) return true;
  // Tags and Meta values may start with `#`, as a color does.
  const allowsMark = /^(meta\.|tags$)/.test(fieldOfTitle(titles[0] ?? ''));
  return allowsMark && row.cells.length > 1 && /^\s*#\S/.test(row.cells[0] ?? '');
}

/** Whether a row above the header resembles the rows below it. */
function isStray(row: TableRow, header: Candidate, body: readonly TableRow[]): boolean {
  if (isComment(row)) return false;
  if (row.cells.some(looksLikeIp)) return true;
  if (row.cells.length < Math.min(2, header.titles.length)) return false;
  if (header.addressAt < 0) return looksLikePort(cellText(row.cells[header.fields.indexOf('port')]));
  const cell = cellText(row.cells[header.addressAt]);
  const below = body.map(({ cells }) => cellText(cells[header.addressAt]));
  const isDated = /(19|20)\d\d$/.test(cell);
  return (
    !mostly(below, looksLikeIp) && !isDated && (looksLikeHost(cell) || (header.score === 1 && isWord(cell)))
  );
}

function titlesOf(row: TableRow): string[] {
  return row.cells.map((cell, at) =>
    at === 0 && row.isMarked ? cell.trim().replace(/^#+\s*(?=\S)/, '') : cell.trim(),
  );
}

const signatureOf = (titles: readonly string[]): string => titles.join('\n').toLowerCase();
