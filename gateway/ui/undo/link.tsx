/** Links a history entry to its values and its undo plan. */

import { describeHistoryEntry, isMoveEntry } from '../../../shared/health/history-description.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import type { ChangeRow } from '../history/history.ts';
import { useScope } from '../scope.ts';

export function UndoLink(entry: ChangeRow) {
  const { href } = useScope();
  const selectors = entry.Action !== 'created' && entry.bulk === undefined && selectorsOf(entry);
  if (!selectors) return null;
  const { FirstTime, Index, Time } = entry;
  const range = {
    since: FirstTime ?? Time,
    ...(!FirstTime && { 'min-index': `${Index}` }),
    'max-index': `${Index}`,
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

function selectorsOf(entry: HistoryEntry): Record<string, string> | false {
  const { Action, Detail = '', FirstTime, Key = '', Kind, ServiceID = '' } = entry;
  if (Kind === 'service') return (!isMoveEntry(entry) || Detail !== '') && { kind: Kind, id: ServiceID };
  // Only a recursive deletion has a detail. Its prefix need not end in a slash.
  if (Kind === 'key' && Action === 'deleted' && Detail !== '')
    return { kind: Kind, key: Key.slice(0, Key.lastIndexOf('/') + 1), prefix: Key };
  if (Kind === 'key') return (Detail === '' || FirstTime !== undefined) && { kind: Kind, key: Key, id: Key };
  // The entry of a renamed object has its new name, so the index alone selects it.
  const kind = /^(?:prepared-)?(query|policy|role)\//.exec(Key)?.[1];
  return kind !== undefined && { kind };
}
