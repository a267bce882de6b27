/** The timeline of recent changes and their authors. The query is stored in the URL. */

import { isMoveEntry } from '../../../shared/health/history-description.ts';
import type { HistoryEntry, HistoryKind } from '../../../shared/model/history.ts';
import { AbsenceError } from '../api.ts';
import { FilteredList } from '../components/filtered-list.tsx';
import { EmptyState, Loaded, PageHead } from '../components/parts.tsx';
import { numbers, withLocalTimes } from '../format.ts';
import { Changes } from '../history/changes.tsx';
import { type ChangeRow, groupBulkWrites, readChanges } from '../history/history.ts';
import { type PageProps, useLive, useScope } from '../scope.ts';
import { BulkDeletions, UndoLink } from '../undo/link.tsx';
import { UndoPage } from '../undo/page.tsx';

/** The largest limit that `/v1/history` accepts. */
const LIMIT = 1000;
/** Filters that the servers apply to the whole history. */
const SERVER_FILTERS = ['service', 'node', 'key', 'since', 'until'] as const;

const UNDO_COLUMN = {
  title: 'Values',
  width: '130px',
  class: 'below',
  cell: (entry: ChangeRow) => <UndoLink {...entry} />,
};

export function Timeline({ parts }: PageProps) {
  return parts[0] === 'undo' ? <UndoPage /> : <History />;
}

function History() {
  const { clock, dc, narrow, query } = useScope();
  const named = SERVER_FILTERS.flatMap((name) => {
    const value = query.get(name);
    return value ? [[name, value] as const] : [];
  });
  const kind = query.get('kind') || undefined;
  const historyQuery = { dc, limit: LIMIT, kind, ...Object.fromEntries(named) };
  const changes = useLive({ path: '/v1/history', query: historyQuery }, readChanges);
  return (
    <>
      <PageHead title="Timeline" />
      {!(changes.error instanceof AbsenceError) && (
        <search class="controls">
          <Kinds kind={kind} />
          {named.map(([name, value]) => (
            <button key={name} type="button" onClick={() => narrow({ [name]: '' })}>
              {name} {name === 'since' || name === 'until' ? withLocalTimes(value, clock.nowMs()) : value}{' '}
              <span aria-hidden="true">✕</span>
              <span class="unseen">, remove filter</span>
            </button>
          ))}
        </search>
      )}
      <Loaded live={changes}>
        {(entries) =>
          entries.length === 0 ? (
            <EmptyState title="No changes">
              The retained history has no matching changes that the token can read.
            </EmptyState>
          ) : (
            <>
              {(entries.length === LIMIT || query.has('newer')) && <More entries={entries} />}
              <BulkDeletions entries={entries} />
              <FilteredList
                items={entries}
                search={(entry) => searched(entry, nameIn(query))}
                noun={['change', 'changes']}
              >
                {(found) => (
                  <Changes
                    caption="Changes"
                    moreColumns={[UNDO_COLUMN]}
                    // A combined row links to its kind, which lists each move.
                    items={
                      kind
                        ? found
                        : groupBulkWrites(
                            found,
                            entries.length === LIMIT ? entries.at(-1) : undefined,
                            isMoveEntry,
                          )
                    }
                  />
                )}
              </FilteredList>
            </>
          )
        }
      </Loaded>
    </>
  );
}

/** Controls that query beyond the loaded changes, which are all that the text filter searches. */
function More({ entries }: { entries: readonly HistoryEntry[] }) {
  const { href, narrow, query } = useScope();
  const name = nameIn(query);
  const [newest, oldest] = [entries[0]?.Time ?? '', entries.at(-1)?.Time ?? ''];
  // If the whole page has one timestamp, step past it so that paging advances.
  const until = new Date(Date.parse(oldest) - (oldest === newest ? 1 : 0)).toISOString();
  // `newer` holds the `until` of each page before this one.
  const newer = query.getAll('newer');
  const link = (label: string, [last, ...others]: readonly string[]) => {
    const next = new URLSearchParams([...query].filter(([each]) => each !== 'until' && each !== 'newer'));
    if (last) next.set('until', last);
    for (const each of others) next.append('newer', each);
    return (
      <a class="button" href={`${href('timeline')}?${next}`}>
        {label}
      </a>
    );
  };
  const isFull = entries.length === LIMIT;
  const subjects = [
    ['service', name],
    ['node', name],
    ['key', name],
    ['folder', `${name}/`],
  ] as const;
  return (
    <div class="controls">
      {isFull && <span class="quiet">Only {numbers.format(LIMIT)} changes are shown.</span>}
      {newer.length > 0 && link('Newer changes', newer)}
      {isFull && link('Older changes', [until, query.get('until') ?? '', ...newer])}
      {name !== '' &&
        subjects.slice(0, name.endsWith('/') ? -1 : undefined).map(([kind, value]) => (
          <button
            key={kind}
            type="button"
            onClick={() => narrow({ [kind === 'folder' ? 'key' : kind]: value, filter: '' })}
          >
            All changes to {kind} {value}
          </button>
        ))}
    </div>
  );
}

function nameIn(query: URLSearchParams): string {
  return (query.get('filter') ?? '').trim().replace(/^\w+:/, '');
}

/** @param wanted a recursive deletion also matches the name of a key that it covers */
function searched(
  { By = '', Detail = '', Key = '', Node = '', Service = '', ...entry }: HistoryEntry,
  wanted: string,
) {
  const { Action, Kind, ServiceID = '', To = '' } = entry;
  const isCovered = Kind === 'key' && Action === 'deleted' && Detail !== '' && wanted.startsWith(Key);
  return {
    service: [Service, ServiceID],
    node: [Node],
    key: [isCovered ? wanted : Key],
    by: [By],
    detail: [Detail, To],
  };
}

const LABELS: Readonly<Record<HistoryKind, string>> = {
  health: 'Health',
  service: 'Services',
  node: 'Nodes',
  key: 'Keys',
  session: 'Sessions',
  leader: 'Leader',
  config: 'Configuration',
  acl: 'Access',
};

function Kinds({ kind }: { kind: string | undefined }) {
  const { narrow } = useScope();
  return (
    <fieldset class="chips" aria-label="Kind">
      {[[undefined, 'All'] as const, ...Object.entries(LABELS)].map(([each, label]) => (
        <button
          key={each}
          type="button"
          aria-pressed={kind === each}
          onClick={() => narrow({ kind: each ?? '' })}
        >
          {label}
        </button>
      ))}
    </fieldset>
  );
}
