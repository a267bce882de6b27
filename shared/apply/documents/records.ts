/** Presents a list in a document as a table, so that the rules of columns apply to it. */

import { LimitError } from '../input.ts';
import { MAX_COLUMNS, requireFewRows, type Table } from '../tables/cells.ts';
import { columnKey } from '../tables/options.ts';
import { isTargetGroup } from './file-sd.ts';
import { isCollection, type Node } from './node.ts';

/** `["10.0.0.4/32", "10.0.0.5/32"]` as one column. @throws LimitError */
export function tableOfTexts([list, other]: readonly Node[], file: string): Table | undefined {
  if (list?.kind !== 'list' || other || list.items.length === 0) return undefined;
  if (list.items.some(({ kind }) => kind !== 'text')) return undefined;
  return tableOf(
    list.items.map(({ text }) => [text]),
    file,
  );
}

/**
 * A list of objects, with the names of their fields in row 1.
 *
 * @param mapped column titles. Unless one names a field, the objects are not a table
 * @throws LimitError
 */
export function tableOfObjects(
  [list, other]: readonly Node[],
  file: string,
  mapped: readonly string[],
): Table | undefined {
  if (list?.kind !== 'list' || other) return undefined;
  if (list.items.some((item) => item.kind !== 'map' || isTargetGroup(item))) return undefined;
  const records = list.items.map((item) => new Map(fieldsOf(item, '')));
  const titles = [...new Set(records.flatMap((record) => [...record.keys()]))];
  const keys = new Set(mapped.map(columnKey));
  if (!titles.some((title) => keys.has(columnKey(title)))) return undefined;
  if (titles.length > MAX_COLUMNS) throw new LimitError(`the objects have more than ${MAX_COLUMNS} fields`);
  return tableOf([titles, ...records.map((record) => titles.map((title) => record.get(title) ?? ''))], file);
}

/** A nested field has a dotted name. A list is a JSON array, as in a `tags` cell. */
function fieldsOf({ items }: Node, prefix: string): [name: string, cell: string][] {
  return items.flatMap((item): [string, string][] => {
    const name = prefix + item.name;
    if (item.kind === 'map' || item.items.some(isCollection))
      return fieldsOf(
        { ...item, items: item.items.map((each, at) => ({ ...each, name: each.name || `${at}` })) },
        `${name}.`,
      );
    return [[name, item.items.length > 0 ? JSON.stringify(item.items.map(({ text }) => text)) : item.text]];
  });
}

function tableOf(records: readonly string[][], file: string): Table {
  requireFewRows(records.length);
  const rows = records
    .map((cells, at) => ({ number: at + 1, cells, isMarked: false }))
    .filter(({ cells }) => cells.some((cell) => cell.trim() !== ''));
  return { file, name: file, rows, sheets: [], unreadSheets: [] };
}
