/** Maps the labels of a `file_sd` group to the fields of a service, like the columns of a table. */

import { isCredential } from '../credentials.ts';
import { COLUMNS, type Column, parseTags } from '../row.ts';
import { withoutPrefixLength } from '../tables/content.ts';
import { IGNORE, META } from '../tables/headers.ts';
import { columnKey } from '../tables/options.ts';
import type { EntryDefaults } from './entry.ts';

type Label = readonly [name: string, value: string];

export interface MappedLabels {
  /** The labels to store. One that fills a field is stored too, for the relabeling rules of Prometheus. */
  readonly labels: readonly Label[];
  /** The first value for each field. */
  readonly cells: Readonly<Partial<Record<Column, string>>>;
  readonly tags: readonly string[];
}

export function mappedLabels(
  given: readonly Label[],
  { columns = {}, allowsCredentials }: EntryDefaults,
): MappedLabels {
  const mapping = new Map(Object.entries(columns).map(([title, field]) => [columnKey(title), field]));
  const labels = new Map<string, string>();
  const renamed: Label[] = [];
  const cells: Partial<Record<Column, string>> = {};
  const tags: string[] = [];
  for (const [name, value] of given) {
    const wanted = mapping.size === 0 ? undefined : mapping.get(columnKey(name));
    if (wanted === IGNORE) continue;
    // A credential keeps its name, by which the planner drops it.
    // A check's URL may have a password, which readers of the service do not see.
    const isSecret =
      wanted && !allowsCredentials && isCredential(name, wanted === 'check.http' ? '*' : value);
    const field = wanted && !isSecret ? wanted : '';
    // NetBox writes an unset custom field as Python does.
    const cell = value === 'None' && name.startsWith('__meta_netbox_') ? '' : value.trim();
    const column = COLUMNS.find((each) => each === field);
    if (!field.startsWith(META)) labels.set(name, value);
    else if (cell !== '') renamed.push([field.slice(META.length), value]);
    if (column === 'tags') tags.push(...parseTags(cell));
    else if (column && cell !== '') cells[column] ??= column === 'address' ? withoutPrefixLength(cell) : cell;
  }
  return { labels: [...new Map([...labels, ...renamed])], cells, tags: [...new Set(tags)] };
}
