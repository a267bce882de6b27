/** Renders the servers' change history as a table. */

import { describeHistoryEntry } from '../../shared/history-description.ts';
import type { HistoryEntry } from '../../shared/model/history.ts';
import { type ApiResponse, parseJson } from './api.ts';
import { kvParts } from './kv-key.ts';
import { checkStatus, StatusBadge, StatusIcon } from './parts.tsx';
import { useLive, useScope } from './scope.ts';
import { type Column, Table } from './table.tsx';

/** Parses history entries, newest first. Empty if the servers have no history. */
export function readChanges(response: ApiResponse): HistoryEntry[] {
  const json = parseJson(response);
  return Array.isArray(json) ? json : [];
}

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
  readonly items: readonly HistoryEntry[];
}

export function Changes({ caption, items }: ChangesProps) {
  const columns: readonly Column<HistoryEntry>[] = [
    { title: 'Time', width: '120px', cell: ({ Time }) => <Timestamp time={Time} /> },
    { title: 'Subject', width: '28%', class: 'what', cell: (entry) => <Subject {...entry} /> },
    {
      title: 'Change',
      class: 'change below',
      cell: (entry) => {
        const { change, detail } = describeHistoryEntry(entry);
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
      cell: ({ Accessor, By }) => <span title={Accessor}>{By || Accessor}</span>,
    },
  ];
  return <Table caption={caption} columns={columns} items={items} keyOf={keyOf} />;
}

/** The index alone is not unique: all changes of one command share it. */
function keyOf({ Action, CheckID, Index, Key, Kind, Node, ServiceID, Session }: HistoryEntry): string {
  return [Index, Kind, Action, Key, Node, ServiceID, CheckID, Session].join('\n');
}

function statusOf({ Kind, To = 'passing' }: HistoryEntry) {
  return Kind === 'health' ? checkStatus(To) : 'none';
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

function Subject(entry: HistoryEntry) {
  const { href } = useScope();
  const { Key = '', Kind, Node = '', Service = '' } = entry;
  const { subject } = describeHistoryEntry(entry);
  const link =
    Kind === 'key'
      ? href(
          'kv',
          ...kvParts(Key.endsWith('/') ? { kind: 'folder', folder: Key } : { kind: 'key', key: Key }),
        )
      : Service !== ''
        ? href('services', Service)
        : Node !== '' && href('nodes', Node);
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
