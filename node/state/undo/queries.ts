/** Finds what the selected writes deleted or overwrote, and whether it can return. */

import { valueSize } from '../../../shared/collections/value-size.ts';
import type { UndoItem, UndoQuery, UndoStatus } from '../../../shared/model/undo.ts';
import { hasOtherHost, isRestored } from '../../../shared/undo/values.ts';
import type { Steps } from '../../lib/steps.ts';
import { nameKey } from '../collections/byte-text.ts';
import { ALL } from '../collections/ordered-map.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import { tableTopics } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { apiValue, isNameTaken, isValueSelected, nameOf, objectTables } from './objects.ts';
import type { PreviousValue, Revision } from './records.ts';
import { undoState } from './revisions.ts';

const TABLES = [
  'undo',
  'kvs',
  'nodes',
  'services',
  'checks',
  'floating',
  'prepared-queries',
  'acl-policies',
  'acl-roles',
] as const;

export function undoStatus(tables: Tables, { sinceMs }: Pick<UndoQuery, 'sinceMs'>): QueryResult<UndoStatus> {
  const {
    isEnabled = false,
    windowMs = 0,
    maxBytes = 0,
    excluded = [],
    incompleteUntilMs = 0,
  } = undoState(tables) ?? {};
  const isIncomplete = incompleteUntilMs > 0 && incompleteUntilMs >= sinceMs;
  return resultFrom(TABLES, tableTopics(...TABLES), {
    Enabled: isEnabled,
    WindowMs: windowMs,
    Bytes: tables.undo.bytes,
    MaxBytes: maxBytes,
    Excluded: [...excluded],
    ...(isIncomplete && { IncompleteUntil: new Date(incompleteUntilMs).toISOString() }),
  });
}

export function* undoItems(tables: Tables, query: UndoQuery): Steps<QueryResult<UndoItem[]>> {
  const objects = objectTables(tables);
  const touched: (readonly [string, readonly Revision[]])[] = [];
  yield* tables.undo.scanInSteps(ALL, (revisions, objectKey) => {
    if (revisions.some((revision) => mayBeSelected(revision, query))) touched.push([objectKey, revisions]);
  });
  const items: UndoItem[] = [];
  let weightBytes = 0;
  for (const [objectKey, revisions] of touched) {
    const current = objects[objectKey.charAt(0)]?.get(objectKey.slice(1));
    for (const own of byService(revisions)) {
      const item = itemOf(tables, query, own, revisions, current);
      if (item !== undefined) items.push(item);
      weightBytes += valueSize(item);
    }
    yield;
  }
  return resultFrom(TABLES, tableTopics(...TABLES), items, weightBytes);
}

/** Splits the revisions where another service has reused a freed ID, since that is another object with other readers. */
function byService(revisions: readonly Revision[]): Revision[][] {
  const groups: Revision[][] = [[]];
  let former: string | undefined;
  for (const revision of revisions) {
    const service = revision.value === null ? former : nameOf(revision.value).Service;
    if (former !== undefined && service !== former && groups.at(-1)?.at(-1)?.isDeleted) groups.push([]);
    groups.at(-1)?.push(revision);
    former = service;
  }
  return groups;
}

/** Describes the last unbroken run of selected revisions among `own`. */
function itemOf(
  tables: Tables,
  query: UndoQuery,
  own: readonly Revision[],
  all: readonly Revision[],
  current: PreviousValue | undefined,
): UndoItem | undefined {
  const end = own.findLastIndex((revision) => mayBeSelected(revision, query)) + 1;
  const start = own.findLastIndex((revision, at) => at < end && !mayBeSelected(revision, query)) + 1;
  const run = own.slice(start, end);
  const [first, last] = [run[0], run.at(-1)];
  const named = [...run, ...own].find(({ value }) => value !== null)?.value;
  if (first === undefined || last === undefined || !named) return undefined;
  const next = all[all.indexOf(last) + 1];
  // A transaction that deletes and sets a key overwrites it.
  const createIndex = current !== undefined && 'key' in current ? current.createIndex : 0;
  const deletes = ({ index, isDeleted }: Revision): boolean => isDeleted && index !== createIndex;
  const after = deletes(last) ? undefined : next === undefined ? current : next.value;
  // The history lists a renamed object under its new name.
  if (!isValueSelected(named, query) && !(after && isValueSelected(after, query))) return undefined;
  const Before = first.value && apiValue(tables, first.value);
  const stateOf = (): UndoItem['State'] => {
    if (Before === null) return 'not-kept';
    if (isRestored(Before, current && apiValue(tables, current))) return 'unchanged';
    const isRecreated = current === undefined ? !last.isDeleted : run.some(deletes);
    const hasOtherAuthor = query.author !== '' && run.some(({ accessor }) => accessor === null);
    if (next !== undefined || last.value === null || isRecreated || hasOtherAuthor) return 'superseded';
    const removed = current === undefined && Before.Entry;
    if (removed && hasOtherHost(removed, tables.nodes.get(nameKey(removed.Node.Node))?.node))
      return 'node-changed';
    return isNameTaken(tables, named) ? 'name-taken' : 'restorable';
  };
  const isByAuthor = (revision: Revision): boolean =>
    mayBeSelected(revision, query) && (revision.accessor !== null || revision.by === query.author);
  return {
    ...nameOf(named),
    Action: deletes(last) ? 'deleted' : 'changed',
    State: stateOf(),
    Count: run.reduce((sum, { count }) => sum + count, 0),
    Index: last.index,
    Time: new Date(last.timeMs).toISOString(),
    ...(last.accessor && { Accessor: last.accessor }),
    ...(last.accessor && last.by && { By: last.by }),
    ...(query.author !== '' && !own.some(isByAuthor) && { IsAuthorUnknown: true }),
    ...(Before && { Before }),
    ...(after && { After: apiValue(tables, after) }),
  };
}

/** A gap counts if any of its writes may match. */
function mayBeSelected(
  revision: Revision,
  { author, maxIndex, minIndex, sinceMs, untilMs }: UndoQuery,
): boolean {
  const { accessor, by } = revision;
  return (
    revision.timeMs >= sinceMs &&
    (untilMs === 0 || revision.firstTimeMs <= untilMs) &&
    revision.index >= minIndex &&
    (maxIndex === 0 || revision.index <= maxIndex) &&
    (author === '' ||
      accessor === null ||
      (accessor.length === author.length && accessor.toLowerCase() === author.toLowerCase()) ||
      by === author)
  );
}
