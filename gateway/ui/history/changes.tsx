/** Renders the servers' change history as a table. */

import {
  describeCaller,
  describeHistoryEntry,
  type HistoryDescription,
  isMaintenanceEntry,
  isMoveEntry,
} from '../../../shared/health/history-description.ts';
import { failureReason } from '../../../shared/health/output-summary.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import { checkStatus, StatusBadge, StatusIcon } from '../components/parts.tsx';
import { type Column, Table } from '../components/table.tsx';
import { errorIfNoValue, Unread } from '../components/unread.tsx';
import { pluralize, type Status, timeOf, withLocalTimes } from '../format.ts';
import { kvParts } from '../kv/kv-key.ts';
import { type Scope, useLive, useRefreshOnChange, useScope } from '../scope.ts';
import { authorOf, type ChangeRow, isTokenChange, keyOf, readChanges } from './history.ts';

const RECENT_LIMIT = 8;

/**
 * Shows the latest changes that match a `/v1/history` filter such as `{ service: 'web' }`, if there are any.
 *
 * @param index of the page's own watch of the same objects
 */
export function LastChanges({
  of,
  index,
}: {
  of: Readonly<Record<string, string>>;
  index?: number | undefined;
}) {
  const { dc, href } = useScope();
  const live = useLive({ path: '/v1/history', query: { dc, ...of, limit: RECENT_LIMIT } }, readChanges);
  useRefreshOnChange(index, live.refresh);
  const changes = live.value ?? [];
  if (changes.length === 0) return <Unread of={{ 'recent changes': errorIfNoValue(live) }} />;
  return (
    <>
      <h2>Recent changes</h2>
      <Changes caption="Recent changes" items={changes} />
      <p class="more">
        <a href={`${href('timeline')}?${new URLSearchParams(of)}`}>All changes</a>
      </p>
    </>
  );
}

export interface ChangesProps {
  readonly caption: string;
  readonly items: readonly ChangeRow[];
  readonly moreColumns?: readonly Column<ChangeRow>[];
}

export function Changes({ caption, items, moreColumns = [] }: ChangesProps) {
  const nowMs = useScope().clock.nowMs();
  const columns: readonly Column<ChangeRow>[] = [
    { title: 'Time', width: '120px', cell: ({ Time }) => <Timestamp time={Time} /> },
    { title: 'Subject', width: '28%', class: 'what', cell: (entry) => <Subject {...entry} /> },
    {
      title: 'Change',
      class: 'change',
      cell: (entry) => {
        const { change, detail } = describeRow(entry);
        return (
          <>
            <StatusBadge status={statusOf(entry)}>{change}</StatusBadge>
            <span title={entry.Kind === 'health' ? entry.Detail : detail}>
              {isMaintenanceEntry(entry) ? withLocalTimes(detail, nowMs) : detail}
            </span>
            {authorOf(entry) !== undefined && (
              <>
                {' '}
                <Caller {...entry} />
              </>
            )}
          </>
        );
      },
    },
    {
      title: 'By',
      width: '190px',
      cell: (entry) =>
        authorOf(entry) === undefined ? (
          <Caller {...entry} />
        ) : (
          <span title={[entry.Accessor, callerOf(entry)].join(' ').trim()}>{authorOf(entry)}</span>
        ),
    },
    ...moreColumns,
  ];
  return <Table caption={caption} columns={columns} items={items} keyOf={keyOf} />;
}

/** Deliberate changes in a narrow column, where long names wrap. */
export function ChangeList({ items }: Pick<ChangesProps, 'items'>) {
  const { clock, href } = useScope();
  return (
    <ul class="rows">
      {items.map((row) => {
        const { change, detail, subject } = describeRow(row);
        const link = linkOf(row, href);
        return (
          <li class="row" key={keyOf(row)}>
            <Timestamp time={row.Time} />
            <div class="main">
              <p>
                {link === false ? (
                  <b class="title">{subject.replace(UUID, '$1')}</b>
                ) : (
                  <a class="title" href={link}>
                    {subject}
                  </a>
                )}
                {row.rollout && ':'} {change}{' '}
                <span class="quiet">
                  {isMaintenanceEntry(row) ? withLocalTimes(detail, clock.nowMs()) : detail}
                  {row.isFrequent && ' (changes often)'}
                </span>
              </p>
              <span class="quiet" title={row.Accessor}>
                {authorOf(row)}
              </span>
            </div>
          </li>
        );
      })}
    </ul>
  );
}

function statusOf(entry: HistoryEntry): Status {
  const { Kind, To = 'passing' } = entry;
  // The removal of a failing check is no recovery.
  if (Kind !== 'health' || (entry.To === undefined && !isMaintenanceEntry(entry))) return 'none';
  return isMaintenanceEntry(entry) && To !== 'passing' ? 'maintenance' : checkStatus(To);
}

const BULK_NOUNS: Readonly<Record<string, string>> = { service: 'instance', node: 'node', key: 'key' };
const MAX_NAMED = 3;

export function describeRow(row: ChangeRow): HistoryDescription {
  const { bulk, isIncomplete, Kind, rollout, Service = '' } = row;
  if (rollout !== undefined)
    return { subject: Service, change: rollout, detail: isIncomplete ? '(or more)' : '' };
  const description = describeHistoryEntry(bulk ? { ...row, Count: 1 } : row);
  if (Kind === 'health' && !isMaintenanceEntry(row))
    return { ...description, detail: failureReason(description.detail) };
  if (isTokenChange(row)) {
    const id = UUID.exec(row.Key ?? '')?.[1] ?? '';
    return {
      ...description,
      subject: `Token ${row.Detail ? `“${row.Detail}”` : id}`,
      detail: row.Detail ? id : '',
    };
  }
  if (bulk === undefined) return description;
  const isMove = isMoveEntry(row);
  const names = [
    ...new Set(bulk.map(({ Key, Node, Service }) => (isMove ? Node : (Service ?? Key ?? Node)))),
  ];
  return {
    subject: (isIncomplete ? 'At least ' : '') + pluralize(bulk.length, BULK_NOUNS[Kind] ?? Kind),
    change: description.change,
    detail:
      (isMove ? 'to ' : '') + names.slice(0, MAX_NAMED).join(', ') + (names.length > MAX_NAMED ? ', …' : ''),
  };
}

/** A combined row names a caller only if all its changes have that one. */
function callerOf(row: ChangeRow): string {
  const caller = describeCaller(row);
  return row.bulk?.some((entry) => describeCaller(entry) !== caller) ? '' : caller;
}

function Caller(row: ChangeRow) {
  const caller = callerOf(row);
  return caller === '' ? null : (
    <span class="quiet" title={caller}>
      {caller}
    </span>
  );
}

function Timestamp({ time }: { time: string }) {
  return (
    <time dateTime={time} title={new Date(time).toLocaleString()}>
      {timeOf(time, useScope().clock.nowMs(), 'medium')}
    </time>
  );
}

function linkOf(
  { bulk, Key = '', Kind, Node = '', rollout, Service = '', Time }: ChangeRow,
  href: Scope['href'],
) {
  if (rollout !== undefined)
    return `${href('timeline')}?${new URLSearchParams({ kind: Kind, service: Service, since: Time, until: bulk?.[0]?.Time ?? Time })}`;
  if (bulk !== undefined)
    return `${href('timeline')}?${new URLSearchParams({ kind: Kind, since: bulk.at(-1)?.Time ?? Time, until: Time })}`;
  if (Kind === 'key')
    return href(
      'kv',
      ...kvParts(Key.endsWith('/') ? { kind: 'folder', folder: Key } : { kind: 'key', key: Key }),
    );
  return Service !== '' ? href('services', Service) : Node !== '' && href('nodes', Node);
}

/** Its first group is usually unique, and is what the list of tokens shows. */
const UUID = /([0-9a-f]{8})(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

function Subject(entry: ChangeRow) {
  const { Kind } = entry;
  const { subject } = describeRow(entry);
  const link = linkOf(entry, useScope().href);
  return (
    <>
      {Kind === 'health' ? <StatusIcon status={statusOf(entry)} /> : <span class="icon" aria-hidden="true" />}
      {link === false ? (
        <span title={isTokenChange(entry) ? `${subject}, ${entry.Key}` : subject}>
          {subject.replace(UUID, '$1')}
        </span>
      ) : (
        <a href={link} title={subject}>
          {subject}
        </a>
      )}
    </>
  );
}
