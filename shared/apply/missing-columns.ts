/** A column that a table lacks keeps its registered values. Only an empty cell clears one. */

import { idOf } from '../instances/canonical-definition.ts';
import { withMovedChecks } from '../instances/check-targets.ts';
import { quoted } from '../instances/passwords.ts';
import { PROBE_TARGET_KEY } from '../instances/prometheus-target.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { RowInput, ServiceInput } from './input.ts';
import { COLUMNS, formatTags, parsePort, parseTags, type Row, rowId, rowOf } from './row.ts';

const IDENTITY = ['name', 'address', 'port'] as const;
type Lacking = readonly (typeof IDENTITY)[number][];

/**
 * Fills in the name, address and port, from which an ID may derive. Registered values precede the table's defaults.
 *
 * @param present the instance with this ID
 * @param owned the instances that a row without an ID may stand for
 */
export function withKeptEndpoints(
  declared: readonly ServiceInput[],
  present: (id: string) => ServiceDefinition | undefined,
  owned: readonly ServiceDefinition[],
  isPruning: boolean,
): { inputs: ServiceInput[]; warnings: string[] } {
  const claimed = new Set(
    declared.map((each) => ('row' in each ? rowId(each.row) : idOf(each.definition)).toLowerCase()),
  );
  const indexes = new Map<string, Map<string, Row[]>>();
  let unclaimed: Row[] | undefined;
  const matches = (row: Row, lacking: Lacking): Row[] => {
    const blanks = Object.fromEntries(['id', ...lacking].map((column) => [column, '']));
    const keyOf = (each: Row): string => rowId({ ...each, ...blanks }).toLowerCase();
    unclaimed ??= [...byDerivedId(owned)].flatMap(([id, each]) => (claimed.has(id) ? [] : each));
    const index = indexes.get(lacking.join()) ?? Map.groupBy(unclaimed, keyOf);
    indexes.set(lacking.join(), index);
    return index.get(keyOf(row)) ?? [];
  };
  /** Prefers the instances that have a default's value. */
  const candidates = (row: Row, lacking: Lacking): Row[] => {
    const but = (column: string): Lacking => lacking.filter((each) => each !== column);
    // Another name and another port are a further service of the host, unless that would replace the first.
    const attempts = [but('name'), but('port'), ...(isPruning ? [lacking] : [])];
    return attempts.map((each) => matches(row, each)).find(({ length }) => length > 0) ?? [];
  };
  const overruled = new Map<string, string>();
  const inputs = declared.map((input) => {
    if (!('row' in input)) return input;
    const { row, defaulted = [] } = input;
    const lacking = IDENTITY.filter(
      (column) =>
        defaulted.includes(column) || (column !== 'name' && row[column] === '' && lacks(input, column)),
    );
    if (lacking.length === 0) return input;
    const own = present(rowId(row));
    const [kept, other] = own ? [rowOf(own)] : row.id === '' ? candidates(row, lacking) : [];
    if (other) return { ...input, isAmbiguous: true };
    const differing = lacking.filter((column) => kept?.[column] && kept[column] !== row[column]);
    if (kept === undefined || differing.length === 0) return input;
    for (const column of differing.filter((each) => row[each] !== '' && !overruled.has(each)))
      overruled.set(
        column,
        `${input.location}: rows like this keep their registered ${column} ${quoted(kept[column])} instead of ${quoted(row[column])}; to change it, add the column ${column}`,
      );
    const cells = Object.fromEntries(differing.map((column) => [column, kept[column]]));
    const moved = cells.port === undefined ? row : (input.atPort?.(cells.port) ?? row);
    return { ...input, row: { ...moved, ...cells, id: row.id || (own ? kept.id : '') } };
  });
  return { inputs, warnings: [...overruled.values()] };
}

/** Fills in the tags, Meta and checks. The checks move to the row's address and port. */
export function withKeptCells(input: RowInput, base: ServiceDefinition | undefined): Row {
  const { row } = input;
  if (base === undefined) return row;
  const Port = parsePort(row.port);
  const kept = rowOf(withMovedChecks(base, { Address: row.address, Port }));
  const checks = COLUMNS.filter((column) => column.startsWith('check.') && lacks(input, column));
  const hasMoved = row.address !== kept.address || Port !== parsePort(kept.port);
  const meta = Object.entries(kept.meta).filter(
    ([key]) => lacks(input, `meta.${key}`) && !(key === PROBE_TARGET_KEY && hasMoved),
  );
  const keptTags = lacks(input, 'tags') ? (base.Tags ?? []) : [];
  return {
    ...row,
    ...Object.fromEntries(checks.map((column) => [column, row[column] || kept[column]])),
    tags: formatTags([...keptTags, ...parseTags(row.tags).filter((tag) => !keptTags.includes(tag))]),
    meta: { ...Object.fromEntries(meta), ...row.meta },
  };
}

const lacks = ({ fields }: RowInput, field: string): boolean => fields?.has(field) === false;

/** The instances whose IDs are derived, by that ID in lower case. The URLs of one site count as one. */
function byDerivedId(definitions: readonly ServiceDefinition[]): Map<string, Row> {
  return new Map(
    definitions.map(rowOf).flatMap((row) => {
      const id = rowId({ ...row, id: '' }).toLowerCase();
      return id === row.id.toLowerCase().replace(/~\w+$/, '') ? [[id, row] as const] : [];
    }),
  );
}
