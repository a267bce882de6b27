/** Links a history entry to its values and its undo plan. */

import { describeHistoryEntry, isMoveEntry } from '../../../shared/health/history-description.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import { pluralize, timeOf } from '../format.ts';
import { type ChangeRow, groupBulkWrites } from '../history/history.ts';
import { parentFolder } from '../kv/kv-key.ts';
import { useScope } from '../scope.ts';

export function UndoLink(entry: ChangeRow) {
  const { href } = useScope();
  const selectors = entry.Action !== 'created' && entry.bulk === undefined && selectorsOf(entry);
  if (!selectors) return null;
  const { Accessor, FirstTime, Index, Time } = entry;
  const range = {
    since: FirstTime ?? Time,
    'min-index': `${Index}`,
    'max-index': `${Index}`,
    // The history merges the changes of one minute. The page starts with the last of them.
    ...(FirstTime && { merged: `${Index}`, until: Time, author: Accessor ?? '' }),
  };
  return (
    <a
      href={`${href('timeline', 'undo')}?${new URLSearchParams({ ...range, ...selectors })}`}
      aria-label={`Review or undo the change to ${describeHistoryEntry(entry).subject}`}
    >
      Review or undo
    </a>
  );
}

const MAX_BULK_DELETIONS = 3;

/** Offers one undo for each of the latest bulk deletions. */
export function BulkDeletions({ entries }: { entries: readonly HistoryEntry[] }) {
  const { clock, href, query } = useScope();
  const rows = groupBulkWrites(
    entries.filter(
      ({ Action, Kind, Session }) =>
        Action === 'deleted' && (Kind === 'service' || (Kind === 'key' && !Session)),
    ),
  ).filter(({ bulk }) => bulk !== undefined);
  if (rows.length === 0) return null;
  return (
    <div class="controls">
      {rows
        .slice(0, MAX_BULK_DELETIONS)
        .map(({ Accessor: author = '', By, bulk = [], Index, Kind, Time }) => {
          const filters =
            Kind === 'key'
              ? { key: commonFolder(bulk) }
              : { service: query.get('service') ?? '', node: query.get('node') ?? '' };
          const range = { 'min-index': `${bulk.at(-1)?.Index}`, 'max-index': `${Index}` };
          const selectors = new URLSearchParams({
            ...range,
            kind: Kind,
            action: 'deleted',
            author,
            ...filters,
          });
          return (
            <a key={Index} class="undo" href={`${href('timeline', 'undo')}?${selectors}`}>
              Undo {pluralize(bulk.length, Kind === 'key' ? 'deletion' : 'deregistration')}
              {filters.key && ` in ${filters.key}`} at {timeOf(Time, clock.nowMs())}
              {By && ` by ${By}`}
            </a>
          );
        })}
    </div>
  );
}

function commonFolder(entries: readonly HistoryEntry[]): string {
  let folder = parentFolder(entries[0]?.Key ?? '');
  for (const { Key = '' } of entries) while (!Key.startsWith(folder)) folder = parentFolder(folder);
  return folder;
}

function selectorsOf(entry: HistoryEntry): Record<string, string> | false {
  const { Action, Detail = '', FirstTime, Key = '', Kind, ServiceID = '' } = entry;
  if (Kind === 'service') return (!isMoveEntry(entry) || Detail !== '') && { kind: Kind, id: ServiceID };
  // Undo does not restore locked keys.
  if (Kind === 'key' && Action === 'deleted' && entry.Session) return false;
  // Only a recursive deletion has a detail. Its prefix need not end in a slash.
  if (Kind === 'key' && Action === 'deleted' && Detail !== '')
    return { kind: Kind, key: Key.slice(0, Key.lastIndexOf('/') + 1), prefix: Key, action: Action };
  if (Kind === 'key') return (Detail === '' || FirstTime !== undefined) && { kind: Kind, key: Key, id: Key };
  // The entry of a renamed object has its new name, so the index alone selects it.
  const kind = /^(?:prepared-)?(query|policy|role)\//.exec(Key)?.[1];
  return kind !== undefined && { kind };
}
