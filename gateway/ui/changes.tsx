/** Renders the servers' change history as a table. */

import {
  describeHistoryEntry,
  type HistoryDescription,
  isMaintenanceEntry,
} from '../../shared/history-description.ts';
import type { HistoryEntry } from '../../shared/model/history.ts';
import { pluralize, type Status } from './format.ts';
import { authorOf, type ChangeRow, keyOf, readChanges } from './history.ts';
import { kvParts } from './kv-key.ts';
import { checkStatus, StatusBadge, StatusIcon } from './parts.tsx';
import { type Scope, useLive, useScope } from './scope.ts';
import { type Column, Table } from './table.tsx';

const RECENT_LIMIT = 8;

/**
 * Shows the latest changes that match a `/v1/history` filter such as `{ service: 'web' }`, if there are any.
 */
export function LastChanges({ of }: { of: Readonly<Record<string, string>> }) {
  const { dc, href } = useScope();
  const changes =
    useLive({ path: '/v1/history', query: { dc, ...of, limit: RECENT_LIMIT } }, readChanges).value ?? [];
  if (changes.length === 0) return null;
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
}

export function Changes({ caption, items }: ChangesProps) {
  const columns: readonly Column<ChangeRow>[] = [
    { title: 'Time', width: '120px', cell: ({ Time }) => <Timestamp time={Time} /> },
    { title: 'Subject', width: '28%', class: 'what', cell: (entry) => <Subject {...entry} /> },
    {
      title: 'Change',
      class: 'change below',
      cell: (entry) => {
        const { change, detail } = describeRow(entry);
        return (
          <>
            <StatusBadge status={statusOf(entry)}>{change}</StatusBadge>
            <span title={detail}>{detail}</span>
          </>
        );
      },
    },
    {
      title: 'By',
      width: '190px',
      class: 'aside',
      cell: (entry) => <span title={entry.Accessor}>{authorOf(entry)}</span>,
    },
  ];
  return <Table caption={caption} columns={columns} items={items} keyOf={keyOf} />;
}

function statusOf(entry: HistoryEntry): Status {
  const { Kind, To = 'passing' } = entry;
  if (Kind !== 'health') return 'none';
  return isMaintenanceEntry(entry) && To !== 'passing' ? 'maintenance' : checkStatus(To);
}

const BULK_NOUNS: Readonly<Record<string, string>> = { service: 'instance', node: 'node', key: 'key' };
const MAX_NAMED = 5;

function describeRow(row: ChangeRow): HistoryDescription {
  const { bulk, isIncomplete, Kind } = row;
  if (bulk === undefined) return describeHistoryEntry(row);
  const names = [...new Set(bulk.map(({ Key, Node, Service }) => Service ?? Key ?? Node))];
  return {
    subject: (isIncomplete ? 'At least ' : '') + pluralize(bulk.length, BULK_NOUNS[Kind] ?? Kind),
    change: describeHistoryEntry({ ...row, Count: 1 }).change,
    detail: names.slice(0, MAX_NAMED).join(', ') + (names.length > MAX_NAMED ? ', …' : ''),
  };
}

/** A timestamp. Includes the date unless it is today. */
function Timestamp({ time }: { time: string }) {
  const { clock } = useScope();
  const at = new Date(time);
  const isToday = at.toDateString() === new Date(clock.nowMs()).toDateString();
  const day = isToday ? '' : `${at.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })} `;
  return (
    <time dateTime={time} title={at.toLocaleString()}>
      {day + at.toLocaleTimeString('en-GB')}
    </time>
  );
}

function linkOf({ bulk, Key = '', Kind, Node = '', Service = '', Time }: ChangeRow, href: Scope['href']) {
  if (bulk !== undefined)
    return `${href('timeline')}?${new URLSearchParams({ kind: Kind, since: bulk.at(-1)?.Time ?? Time, until: Time })}`;
  if (Kind === 'key')
    return href(
      'kv',
      ...kvParts(Key.endsWith('/') ? { kind: 'folder', folder: Key } : { kind: 'key', key: Key }),
    );
  return Service !== '' ? href('services', Service) : Node !== '' && href('nodes', Node);
}

function Subject(entry: ChangeRow) {
  const { Kind } = entry;
  const { subject } = describeRow(entry);
  const link = linkOf(entry, useScope().href);
  return (
    <>
      {Kind === 'health' ? <StatusIcon status={statusOf(entry)} /> : <span class="icon" aria-hidden="true" />}
      {link === false ? (
        subject
      ) : (
        <a href={link} title={subject}>
          {subject}
        </a>
      )}
    </>
  );
}
