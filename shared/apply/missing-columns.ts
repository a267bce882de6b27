/** A column that a table lacks keeps its registered values. Only an empty cell clears one. */

import { idOf } from '../instances/canonical-definition.ts';
import { withMovedChecks } from '../instances/check-targets.ts';
import { PROBE_TARGET_KEY } from '../instances/prometheus-target.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { RowInput, ServiceInput } from './input.ts';
import { COLUMNS, formatTags, parsePort, parseTags, type Row, rowId, rowOf } from './row.ts';

const ENDPOINT = ['address', 'port'] as const;

/**
 * Fills in the address and port, from which an ID may derive.
 *
 * @param present the instance with this ID
 * @param owned the instances that a row without an ID may stand for
 * @returns the inputs, and those among them that could stand for several instances
 */
export function withKeptEndpoints(
  declared: readonly ServiceInput[],
  present: (id: string) => ServiceDefinition | undefined,
  owned: readonly ServiceDefinition[],
): { inputs: ServiceInput[]; ambiguous: ReadonlySet<ServiceInput> } {
  const claimed = new Set(declared.flatMap((each) => ('row' in each ? rowId(each.row).toLowerCase() : [])));
  const indexes = new Map<string, Map<string, ServiceDefinition[]>>();
  const matches = (row: Row, lacking: readonly string[]): ServiceDefinition[] => {
    const blanks = Object.fromEntries(['id', ...lacking].map((column) => [column, '']));
    const keyOf = (each: Row): string => rowId({ ...each, ...blanks }).toLowerCase();
    const index =
      indexes.get(lacking.join()) ??
      Map.groupBy(
        owned.filter((each) => !claimed.has(idOf(each).toLowerCase()) && hasDerivedId(rowOf(each))),
        (each) => keyOf(rowOf(each)),
      );
    indexes.set(lacking.join(), index);
    return index.get(keyOf(row)) ?? [];
  };
  const ambiguous = new Set<ServiceInput>();
  const inputs = declared.map((input) => {
    if (!('row' in input)) return input;
    const { row } = input;
    const lacking = ENDPOINT.filter((column) => row[column] === '' && lacks(input, column));
    if (lacking.length === 0) return input;
    const own = present(rowId(row));
    const [base, other] = own ? [own] : row.id === '' ? matches(row, lacking) : [];
    if (other) ambiguous.add(input);
    if (other || base === undefined) return input;
    const kept = rowOf(base);
    const cells = Object.fromEntries(lacking.map((column) => [column, kept[column]]));
    return { ...input, row: { ...row, ...cells, id: row.id || (own ? kept.id : '') } };
  });
  return { inputs, ambiguous };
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

const hasDerivedId = (row: Row): boolean => rowId({ ...row, id: '' }).toLowerCase() === row.id.toLowerCase();
