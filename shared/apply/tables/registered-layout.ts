/**
 * Chooses the layout with which a table's instances are registered. IDs derive from the layout, so another guess after an
 * edit would replace every instance. Options and an address column's title are never overruled.
 */

import type { ServiceDefinition } from '../../model/definitions.ts';
import type { Registered } from '../registered.ts';
import { parseTags, type Row, rowOf } from '../row.ts';
import type { Table } from './cells.ts';
import { fieldOfTitle, META } from './headers.ts';
import { addressCandidates, type ColumnLayout, type Layout, layoutOf, type SectionLayout } from './layout.ts';
import type { TableOptions } from './options.ts';
import { readRow } from './read-row.ts';
import { columnFlag, layoutProblems, storesCredentials } from './remedy.ts';

export interface Reading {
  readonly options: TableOptions;
  readonly layout: Layout;
  /** How it differs from the detected layout. */
  readonly warnings: readonly string[];
}

/** The detected layout, unless another accounts for more of the owner's instances. */
export function registeredReading(table: Table, options: TableOptions): Reading {
  const { registered } = options;
  const detected = { options, layout: layoutOf(table, options), warnings: [] };
  if (registered === undefined) return detected;
  let best: Reading = detected;
  let most: number | undefined;
  for (const other of registered.allOwned.length > 0 ? alternatives(table, detected) : []) {
    most ??= matchedInstances(table, detected).size;
    const matched = matchedInstances(table, other).size;
    if (matched > most) [best, most] = [other, matched];
  }
  const sections = best.layout.sections.map((each) => withStoredCredentials(each, best.options, registered));
  return { ...best, layout: { ...best.layout, sections } };
}

function* alternatives(table: Table, detected: Reading): Generator<Reading> {
  yield* otherAddresses(table, detected);
  const { skipped, strays } = detected.layout;
  const headers = [...skipped].flatMap(([row, reason]) => (reason === 'header' ? row : []));
  if (headers.length < 2 || strays.length > 0) return;
  const headerRow = headers.reduce((a, b) => Math.min(a, b));
  const single = varied(
    table,
    detected,
    { headerRow, hasOneHeader: true },
    `only row ${headerRow} is read as a header, because the rows below it are registered that way`,
  );
  yield single;
  yield* otherAddresses(table, single);
}

function* otherAddresses(table: Table, reading: Reading): Generator<Reading> {
  const { options, layout } = reading;
  const [section, another] = layout.sections;
  if (section === undefined || another !== undefined) return;
  const { columns } = section;
  const chosen = columns.find(({ field }) => field === 'address');
  if (chosen !== undefined && chosen.basis !== 'guess') return;
  const remedy = chosen
    ? `; to register the instances anew by column ${chosen.number}, add ${columnFlag({ table, section, options, isAlone: true }, chosen, 'address')}`
    : '';
  const titled = columns.filter(
    ({ title, basis }) => basis !== 'user' && /^(address|host)$/.test(fieldOfTitle(title)),
  );
  const untitled =
    chosen && titled.includes(chosen)
      ? addressCandidates(columns.filter(({ basis }) => basis === 'default'))
      : [];
  for (const { number } of new Set([...titled, ...untitled]))
    if (number !== chosen?.number)
      yield varied(
        table,
        reading,
        { addressColumn: number },
        `column ${number} stays the address, as registered${remedy}`,
      );
  if (titled.length === 0)
    yield varied(
      table,
      reading,
      { addressColumn: 0, allowsAgentAddress: true },
      `the instances keep their agents' addresses, as registered${remedy}`,
    );
}

function varied(table: Table, base: Reading, change: TableOptions, warning: string): Reading {
  const options = { ...base.options, ...change };
  return {
    options,
    layout: layoutOf(table, options),
    warnings: [...base.warnings, `${table.name}: ${warning}`],
  };
}

/** The owner's instances that the reading yields. Empty if its layout is refused. */
function matchedInstances(table: Table, reading: Reading): Set<ServiceDefinition> {
  const { sections, strays } = reading.layout;
  const options = { ...reading.options, allowsCredentials: true };
  if (
    strays.length > 0 ||
    sections.some((section) => layoutProblems({ table, section, options, isAlone: true }).length > 0)
  )
    return new Set();
  return new Set(
    sections.flatMap(({ rows, columns }) =>
      rows.flatMap((source) => {
        const row = readRow(source, columns, options);
        return (typeof row !== 'string' && options.registered?.owned(row)) || [];
      }),
    ),
  );
}

/** A credential column needs no option if it discloses nothing new. */
function withStoredCredentials(
  section: SectionLayout,
  options: TableOptions,
  registered: Registered,
): SectionLayout {
  const { columns, rows } = section;
  if (options.allowsCredentials || !columns.some(storesCredentials)) return section;
  const read = rows
    .map((source) => readRow(source, columns, options))
    .filter((row) => typeof row !== 'string');
  const isStored = ({ field }: ColumnLayout): boolean => {
    const cellOf = ({ tags, meta }: Row): string =>
      (field === 'tags' ? parseTags(tags).join(', ') : String(meta[field.slice(META.length)] ?? '')).replace(
        /\r\n?/g,
        '\n',
      );
    const storedIn = (instance: ServiceDefinition | undefined): string =>
      instance ? cellOf(rowOf(instance)) : '';
    const filled = read.filter(cellOf);
    return filled.length > 0 && filled.every((row) => cellOf(row) === storedIn(registered.find(row)));
  };
  return {
    ...section,
    columns: columns.map((column) =>
      storesCredentials(column) ? { ...column, isStored: isStored(column) } : column,
    ),
  };
}
