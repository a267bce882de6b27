/** Decides which field each column of a table fills, by its title and its content. */

import { halfWidth, hostAndPort, isHost } from '../../instances/address.ts';
import { cellText, type Table } from './cells.ts';
import {
  holdsCredentials,
  isTotal,
  looksLikeAddress,
  looksLikeHost,
  looksLikeIp,
  looksLikePort,
  looksLikeUrl,
  mostly,
} from './content.ts';
import {
  fieldOfTitle,
  IGNORE,
  isDomainTitle,
  META,
  metaKeyOfTitle,
  namesOtherAddress,
  suggestsHost,
  suggestsIp,
  suggestsPort,
} from './headers.ts';
import { columnKey, type TableOptions } from './options.ts';
import { type Division, divide, type Section } from './sections.ts';

export interface Layout extends Division {
  readonly sections: readonly SectionLayout[];
}

export interface SectionLayout extends Section {
  readonly columns: readonly ColumnLayout[];
}

export interface ColumnLayout {
  /** Counted from 1. */
  readonly number: number;
  readonly title: string;
  /** One of `COLUMNS`, `meta.KEY` or `IGNORE`; '' if it is unknown. */
  readonly field: string;
  /** The source of the mapping. `default` means `TableOptions.otherColumns`, or unmapped. */
  readonly basis: 'user' | 'title' | 'guess' | 'default';
  /** The field that keeps the column as Meta. */
  readonly metaField: string;
  readonly isCredential: boolean;
  /** The registry already holds the column's credentials. */
  readonly isStored?: boolean;
  /** The cells that are not blank. */
  readonly cells: readonly string[];
}

type Columns = readonly ColumnLayout[];

export function layoutOf(table: Table, options: TableOptions): Layout {
  const division = divide(table, options);
  const sections = division.sections.map((section) => {
    const columns = withPort(
      withAddress(titledColumns(section, options), section, options),
      section,
      options,
    );
    return { ...section, columns: columns.map((column) => withDefault(column, section, options)) };
  });
  return { ...division, sections };
}

export const has = (columns: Columns, field: string): boolean =>
  columns.some((column) => column.field === field);

/** The columns that could hold the rows' addresses. Only the most likely kind is returned, fullest first. */
export function addressCandidates(columns: Columns): ColumnLayout[] {
  const possible = columns.filter(({ title, isCredential }) => !isCredential && !namesOtherAddress(title));
  const kinds: ((column: ColumnLayout) => boolean)[] = [
    isNamedIp,
    ({ cells }) => mostly(cells, looksLikeIp),
    ({ title, cells }) => (suggestsIp(title) || suggestsHost(title)) && mostly(cells, isAddress),
    ({ cells }) => mostly(cells, looksLikeAddress),
    ({ cells }) => mostly(cells, looksLikeUrl),
  ];
  const likely = kinds.map((kind) => possible.filter(kind)).find(({ length }) => length > 0) ?? [];
  return likely.sort((a, b) => b.cells.length - a.cells.length);
}

/** The columns without a field of their own that could hold the rows' ports. */
export function portCandidates(columns: Columns, { headerRow, isHeaderGuessed }: Section): ColumnLayout[] {
  const possible = columns.filter(
    ({ basis, cells, isCredential }) =>
      basis === 'default' && !isCredential && cells.length > 0 && cells.every(looksLikePort),
  );
  const named = possible.filter(({ title }) => suggestsPort(title));
  return named.length === 0 && (headerRow === 0 || isHeaderGuessed) ? possible : named;
}

/** Whether an option, a column or the addresses give the ports. */
export function hasPorts(columns: Columns, { port }: TableOptions): boolean {
  const addresses = columns.find(({ field }) => field === 'address')?.cells ?? [];
  const hasPort = (cell: string): boolean => hostAndPort(halfWidth(cell)).port !== '' || looksLikeUrl(cell);
  return Boolean(port) || has(columns, 'port') || addresses.some(hasPort);
}

const isAddress = (cell: string): boolean =>
  isHost(hostAndPort(halfWidth(cell)).host) || looksLikeIp(cell) || looksLikeUrl(cell);

const isNamedIp = ({ title, cells }: ColumnLayout): boolean =>
  suggestsIp(title) && mostly(cells, looksLikeIp);

/** The user's mapping, then the known titles. Host names have the provisional field `host`. */
function titledColumns({ headerRow, titles, rows }: Section, options: TableOptions): ColumnLayout[] {
  const mapping = new Map(
    Object.entries(options.columns ?? {}).map(([key, field]) => [columnKey(key), field]),
  );
  const width = rows.reduce((most, { cells }) => Math.max(most, cells.length), titles.length);
  const filled = Array.from({ length: width }, (): string[] => []);
  // A total says nothing about its column.
  for (const { cells } of rows.filter((row) => row.cells.length > 1 || !isTotal(row, 0)))
    for (const [at, cell] of cells.entries()) if (cell.trim() !== '') filled[at]?.push(cellText(cell));
  const mapped = filled.map((_, at) =>
    [`${headerRow}:${at + 1}`, `${at + 1}`, columnKey(titles[at] ?? '')]
      .map((key) => mapping.get(key))
      .find(Boolean),
  );
  const metaKeys = new Set(titles.map(fieldOfTitle));
  return filled.map((cells, at) => {
    const title = titles[at] ?? '';
    const key = metaKeyOfTitle(title);
    const metaField = META + (key === '' || metaKeys.has(META + key) ? `${key || 'column'}_${at + 1}` : key);
    metaKeys.add(metaField);
    const known = fieldOfTitle(title);
    const field = mapped[at] ?? (known === IGNORE || !mapped.includes(known) ? known : '');
    const isCredential =
      !/^(name|id|host|address|port|check\..*)$/.test(field) &&
      holdsCredentials(title, cells, filled[at - 1] ?? []);
    const basis = mapped[at] ? 'user' : field ? 'title' : 'default';
    return { number: at + 1, title, field, basis, metaField, isCredential, cells };
  });
}

/** Host names that are not the address become Meta. */
function withAddress(columns: Columns, section: Section, options: TableOptions): ColumnLayout[] {
  const { addressColumn } = options;
  const chosen =
    addressColumn === undefined ? chooseAddress(columns, section, options) : columns[addressColumn - 1];
  return columns.map((column) => {
    if (column.number === chosen?.number) return { ...chosen, field: 'address' };
    if (column.field === 'host') return { ...column, field: column.metaField };
    if (chosen === undefined || column.field !== 'address') return column;
    return column.cells.length === 0
      ? { ...column, field: IGNORE }
      : { ...column, field: '', basis: 'default' };
  });
}

/** @returns undefined if a column is the address already, or none is likely enough */
function chooseAddress(columns: Columns, section: Section, options: TableOptions): ColumnLayout | undefined {
  const guess = (column: ColumnLayout | undefined): ColumnLayout | undefined =>
    column && { ...column, basis: 'guess' };
  const candidates = addressCandidates(columns.filter(({ field }) => field === ''));
  const only = candidates.length === 1 ? candidates[0] : undefined;
  const ip = only && mostly(only.cells, looksLikeIp) ? only : undefined;
  const named = ip && isNamedIp(ip) && ip.cells.length > section.rows.length / 2 ? ip : undefined;
  const titled = columns.filter(({ field }) => field === 'address');
  const hosts = columns.filter(({ field }) => field === 'host');
  // `Address` may be a street, and `Server` a description.
  const isMistitled = ({ basis, cells }: ColumnLayout): boolean =>
    basis === 'title' && mostly(cells, (cell) => !isAddress(cell));
  const isUnfilled = ({ basis, cells }: ColumnLayout): boolean => basis === 'title' && cells.length === 0;
  if (titled.length > 0 && titled.every(isUnfilled) && !options.allowsAgentAddress) {
    const host = bestHost(hosts.filter(({ cells }) => mostly(cells, isAddress)));
    return guess(named ?? host ?? (only && suggestsHost(only.title) ? only : undefined));
  }
  if (titled.length > 0) return titled.every(isMistitled) ? guess(ip) : undefined;
  if (hosts.length > 0) {
    const best = bestHost(hosts);
    if (best && !mostly(best.cells, looksLikeIp) && (named || (ip && isMistitled(best)))) return guess(ip);
    return hosts.length > 1 || candidates.some(({ cells }) => mostly(cells, looksLikeIp))
      ? guess(best)
      : best;
  }
  if (section.headerRow === 0)
    return columns.length === 1 && columns[0]?.field === '' ? { ...columns[0], basis: 'title' } : guess(only);
  if (options.allowsAgentAddress) return guess(ip && isNamedIp(ip) ? ip : undefined);
  // Beside a port, URLs are more likely links than targets.
  const isLink = has(columns, 'port') && mostly(only?.cells ?? [], looksLikeUrl);
  if (options.otherColumns === 'guess') return isLink ? undefined : guess(only);
  return section.isHeaderGuessed ? undefined : guess(ip);
}

/** IP addresses come first. Beside host names, a `Domain` column usually holds their suffix. */
function bestHost(hosts: Columns): ColumnLayout | undefined {
  const isSuffix = ({ title, cells }: ColumnLayout): boolean =>
    isDomainTitle(title) &&
    (new Set(cells).size < cells.length || hosts.some((other) => /host|fqdn|主机/i.test(other.title)));
  return (
    hosts.find(({ cells }) => mostly(cells, looksLikeIp)) ?? hosts.find((each) => !isSuffix(each)) ?? hosts[0]
  );
}

/** The port is part of an instance's ID, so a guess never overrides `meta` or `ignore` for other columns. */
function withPort(columns: Columns, section: Section, options: TableOptions): Columns {
  const { otherColumns } = options;
  const [only, other] = portCandidates(columns, section);
  if (only === undefined || other !== undefined || hasPorts(columns, options)) return columns;
  const isGuessed = otherColumns === 'guess' || (otherColumns === undefined && suggestsPort(only.title));
  return isGuessed ? columns.with(only.number - 1, { ...only, field: 'port', basis: 'guess' }) : columns;
}

function withDefault(
  column: ColumnLayout,
  { headerRow }: Section,
  { otherColumns }: TableOptions,
): ColumnLayout {
  const { field, title, metaField, isCredential, cells } = column;
  // Under a header, a cell without a title usually means an unquoted separator.
  if (field !== '' || otherColumns === undefined || (title === '' && headerRow > 0)) return column;
  if (otherColumns !== 'guess') return { ...column, field: otherColumns === 'meta' ? metaField : IGNORE };
  return {
    ...column,
    field: isCredential || (title === '' && !mostly(cells, looksLikeHost)) ? IGNORE : metaField,
  };
}
