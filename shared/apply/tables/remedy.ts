/** Explains what is wrong or uncertain about a table's columns, and works out the flags of `apply` that settle it. */

import { shellWord } from '../../formats/shell-word.ts';
import { isHost } from '../../instances/address.ts';
import { quoted } from '../../instances/passwords.ts';
import { CREDENTIAL_PROBLEM } from '../credentials.ts';
import { nameOfFile } from '../input.ts';
import { firstCell, type Table, uncalculatedCell } from './cells.ts';
import { isTotal, looksLikeAddress, looksLikeHost, looksLikeUrl, mostly } from './content.ts';
import { IGNORE, META, namesOtherAddress } from './headers.ts';
import {
  addressCandidates,
  type ColumnLayout,
  has,
  hasPorts,
  portCandidates,
  type SectionLayout,
} from './layout.ts';
import { columnKey, type TableOptions } from './options.ts';

/** A section with what is needed to describe it. */
export interface SectionContext {
  readonly table: Table;
  readonly section: SectionLayout;
  readonly options: TableOptions;
  /** The file has no other section, so a column's number identifies it. */
  readonly isAlone: boolean;
}

/** @returns problems that concern the whole section, each with its location */
export function layoutProblems(context: SectionContext): string[] {
  const { section, options } = context;
  const { headerRow, columns } = section;
  const location = locationOf(context);
  if (hasTablesSideBySide(columns))
    return [`${location}: there seem to be two tables side by side; put one below the other`];
  const problems = columns.flatMap((column) => {
    const { number, title, field, cells } = column;
    const start = `${location}, column ${number}:`;
    const first = columns.find((each) => each.field === field) ?? column;
    const formula = column.basis !== 'user' && field !== IGNORE && uncalculatedCell(title);
    if (formula) return `${start} ${formula}`;
    if (isRefusedCredential(column, options)) return `${start} ${nameOf(column)} ${CREDENTIAL_PROBLEM}`;
    if (field !== '')
      return field !== IGNORE && first !== column
        ? `${start} duplicate column; column ${first.number} is also ${field}`
        : [];
    if (title !== '') return `${start} unknown column ${quoted(title)}`;
    return headerRow === 0 && cells.length > 0 ? `${start} no header says what this column is` : [];
  });
  if (!has(columns, 'name') && !options.service) problems.push(`${location}: no column has the service name`);
  if (lacksAddress(columns, options))
    problems.push(`${location}: no column has the address${addressRemedy(columns, options)}`);
  return problems;
}

/** '' if the suggested flags name a column. */
function addressRemedy(columns: readonly ColumnLayout[], options: TableOptions): string {
  if (likelyAddress(columns, options)) return '';
  return has(columns, 'name')
    ? "; to use the agent's address, add -allow-agent-address"
    : '; if one does, add -column TITLE=address';
}

/** The guesses and risks in a section that has no layout problems. */
export function layoutWarnings(context: SectionContext): string[] {
  const { section, options } = context;
  const { columns } = section;
  const location = locationOf(context);
  const [port] = hasPorts(columns, options) ? [] : portCandidates(columns, section);
  const warnings = columns.flatMap((column) => {
    const { number, field, basis, isCredential } = column;
    const start = `${location}, column ${number}:`;
    if (basis === 'guess')
      return `${start} guessed that ${nameOf(column)} is the ${field}; to confirm it, add ${columnFlag(context, column, field)}`;
    if (storesCredentials(column))
      return `${start} ${nameOf(column)} looks like a credential, and everyone who can read the service will see it`;
    if (isCredential && basis === 'default' && options.otherColumns === 'guess')
      return `${start} ${nameOf(column)} looks like a credential and is ignored`;
    if (column !== port) return [];
    return `${start} ${nameOf(column)} looks like a port, but the instances get none; to use it, add ${columnFlag(context, column, 'port')}`;
  });
  if (section.isHeaderGuessed)
    warnings.unshift(`${location}: guessed that this is the header; if it is an instance, add -header-row 0`);
  return warnings;
}

/** The flags to add for a section that has layout problems. */
export function suggestedFlags(context: SectionContext): string[] {
  const { table, section, options } = context;
  if (hasTablesSideBySide(section.columns)) return [];
  const flags: string[] = [];
  const columns = [...section.columns];
  const map = (column: ColumnLayout | undefined, field: string): void => {
    if (column === undefined) return;
    flags.push(columnFlag(context, column, field));
    columns[column.number - 1] = { ...column, field, basis: 'user' };
  };
  const isUnknown = ({ field, title, cells }: ColumnLayout): boolean =>
    field === '' && (section.headerRow > 0 ? title !== '' : cells.length > 0);
  for (const column of section.columns)
    if (column.isCredential && (isUnknown(column) || isRefusedCredential(column, options)))
      map(column, IGNORE);
  const taken = new Set<string>();
  for (const column of columns.toSorted((a, b) => rankOf(a) - rankOf(b)))
    if (column.field !== '' && column.field !== IGNORE && taken.has(column.field))
      map(column, column.metaField);
    else taken.add(column.field);
  if (lacksAddress(columns, options)) map(likelyAddress(columns, options), 'address');
  if (!hasPorts(columns, options)) map(portCandidates(columns, section)[0], 'port');
  if (!has(columns, 'name') && !options.service) {
    const [name, other] = columns.filter(isUnknown);
    const isUrlList = columns.some(({ field, cells }) => field === 'address' && mostly(cells, looksLikeUrl));
    if (isUrlList && other === undefined && name !== undefined) map(name, 'name');
    else flags.push(`-service ${shellWord(nameOfFile(table.file) || 'hosts')}`);
  }
  if (columns.some(isUnknown)) {
    map(
      columns.find(({ field, basis }) => field === 'port' && basis === 'guess'),
      'port',
    );
    // Without a title, nothing tells a note from a password.
    const isSafe =
      section.headerRow > 0 || columns.filter(isUnknown).every(({ cells }) => cells.every(looksLikeAddress));
    flags.push(`-other-columns ${isSafe ? 'meta' : IGNORE}`);
  }
  const addressAt = columns.findIndex(({ field }) => field === 'address');
  const totals = section.rows
    .filter((row) => isTotal(row, addressAt))
    .map(firstCell)
    .map(skipTotalFlag);
  return lacksAddress(columns, options) ? [] : [...flags, ...new Set(totals)];
}

/** The flag that skips a total, whatever its number. */
export function skipTotalFlag(label: string): string {
  return `-skip-row ${shellWord(label.replace(/\s*[:：\d].*/s, ''))}`;
}

export function locationOf({ table, section: { headerRow } }: SectionContext): string {
  return headerRow > 0 ? `${table.name}, row ${headerRow}` : table.name;
}

/** The address column's title recurs after a column without a title. */
function hasTablesSideBySide(columns: readonly ColumnLayout[]): boolean {
  const [first, second] = columns.filter(({ field, basis }) => field === 'address' && basis === 'title');
  if (first === undefined || second === undefined || columnKey(first.title) !== columnKey(second.title))
    return false;
  return columns.slice(first.number, second.number).some(({ title }) => title === '');
}

const nameOf = ({ title }: ColumnLayout): string => (title === '' ? 'this column' : quoted(title));

export const storesCredentials = ({ isCredential, field }: ColumnLayout): boolean =>
  isCredential && (field === 'tags' || field.startsWith(META));

const isRefusedCredential = (column: ColumnLayout, { allowsCredentials }: TableOptions): boolean =>
  storesCredentials(column) && !allowsCredentials && !column.isStored;

export function columnFlag(
  { section, isAlone }: SectionContext,
  { number, title }: ColumnLayout,
  field: string,
): string {
  const isUnique = section.titles.filter((each) => columnKey(each) === columnKey(title)).length === 1;
  const isUsable = isUnique && title.length <= 100 && !/^[\d:]*$|[=\p{Cc}]/u.test(title);
  const key = isUsable ? title : isAlone ? number : `${section.headerRow}:${number}`;
  return `-column ${shellWord(`${key}=${field}`)}`;
}

/** Of two columns for one field, the one with addresses wins, then the more specific title: `Service` over `Name`. */
function rankOf({ title, field, cells }: ColumnLayout): number {
  return (
    (field === 'address' && mostly(cells, looksLikeAddress) ? 0 : 2) + Number(columnKey(title) === field)
  );
}

function likelyAddress(columns: readonly ColumnLayout[], options: TableOptions): ColumnLayout | undefined {
  const spare = columns.filter(({ basis, isCredential }) => basis === 'default' && !isCredential);
  return (
    addressCandidates(spare)[0] ??
    spare.find(mixesNamesAndAddresses) ??
    spare.find(({ cells }) => mostly(cells, looksLikeHost)) ??
    columns.find((column) => holdsHostNames(column, options))
  );
}

function mixesNamesAndAddresses({ title, cells }: ColumnLayout): boolean {
  return !namesOtherAddress(title) && cells.some(looksLikeAddress) && cells.every(isHost);
}

/** Whether there are more rows than combinations of their names, IDs and ports. */
function repeatsIds(columns: readonly ColumnLayout[]): boolean {
  const rows = Math.max(...columns.map(({ cells }) => cells.length));
  const combinations = columns
    .filter(({ field }) => /^(name|id|port)$/.test(field))
    .reduce((product, { cells }) => product * (new Set(cells).size + Number(cells.length < rows)), 1);
  return combinations < rows;
}

/** `Name` often titles a list of machines. */
function holdsHostNames({ field, basis, title, cells }: ColumnLayout, { service }: TableOptions): boolean {
  const isGeneric = field === 'name' && basis === 'title' && columnKey(title) === 'name';
  return isGeneric && mostly(cells, service ? looksLikeHost : looksLikeAddress);
}

/** A table of services without any hosts describes services that run on their agents' addresses. */
function lacksAddress(columns: readonly ColumnLayout[], options: TableOptions): boolean {
  if (has(columns, 'address') || options.allowsAgentAddress) return false;
  const spare = columns.filter(({ basis, title }) => basis !== 'title' && !namesOtherAddress(title));
  const hasHosts = addressCandidates(spare).some(({ cells }) => !mostly(cells, looksLikeUrl));
  const hasNumberedNames = spare.some(
    ({ field, cells }) => !/^(name|id)$/.test(field) && mostly(cells, looksLikeHost),
  );
  return (
    !has(columns, 'name') ||
    hasHosts ||
    hasNumberedNames ||
    (spare.some(mixesNamesAndAddresses) && repeatsIds(columns)) ||
    columns.some((each) => holdsHostNames(each, options))
  );
}
