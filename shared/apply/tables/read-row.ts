/** Converts the cells of one row to the fields of a service. */

import { shellWord } from '../../formats/shell-word.ts';
import { halfWidth, hostAndPort } from '../../instances/address.ts';
import { hidePasswords, quoted } from '../../instances/passwords.ts';
import { PROBE_TARGET_KEY, targetText } from '../../instances/prometheus-target.ts';
import type { ServiceDefinition } from '../../model/definitions.ts';
import { COLUMNS, definitionOfRow, EMPTY_ROW, parsePort, type Row, rowOf } from '../row.ts';
import { cellText, FORMULA_ERROR, firstCell, type TableRow, uncalculatedCell } from './cells.ts';
import {
  isNetwork,
  isSection,
  isTotal,
  looksLikeUrl,
  NETWORK_PROBLEM,
  withoutPrefixLength,
} from './content.ts';
import { IGNORE, META } from './headers.ts';
import { type ColumnLayout, has } from './layout.ts';
import type { RowCheck, TableOptions } from './options.ts';
import { skipTotalFlag } from './remedy.ts';

/** @returns the row, or the rest of a problem's location and its message */
export function readRow(
  source: TableRow,
  columns: readonly ColumnLayout[],
  options: TableOptions,
): Row | string {
  const row = rowOfCells(source, columns, options);
  const problem = labelProblem(source, columns);
  return problem === undefined || (typeof row !== 'string' && options.registered?.find(row)) ? row : problem;
}

/** The fields that have no column, and that `readRow` takes from the options. */
export function defaultedFields(
  source: TableRow,
  columns: readonly ColumnLayout[],
  { service, port }: TableOptions,
): string[] {
  const address = halfWidth(cellText(source.cells[columns.findIndex(({ field }) => field === 'address')]));
  return [
    ...(service && !has(columns, 'name') ? ['name'] : []),
    ...(port && !has(columns, 'port') && !looksLikeUrl(address) && hostAndPort(address).port === ''
      ? ['port']
      : []),
  ];
}

function labelProblem(source: TableRow, columns: readonly ColumnLayout[]): string | undefined {
  const label = firstCell(source);
  const addressAt = columns.findIndex(({ field }) => field === 'address');
  if (isTotal(source, addressAt)) return `: this looks like a total; to skip it, add ${skipTotalFlag(label)}`;
  if (source.cells.length === 1 && addressAt === 0 && isSection(label))
    return `: this looks like a group of an Ansible inventory, whose file name should end in .ini; to skip it, add -skip-row ${shellWord(label)}`;
  return undefined;
}

function rowOfCells(source: TableRow, columns: readonly ColumnLayout[], options: TableOptions): Row | string {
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
    if (column === undefined)
      meta.push([field.slice(META.length), cellText(source.displayed?.[at] ?? source.cells[at])]);
    else fields[column] = /^(address|port|check\.tcp)$/.test(column) ? halfWidth(value) : value;
  }
  // The HTTP API accepts any address, so an export may have one with a port or a scheme.
  const address = cellText(source.cells[columns.findIndex(({ field }) => field === 'address')]);
  const literal = {
    ...fields,
    name: fields.name || (options.service?.trim() ?? ''),
    address,
    port: fields.port || (options.port?.trim() ?? ''),
  };
  if (options.registered?.find(literal)) {
    const row = { ...literal, meta: Object.fromEntries(meta) };
    return options.check ? withCheck(row, options.check, '') : row;
  }
  if (isNetwork(fields.address)) return `, column address: ${quoted(fields.address)} ${NETWORK_PROBLEM}`;
  const url = looksLikeUrl(fields.address) ? fields.address : '';
  if (hidePasswords(url) !== url) return ', column address: the URL contains a password; remove it';
  if (url !== '') meta.unshift([PROBE_TARGET_KEY, url]);
  const { host, port } =
    url === '' ? hostAndPort(withoutPrefixLength(fields.address)) : hostAndPortOfUrl(url);
  if (port !== '' && fields.port !== '' && parsePort(port) !== parsePort(fields.port))
    return `, column port: ${quoted(fields.port)} differs from the port in ${quoted(fields.address)}; remove one of them`;
  const row = {
    ...fields,
    name: fields.name || (options.service?.trim() ?? ''),
    address: host || fields.address,
    port: fields.port || port || (options.port?.trim() ?? ''),
    meta: Object.fromEntries(meta),
  };
  return options.check ? withCheck(row, options.check, url) : row;
}

function hostAndPortOfUrl(url: string): { host: string; port: string } {
  const { hostname, port, protocol } = new URL(url);
  return { host: hostAndPort(hostname).host, port: port || (protocol === 'https:' ? '443' : '80') };
}

/** Adds the checks of the cells and of `check` to a definition. @returns it, or the problem */
export function withAddedChecks(
  definition: ServiceDefinition,
  check: RowCheck | undefined,
  cells: Partial<Omit<Row, 'meta'>> = {},
): ServiceDefinition | string {
  const own = Object.entries(cells).filter(([column]) => column.startsWith('check.'));
  if (check === undefined && own.length === 0) return definition;
  const plain = { ...rowOf(definition), ...Object.fromEntries(own) };
  const url = plain.meta[PROBE_TARGET_KEY] ?? '';
  const row = check ? withCheck(plain, check, looksLikeUrl(url) ? url : '') : plain;
  if (typeof row === 'string') return row.replace(/^.*?: /, '');
  const { Check: _, ...rest } = definition;
  return { ...rest, Checks: definitionOfRow(row, definition).Checks ?? [] };
}

/** A row's own check of the same type takes precedence. @param url the address cell, if it is a URL */
export function withCheck(row: Row, { protocol, path }: RowCheck, url: string): Row | string {
  const column = protocol === 'tcp' ? 'check.tcp' : 'check.http';
  if (row[column] !== '') return row;
  if (row.address === '') return ', column address: a check needs an address';
  if (protocol === 'tcp' && row.port === '') return ', column port: a TCP check needs a port';
  const target = targetText(row.address, parsePort(row.port));
  if (protocol === 'tcp') return { ...row, [column]: target };
  if (url !== '') return { ...row, [column]: path === '' ? url : new URL(url).origin + path };
  return { ...row, [column]: `${protocol}://${target}${path || '/'}` };
}
