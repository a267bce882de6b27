/** The flat view of a service that a CSV row and the UI's form share. */

import { ANY_KEY } from '../catalog/meta-keys.ts';
import { metadataProblem } from '../catalog/metadata.ts';
import { defaultPort, MAX_PORT } from '../catalog/service-ports.ts';
import { formatDurationNs, parseDurationNs } from '../formats/durations.ts';
import { EXPECTED_ADDRESS, isHost } from '../instances/address.ts';
import { identifiedChecks, idOf, withOwner } from '../instances/canonical-definition.ts';
import { withMovedChecks } from '../instances/check-targets.ts';
import { quoted } from '../instances/passwords.ts';
import { parseStatusCodes, withStatusCodes } from '../instances/status-codes.ts';
import type { CheckDefinition, ServiceDefinition } from '../model/definitions.ts';

/** Every export starts with these columns. */
export const EXPORTED_COLUMNS = [
  'name',
  'id',
  'address',
  'port',
  'tags',
  'check.http',
  'check.tcp',
  'check.interval',
] as const;
export const COLUMNS = [...EXPORTED_COLUMNS, 'check.status_codes'] as const;
export type Column = (typeof COLUMNS)[number];

/** Cells as text. An empty cell is an unset field. */
export type Row = Readonly<Record<Column, string>> & { readonly meta: Readonly<Record<string, string>> };

export interface CellProblem {
  /** One of `COLUMNS`, or `meta.KEY`. */
  readonly column: string;
  readonly message: string;
}

export const DEFAULT_INTERVAL = '10s';

/** The check columns show the first HTTP check and the first TCP check. */
export function rowOf(definition: ServiceDefinition): Row {
  const checks = identifiedChecks(definition);
  const http = checks.find(({ HTTP }) => HTTP);
  const tcp = checks.find(({ TCP }) => TCP);
  const intervalNs = (http ?? tcp)?.Interval;
  return {
    name: definition.Name,
    id: idOf(definition),
    address: definition.Address ?? '',
    port: String(defaultPort(definition) || ''),
    tags: formatTags(definition.Tags ?? []),
    'check.http': http?.HTTP ?? '',
    'check.tcp': tcp?.TCP ?? '',
    'check.interval': intervalNs ? formatDurationNs(intervalNs) : '',
    'check.status_codes': http?.PassingStatusCodes?.join(', ') ?? '',
    meta: withOwner(definition, '').Meta ?? {},
  };
}

export const EMPTY_ROW: Row = rowOf({ Name: '' });

/** The ID defaults to `name-address-port`, so that rows of one service do not collide. */
export function rowId({ id, name, address, port }: Row): string {
  return id || [name, idPart(address), parsePort(port)].filter(Boolean).join('-');
}

/** Makes an address or URL safe for use in an ID, which appears in URL paths. */
export function idPart(text: string): string {
  return text.replace(/[^\p{L}\p{N}._-]+/gu, '-');
}

/**
 * Cells that equal the registered value are accepted, because the HTTP API is more lenient than these rules.
 *
 * @param needsAddress refuses an empty address, which stands for the agent's
 */
export function rowProblems(row: Row, base?: ServiceDefinition, needsAddress = false): CellProblem[] {
  const before = base === undefined ? EMPTY_ROW : rowOf(base);
  const problems: CellProblem[] = row.name === '' ? [{ column: 'name', message: 'a name is required' }] : [];
  // Catches a footer or note below the table, which has text only in the first column.
  const isNote = base === undefined && row.id + row.address + row.port === '';
  const keepsNoAddress = base !== undefined && before.address === '' && row.id !== '';
  if (isNote || (needsAddress && row.address === '' && !keepsNoAddress))
    problems.push({ column: 'address', message: 'an address is required' });
  if (row['check.http'] === '' && !['', before['check.status_codes']].includes(row['check.status_codes']))
    problems.push({ column: 'check.status_codes', message: 'status codes need an HTTP check' });
  for (const column of COLUMNS) {
    const message = ['', before[column]].includes(row[column]) ? undefined : cellProblem(column, row[column]);
    if (message !== undefined) problems.push({ column, message });
  }
  for (const [key, value] of Object.entries(row.meta)) {
    const message = metadataProblem({ [key]: value }, false, ANY_KEY)?.replace(/^.*'\): /s, '');
    if (message !== undefined) problems.push({ column: `meta.${key}`, message });
  }
  return problems;
}

export function cellProblem(column: Column, cell: string): string | undefined {
  const [, , expected] = RULES.find(([name, isValid]) => name === column && !isValid(cell)) ?? [];
  return expected && `${quoted(cell)} is not ${expected}`;
}

const RULES: readonly (readonly [Column, isValid: (cell: string) => boolean, expected: string])[] = [
  ['address', isHost, EXPECTED_ADDRESS],
  ['port', (cell) => parsePort(cell) !== 0, `a port from 1 to ${MAX_PORT}`],
  ['check.http', (cell) => /^https?:\/\//i.test(cell) && URL.canParse(cell), 'an http:// or https:// URL'],
  ['check.tcp', (cell) => parsePort(/^[^\s/]*:(\d+)$/.exec(cell)?.[1] ?? '') !== 0, 'of the form host:port'],
  ['check.interval', (cell) => parseIntervalNs(cell) > 0, 'a duration such as 30s or 1m'],
  [
    'check.status_codes',
    (cell) => parseStatusCodes(cell).length > 0,
    'a list of status codes such as "200, 401"',
  ],
];

/** Builds the definition of a valid row. Whatever a row cannot express is taken from `base`, whose further checks move. */
export function definitionOfRow(row: Row, base: ServiceDefinition = { Name: '' }): ServiceDefinition {
  const { Check: _, ...rest } = base;
  const Port = parsePort(row.port);
  const ports = base.Ports
    ? { Ports: base.Ports.map((each) => (each.Default ? { ...each, Port } : each)) }
    : { Port };
  return {
    ...rest,
    ID: rowId(row),
    Name: row.name,
    Address: row.address,
    ...(row.port !== rowOf(base).port && ports),
    Tags: parseTags(row.tags),
    Meta: row.meta,
    Checks: checksOfRow(row, withMovedChecks(base, { Address: row.address, Port })),
  };
}

/** Existing checks keep their IDs, on which their status, TTL updates and sessions depend. */
function checksOfRow(row: Row, base: ServiceDefinition): CheckDefinition[] {
  const checks: CheckDefinition[] = identifiedChecks(base);
  const hadChecks = checks.length > 0;
  const Interval = parseIntervalNs(row['check.interval'] || DEFAULT_INTERVAL);
  const isNewInterval = Interval !== parseIntervalNs(rowOf(base)['check.interval']);
  for (const [field, target] of [
    ['HTTP', row['check.http']],
    ['TCP', row['check.tcp']],
  ] as const) {
    const at = checks.findIndex((check) => check[field]);
    const id = hadChecks && { CheckID: `service:${rowId(row)}:${field.toLowerCase()}` };
    if (at >= 0) checks[at] = { ...checks[at], [field]: target, ...(isNewInterval && { Interval }) };
    else if (target !== '') checks.push({ ...id, [field]: target, Interval });
  }
  const http = checks.find(({ HTTP }) => HTTP);
  if (http) checks[checks.indexOf(http)] = withStatusCodes(http, parseStatusCodes(row['check.status_codes']));
  // An empty cell removes every check of its type; otherwise the next one would show up as drift.
  return checks.filter(
    ({ HTTP, TCP }) =>
      (HTTP === undefined || row['check.http'] !== '') && (TCP === undefined || row['check.tcp'] !== ''),
  );
}

/** Accepts the `9100.00` of a number-formatted cell. @returns 0 if the text is not a port */
export function parsePort(text: string): number {
  const port = Number(/^(\d+)(?:[.,]00?)?$/.exec(text)?.[1] ?? 0);
  return port <= MAX_PORT ? port : 0;
}

/** @returns 0 if the text is not a duration */
export function parseIntervalNs(text: string): number {
  try {
    return parseDurationNs(text.replace(/\s/g, ''));
  } catch {
    // `rowProblems` reports 0 as invalid.
    return 0;
  }
}

/** Tags are separated by commas, semicolons or line breaks. A JSON array allows any character. */
export function parseTags(text: string): string[] {
  try {
    const list: unknown = text.startsWith('[') && JSON.parse(text);
    if (Array.isArray(list)) return list.map(String);
  } catch {
    // A plain tag may start with a bracket too.
  }
  return text
    .split(/[,;，；\n]/)
    .map((tag) => tag.trim())
    .filter(Boolean);
}

export function formatTags(tags: readonly string[]): string {
  const plain = tags.join(', ');
  const json = JSON.stringify(tags);
  return JSON.stringify(parseTags(plain)) === json && !plain.includes('\r') ? plain : json;
}
